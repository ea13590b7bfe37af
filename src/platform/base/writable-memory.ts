/**
 * Finds out how much more private memory this process may map as writable. Two settings count such memory whether or not
 * it is used: `vm.overcommit_memory=2`, and the limit on the data size (`ulimit -d`).
 */
import { readIfPresent, type ReadFile } from "./cgroup-limits.js";

/** Returns the number of bytes, or Infinity if there is no limit or it cannot be determined. */
export function writableBytesLeft(read: ReadFile = readIfPresent): number {
  const numberIn = (file: string, label = ""): number =>
    Number(new RegExp(`^${label}\\s*(\\d+)`, "m").exec(read(`/proc/${file}`) ?? "")?.[1]);
  const limits = [numberIn("self/limits", "Max data size") - 1024 * numberIn("self/status", "VmData:")];
  if (numberIn("sys/vm/overcommit_memory") === 2) {
    const reserveKiB = numberIn("sys/vm/admin_reserve_kbytes") + numberIn("sys/vm/user_reserve_kbytes");
    limits.push(1024 * (numberIn("meminfo", "CommitLimit:") - numberIn("meminfo", "Committed_AS:") - reserveKiB));
  }
  return Math.min(...limits.filter((bytes) => !Number.isNaN(bytes)));
}

/** Throws an error that names the settings, unless `bytes` more can be mapped. */
export function checkWritableMemory(bytes: number): void {
  const left = writableBytesLeft();
  if (left >= bytes) return;
  const mib = (count: number): number => Math.max(0, Math.floor(count / 2 ** 20));
  throw new Error(
    `cannot allocate memory: threads need to reserve ${mib(bytes)} MiB, but the host allows only ${mib(left)} MiB more. ` +
      "Raise LimitDATA (ulimit -d) or, with vm.overcommit_memory=2, vm.overcommit_ratio",
  );
}
