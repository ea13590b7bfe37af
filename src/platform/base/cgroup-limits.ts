/**
 * Finds the memory and CPU limits that control groups impose on this process, under cgroup v1 or v2.
 *
 * `process.constrainedMemory()` reads only the process's own group, so it misses a limit on a parent, such as a
 * Kubernetes pod or a systemd slice.
 */
import { readFileSync } from "node:fs";
import { posix } from "node:path";

/** Returns the contents of a file, or null if it cannot be read. */
export type ReadFile = (path: string) => string | null;

const cgroupRoot = "/sys/fs/cgroup";

/** Returns the limit that one group sets, or Infinity. */
type GroupLimit = (group: string, read: ReadFile) => number;

/** Returns the memory limit in bytes, or Infinity if there is none. */
export const cgroupMemoryLimit = (read: ReadFile = readIfPresent): number =>
  lowestLimit("memory", { v1: v1Limit, v2: v2Limit }, read);

/** Returns the CPU limit in cores, or Infinity if there is none. */
export const cgroupCpuLimit = (read: ReadFile = readIfPresent): number =>
  lowestLimit("cpu", { v1: v1Cores, v2: v2Cores }, read);

/** Returns the lowest limit on the process's group and its ancestors. */
function lowestLimit(controller: string, limitOf: Readonly<Record<"v1" | "v2", GroupLimit>>, read: ReadFile): number {
  const groups = Array.from((read("/proc/self/cgroup") ?? "").matchAll(/^\d+:([^:]*):(.*)$/gm), ([, names, path]) => ({
    controllers: names!.split(","),
    path: path!,
  }));
  const v1 = groups.find(({ controllers }) => controllers.includes(controller));
  if (v1 !== undefined)
    return Math.min(...ancestry(`${cgroupRoot}/${controller}`, v1.path).map((group) => limitOf.v1(group, read)));
  const v2 = groups.find(({ controllers }) => controllers[0] === "");
  if (v2 !== undefined) return Math.min(...ancestry(cgroupRoot, v2.path).map((group) => limitOf.v2(group, read)));
  return Infinity;
}

/**
 * Returns the directories of a group and its ancestors. Some may not exist: a container without a cgroup namespace sees
 * the host's path, while its own group is mounted at `root`.
 */
function ancestry(root: string, path: string): string[] {
  const names = path.split("/").filter((name) => name !== "");
  // The group lies outside this cgroup namespace, so no visible group is its ancestor.
  if (names.includes("..")) return [];
  return Array.from({ length: names.length + 1 }, (_, depth) => posix.join(root, ...names.slice(0, depth)));
}

/** memory.stat also reports the limits of ancestors that a container cannot see. */
function v1Limit(group: string, read: ReadFile): number {
  const inherited = /^hierarchical_memory_limit (\d+)$/m.exec(read(`${group}/memory.stat`) ?? "")?.[1];
  return Math.min(parseLimit(read(`${group}/memory.limit_in_bytes`)), parseLimit(inherited));
}

/** Above memory.high, the kernel throttles the process so much that a member would miss its heartbeats. */
function v2Limit(group: string, read: ReadFile): number {
  return Math.min(parseLimit(read(`${group}/memory.max`)), parseLimit(read(`${group}/memory.high`)));
}

const v1Cores: GroupLimit = (group, read) =>
  coresOf(read(`${group}/cpu.cfs_quota_us`), read(`${group}/cpu.cfs_period_us`));

function v2Cores(group: string, read: ReadFile): number {
  const [quota, period] = read(`${group}/cpu.max`)?.split(" ") ?? [];
  return coresOf(quota, period);
}

const coresOf = (quota?: string | null, period?: string | null): number => parseLimit(quota) / Number(period ?? 1);

/** "No limit" is "max" in v2, and -1 or a number close to 2^63 in v1. */
function parseLimit(text: string | null | undefined): number {
  const bytes = Number.parseInt(text ?? "", 10);
  return Number.isSafeInteger(bytes) && bytes >= 0 ? bytes : Infinity;
}

export function readIfPresent(path: string): string | null {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return null;
  }
}
