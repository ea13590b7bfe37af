import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { type Permission, PermissionType } from "../../proto/index.js";
import { Access, Rights } from "./rights.js";

const bytesOf = (text: string): Uint8Array => Buffer.from(text);
const noKeys = new Uint8Array(0);

/** All keys of up to three letters from "ab", sorted. */
const names = ["a", "b"]
  .flatMap((x) => [x, ...["a", "b"].flatMap((y) => [x + y, x + y + "a", x + y + "b"])])
  .toSorted();

function isAllowed(rights: Rights, access: Access, key: string, rangeEnd: string): boolean {
  const bytes = Buffer.from(key + rangeEnd);
  return rights.allows(access, bytes, 0, key.length, key.length, bytes.length);
}

test("allows a range if the granted ranges together cover all of its keys", () => {
  const prng = new SeededPrng(5);
  const pick = (list: readonly string[]): string => list[prng.below(list.length)]!;
  for (let round = 0; round < 2000; round++) {
    const granted = Array.from({ length: prng.below(6) }, (): Permission => {
      const [key, end] = [pick(names), pick([...names, "", "\0"])];
      const isForward = end === "" || end === "\0" || key < end;
      return { permType: PermissionType.READ, key: bytesOf(key), rangeEnd: isForward ? bytesOf(end) : noKeys };
    });
    const rights = new Rights(false, granted);
    const holds = (key: string): boolean =>
      granted.some(({ key: start, rangeEnd }) => {
        const [from, to] = [Buffer.from(start).toString(), Buffer.from(rangeEnd).toString()];
        return to === "" ? key === from : key >= from && (to === "\0" || key < to);
      });
    const key = pick(names);
    assert.equal(isAllowed(rights, Access.Read, key, ""), holds(key));
    assert.equal(isAllowed(rights, Access.Write, key, ""), false);
    const end = pick(names);
    // Include keys that lie between two names, which a single-key permission does not cover.
    const between = [...names, ...names.map((name) => `${name}\0`), ...names.map((name) => `${name}\0x`)];
    if (key < end) {
      const isHeld = between.filter((name) => name >= key && name < end).every(holds);
      assert.equal(isAllowed(rights, Access.Read, key, end), isHeld, `${key}..${end}`);
    }
  }
});

test("the root role allows everything, and an open-ended range needs an open-ended permission", () => {
  assert.ok(isAllowed(new Rights(true, []), Access.Write, "a", "\0"));
  const perm = (rangeEnd: string): Permission => ({
    permType: PermissionType.READWRITE,
    key: bytesOf("b"),
    rangeEnd: bytesOf(rangeEnd),
  });
  assert.ok(!isAllowed(new Rights(false, [perm("z")]), Access.Write, "c", "\0"));
  assert.ok(isAllowed(new Rights(false, [perm("\0")]), Access.Write, "c", "\0"));
  assert.ok(!isAllowed(new Rights(false, [perm("\0")]), Access.Write, "a", "\0"));
});
