import assert from "node:assert/strict";
import { test } from "node:test";
import { addressSpaceLeft, checkAddressSpace, mapBytesFor } from "./address-space.js";

/** Returns a fake reader of the files in /proc/self. */
const proc = (limit: string) => (name: string) =>
  name === "limits"
    ? `Limit                     Soft Limit           Hard Limit           Units     \nMax address space         ${limit.padEnd(20)} unlimited            bytes     \n`
    : "Name:\tetcd\nVmSize:\t 1000 kB\n";

test("the remaining address space is the limit minus what is mapped", { skip: process.platform !== "linux" }, () => {
  assert.equal(addressSpaceLeft(proc("4096000000")), 4_096_000_000 - 1000 * 1024);
  assert.equal(addressSpaceLeft(proc("unlimited")), Infinity);
  assert.ok(addressSpaceLeft() > 0);
});

test("rejects a map that does not fit, and explains how to raise the limit", () => {
  checkAddressSpace(64 * 2 ** 30, Infinity);
  checkAddressSpace(64 * 2 ** 30, 64 * 2 ** 30);
  assert.throws(
    () => checkAddressSpace(64 * 2 ** 30, 3 * 2 ** 30),
    /cannot allocate memory: .* only 3\.0 GiB of address space left.* 64\.0 GiB.*ulimit -v unlimited, or LimitAS=infinity/,
  );
});

test("several maps fit in the address space, whatever the quota", { skip: process.platform !== "linux" }, () => {
  const mapGiB = (stack: string): number[] =>
    [-1, 8 * 2 ** 30, 2 ** 53].map((quota) => mapBytesFor(quota, () => `${stack} rw-p 0 00:00 0 [stack]\n`) / 2 ** 30);
  assert.deepEqual(mapGiB("7ffc1a2b3000-7ffc1a2d4000"), [64, 128, 4096]);
  assert.deepEqual(mapGiB("7fe1a2b000-7fe1a4c000"), [64, 64, 64]);
});
