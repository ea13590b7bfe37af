import assert from "node:assert/strict";
import { test } from "node:test";
import { addressSpaceLeft, checkAddressSpace } from "./address-space.js";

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
