/**
 * Sizes the database's memory map, and checks that it fits within the process's address space limit. Otherwise lmdb would
 * crash the process, which looks like a corrupt file.
 */
import { readFileSync } from "node:fs";

/** Minimum size of the map. This only reserves address space; unwritten pages use no memory or disk. */
const mapBytesMin = 64 * 1024 ** 3;
const mapBytesMax = 4 * 1024 ** 4;
/** Size of the map as a multiple of the quota, so that LMDB does not have to replace it with a larger one. */
const mapPerQuota = 16;
/** Largest part of the address space for one map. Readers can keep the maps of replaced files. */
const mapShareMax = 1 / 8;

const readOwnProc = (name: string): string => readFileSync(`/proc/self/${name}`, "latin1");

/** Returns the size of the map for a database with this quota. */
export function mapBytesFor(quotaBytes: number, readProc = readOwnProc): number {
  const wantedBytes = Math.min(mapPerQuota * quotaBytes, mapBytesMax);
  if (wantedBytes <= mapBytesMin) return mapBytesMin;
  return Math.min(wantedBytes, addressSpaceBytes(readProc) * mapShareMax);
}

/** Returns the size of the address space, at whose end the stack is. Some ARM kernels provide only 512 GiB. */
function addressSpaceBytes(readProc: typeof readOwnProc): number {
  const stack = process.platform === "linux" ? /^(\w+)-.* \[stack\]$/m.exec(readProc("maps")) : null;
  return stack === null ? Infinity : 2 ** Math.ceil(Math.log2(Number.parseInt(stack[1]!, 16)));
}

/** Returns how many more bytes can be mapped, or Infinity if there is no limit or it cannot be determined. */
export function addressSpaceLeft(readProc = readOwnProc): number {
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
