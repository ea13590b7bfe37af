import assert from "node:assert/strict";
import { test } from "node:test";
import { writableBytesLeft } from "./writable-memory.js";

function leftKiB(dataLimit: string, overcommit: number): number {
  const files: Readonly<Record<string, string>> = {
    "self/limits": `Max file size  1  1  bytes\nMax data size             ${dataLimit}  unlimited  bytes\n`,
    "self/status": "VmSize:\t 900 kB\nVmData:\t   300 kB\n",
    meminfo: "CommitLimit:  5000 kB\nCommitted_AS:  3000 kB\n",
    "sys/vm/overcommit_memory": `${overcommit}\n`,
    "sys/vm/admin_reserve_kbytes": "8\n",
    "sys/vm/user_reserve_kbytes": "128\n",
  };
  return writableBytesLeft((path) => files[path.replace("/proc/", "")] ?? null) / 1024;
}

test("the lower of the data limit and strict overcommit applies", () => {
  assert.deepEqual([leftKiB("1024000", 0), leftKiB("1024000", 2), leftKiB("unlimited", 2)], [700, 700, 1864]);
});

test("there is no limit with the default settings, or without /proc", () => {
  assert.deepEqual([leftKiB("unlimited", 0), writableBytesLeft(() => null)], [Infinity, Infinity]);
});
