import assert from "node:assert/strict";
import { test } from "node:test";
import { childPrefixLength, prefixEnd, PrefixMap, type PrefixEntry } from "./key-prefix.js";
import { SeededPrng } from "./prng.js";

test("prefixEnd returns the first key that does not have the prefix", () => {
  const ends = ["a/", "a\xff", "\xff\xff", ""].map((prefix) =>
    prefixEnd(Buffer.from(prefix, "latin1")).toString("latin1"),
  );
  assert.deepEqual(ends, ["a0", "b", "\0", "\0"]);
});

test("childPrefixLength completes the segment in which the prefix ends, and skips an empty one", () => {
  const cases = [
    ["app", "app/1", "/", "app/"],
    ["app", "app2/1", "/", "app2/"],
    ["app", "app::1", "::", "app::"],
    ["app", "app", "/", null],
    ["app/", "app/1", "/", null],
    ["app/", "app//a/1", "/", "app//a/"],
    ["", "/registry/pods/a", "/", "/registry/"],
    ["/registry/", "/registry/pods/a", "/", "/registry/pods/"],
  ] as const;
  for (const [prefix, key, separator, group] of cases) {
    const length = childPrefixLength(Buffer.from(key), prefix.length, Buffer.from(separator));
    assert.equal(length === -1 ? null : key.slice(0, length), group, `${key} under "${prefix}"`);
  }
});

test("finds the same prefixes as a linear scan, longest first", () => {
  const prng = new SeededPrng(1);
  const randomKey = (lengthMax: number): string =>
    Array.from({ length: prng.below(lengthMax + 1) }, () => "ab\xff"[prng.below(3)]).join("");
  for (let run = 0; run < 50; run++) {
    const prefixes = Array.from({ length: run }, () => randomKey(5));
    const map = new PrefixMap(prefixes.map((prefix, i) => [Buffer.from(prefix, "latin1"), i]));
    for (let i = 0; i < 50; i++) {
      const key = randomKey(7);
      const bytes = Buffer.from(`a${key}a`, "latin1");
      const found: [length: number, value: number][] = [];
      let entry: PrefixEntry<number> | null = map.find(bytes, 1, bytes.length - 1);
      for (; entry !== null; entry = entry.parent) found.push([entry.prefix.length, entry.value]);
      const expected = prefixes.flatMap((prefix, at) => (key.startsWith(prefix) ? [[prefix.length, at] as const] : []));
      assert.deepEqual(
        found,
        expected.toReversed().toSorted(([a], [b]) => b - a),
        `${key} in ${prefixes.join()}`,
      );
    }
  }
});
