/**
 * Checks that a memory map fits within the process's address space limit. Otherwise lmdb would crash the process, which
 * looks like a corrupt file.
 */
import { readFileSync } from "node:fs";

/** Returns how many more bytes can be mapped, or Infinity if there is no limit or it cannot be determined. */
export function addressSpaceLeft(readProc = (name: string) => readFileSync(`/proc/self/${name}`, "latin1")): number {
  if (process.platform !== "linux") return Infinity;
  const limit = /^Max address space +(\d+)/m.exec(readProc("limits"))?.[1];
  if (limit === undefined) return Infinity;
  const usedKiB = /^VmSize:\s+(\d+)/m.exec(readProc("status"))?.[1] ?? "0";
  return Number(limit) - Number(usedKiB) * 1024;
}

/** Throws if a map of `mapBytes` bytes would exceed the address space limit. */
export function checkAddressSpace(mapBytes: number, left = addressSpaceLeft()): void {
  if (left >= mapBytes) return;
  const gib = (bytes: number): string => (bytes / 2 ** 30).toFixed(1);
  throw new Error(
    `backend: cannot allocate memory: this process has only ${gib(left)} GiB of address space left, but mapping the ` +
      `database requires ${gib(mapBytes)} GiB (only pages that are read use memory). Raise the limit ` +
      "(ulimit -v unlimited, or LimitAS=infinity in a systemd unit)",
  );
}
