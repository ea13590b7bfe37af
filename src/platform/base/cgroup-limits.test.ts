import assert from "node:assert/strict";
import { test } from "node:test";
import { cgroupCpuLimit, cgroupMemoryLimit } from "./cgroup-limits.js";

const v1Unlimited = "9223372036854771712\n";

/** Returns the limit for a process in `groups`, given the files below /sys/fs/cgroup. */
const limitOf = (groups: string | null, files: Readonly<Record<string, string>>, find = cgroupMemoryLimit): number =>
  find((path) => (path === "/proc/self/cgroup" ? groups : (files[path.replace("/sys/fs/cgroup/", "")] ?? null)));

test("there is no limit without cgroups, or if no group sets one", () => {
  assert.equal(limitOf(null, { "memory.max": "1000\n" }), Infinity);
  assert.equal(limitOf("0::/a\n", {}), Infinity);
  assert.equal(limitOf("0::/a\n", { "a/memory.max": "max\n", "a/memory.high": "max\n" }), Infinity);
  assert.equal(limitOf("4:memory:/a\n", { "memory/a/memory.limit_in_bytes": v1Unlimited }), Infinity);
});

test("v2: the lowest limit of the group and its ancestors applies", () => {
  assert.equal(limitOf("0::/\n", { "memory.max": "1000\n" }), 1000);
  const files = { "pod/app/memory.max": "3000\n", "pod/memory.max": "2000\n", "pod/other/memory.max": "1\n" };
  assert.equal(limitOf("0::/pod/app\n", files), 2000);
  assert.equal(limitOf("0::/pod/app\n", { ...files, "pod/app/memory.high": "1500\n" }), 1500);
});

test("v2: the namespace's limit does not apply to a process outside it", () => {
  assert.equal(limitOf("0::/../other\n", { "memory.max": "1000\n" }), Infinity);
});

test("v1: the memory controller's hierarchy is used, also next to a v2 hierarchy", () => {
  const files = { "memory/a/b/memory.limit_in_bytes": v1Unlimited, "memory/a/memory.limit_in_bytes": "2000\n" };
  assert.equal(limitOf("5:cpu,cpuacct:/c\n4:memory:/a/b\n0::/\n", files), 2000);
});

test("v1: a container sees the host's path, its own group at the root, and hidden limits in memory.stat", () => {
  const files = { "memory/memory.limit_in_bytes": "3000\n" };
  assert.equal(limitOf("4:memory:/docker/1f\n", files), 3000);
  const stat = "cache 1\nhierarchical_memory_limit 2000\nhierarchical_memsw_limit 5\n";
  assert.equal(limitOf("4:memory:/docker/1f\n", { ...files, "memory/memory.stat": stat }), 2000);
});

test("the CPU limit is the lowest quota per period", () => {
  const v2 = { "pod/app/cpu.max": "max 100000\n", "pod/cpu.max": "10000 100000\n" };
  const v1 = {
    "cpu/a/cpu.cfs_quota_us": "25000\n",
    "cpu/a/cpu.cfs_period_us": "50000\n",
    "cpu/cpu.cfs_quota_us": "-1\n",
  };
  assert.equal(limitOf("0::/pod/app\n", v2, cgroupCpuLimit), 0.1);
  assert.equal(limitOf("3:cpuset:/\n2:cpu,cpuacct:/a\n", v1, cgroupCpuLimit), 0.5);
  assert.equal(limitOf("0::/other\n", v2, cgroupCpuLimit), Infinity);
});
