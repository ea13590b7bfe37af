/**
 * Random values for request fields. There are few keys, so that operations overlap, but they cover every kind of key.
 * Numbers cluster at and around every boundary.
 */
import { base64, type JsonObject, type Prng } from "../support/index.js";

const bytes = (...values: readonly number[]): Buffer => Buffer.from(values);

const plainKeys: readonly Buffer[] = [
  "a",
  "b",
  "c",
  "d",
  "e",
  "aa",
  "ab",
  "abc",
  "ac",
  "k/1",
  "k/2",
  "k/3",
  "k/3/x",
].map((text) => Buffer.from(text));

const oddKeys: readonly Buffer[] = [
  bytes(0),
  bytes(0, 0),
  bytes(0, 1, 0xfe),
  bytes(0x61, 0),
  bytes(0x61, 0, 0xff),
  bytes(0xff),
  bytes(0xff, 0xff),
  bytes(0xff, 0xff, 0xff),
  bytes(0x80),
  Buffer.from("é"),
  Buffer.from("with space"),
  Buffer.from('\n\t"\\'),
  Buffer.alloc(255, "m"),
  Buffer.alloc(1024, "m"),
  Buffer.alloc(1978, "n"),
  Buffer.alloc(2500, "n"),
  Buffer.alloc(2501, "n"),
];

const zero = base64(bytes(0));

const bulkCount = 3000;

/** Returns one of the many keys that only bulk writes create. They provide the data for large range reads. */
export const bulkKey = (n: number): string => base64(`bulk/${String(n % bulkCount).padStart(4, "0")}`);

/** Returns a random key. It is occasionally an unusual one, and rarely one that does not exist yet. */
export const someKey = (prng: Prng): string => {
  if (prng.oneIn(40)) return base64(`new/${prng.below(1000)}`);
  return base64(prng.oneIn(5) ? prng.pick(oddKeys) : prng.pick(plainKeys));
};

const prefixEnd = (key: Buffer): Buffer => {
  const end = Buffer.from(key);
  for (let i = end.length - 1; i >= 0; i--) {
    if (end[i] !== 0xff) {
      end[i] = (end[i] ?? 0) + 1;
      return end.subarray(0, i + 1);
    }
  }
  return bytes(0);
};

/** Returns a key and a range_end in any form: single key, prefix, two keys in either order, open-ended, or all keys. */
export const someInterval = (prng: Prng): { key: string; range_end?: string } => {
  const key = someKey(prng);
  switch (prng.weighted({ single: 30, prefix: 20, two: 25, open: 8, all: 14, equal: 2, random: 2, bulk: 2 })) {
    case "single":
      return { key };
    case "prefix":
      return { key, range_end: base64(prefixEnd(Buffer.from(key, "base64"))) };
    case "two":
      return { key, range_end: someKey(prng) };
    case "open":
      return { key, range_end: zero };
    case "all":
      return { key: zero, range_end: zero };
    case "equal":
      return { key, range_end: key };
    case "random":
      return { key, range_end: base64(prng.bytes(prng.between(1, 4))) };
    case "bulk":
      return {
        key: bulkKey(prng.below(bulkCount)),
        range_end: prng.oneIn(2) ? base64("bulk0") : bulkKey(prng.below(bulkCount)),
      };
  }
};

/** Returns a random value. It often comes from a small set, so that comparisons and sorts encounter equal values. */
export const someValue = (prng: Prng): string => {
  switch (prng.weighted({ few: 60, unique: 20, empty: 6, binary: 10, large: 3, huge: 1 })) {
    case "few":
      return base64(prng.pick(["0", "1", "2", "x", "value", "Wert é"]));
    case "unique":
      return base64(`v${prng.uint32()}`);
    case "empty":
      return "";
    case "binary":
      return base64(prng.bytes(prng.between(1, 40)));
    case "large":
      return base64(Buffer.alloc(prng.between(1000, 5000), "l"));
    case "huge":
      return base64(Buffer.alloc(prng.between(20_000, 70_000), "h"));
  }
};

export const int64Max = "9223372036854775807";
export const int64Min = "-9223372036854775808";

const extremes = [int64Max, int64Min, "9007199254740993", "-9007199254740993", "4294967296", "2147483648"] as const;

/** Returns a random revision: current, past, just ahead, far ahead, negative or extreme. */
export const someRevision = (prng: Prng, current: number): string => {
  switch (prng.weighted({ zero: 20, recent: 40, old: 20, now: 6, next: 5, ahead: 3, negative: 4, extreme: 2 })) {
    case "zero":
      return "0";
    case "recent":
      return String(Math.max(1, current - prng.below(20)));
    case "old":
      return String(prng.between(1, current));
    case "now":
      return String(current);
    case "next":
      return String(current + 1);
    case "ahead":
      return String(current + prng.between(2, 1000));
    case "negative":
      return String(-prng.between(1, 5));
    case "extreme":
      return prng.pick(extremes);
  }
};

/** Returns a number to compare a version or revision with, or to filter by. */
export const someOperand = (prng: Prng, current: number): string =>
  prng.oneIn(3) ? String(prng.below(6)) : someRevision(prng, current);

/** Lease IDs used in a run. */
export const leaseIds = ["1", "7587895622486700000", "-1", int64Max, int64Min] as const;

/** Returns the ID of a lease that may or may not exist. */
export const someLease = (prng: Prng): string => prng.pick(leaseIds);

/** Returns a random range limit, usually a small one. */
export const someLimit = (prng: Prng): string =>
  prng.oneIn(12) ? prng.pick([int64Max, int64Min, "-1", "4294967297", "1000000"]) : String(prng.between(1, 6));

/** Returns `base` extended by the fields of each option whose flag is true. */
export const withOptions = (
  base: JsonObject,
  options: readonly (readonly [boolean, () => JsonObject])[],
): JsonObject => {
  let result: JsonObject = base;
  for (const [chosen, make] of options) if (chosen) result = { ...result, ...make() };
  return result;
};
