import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { BoltFile } from "./bolt-file.js";
import { checkBolt } from "./check.js";
import { BoltError } from "./errors.js";
import { pageBytes, PageFlag, readMeta, writeMeta } from "./format.js";
import {
  bytesSource,
  databaseOf,
  fileOf,
  randomEntries,
  type Database,
  type BucketShape,
} from "./bolt-harness.test-support.js";

const seed = chooseSeed(7);

const shapes: Readonly<Record<string, BucketShape>> = {
  empty: { entries: 0, keyBytesMax: 1, valueBytesMax: 0 },
  inline: { entries: 5, keyBytesMax: 20, valueBytesMax: 60 },
  "short values": { entries: 20_000, keyBytesMax: 17, valueBytesMax: 40 },
  "long values": { entries: 60, keyBytesMax: 17, valueBytesMax: 100_000 },
  "long keys": { entries: 400, keyBytesMax: 3000, valueBytesMax: 10 },
  "keys longer than pages": { entries: 60, keyBytesMax: 32_768, valueBytesMax: 5000 },
};

const databaseIn = (shape: BucketShape, prngSeed = seed): Database => [
  ["a", randomEntries(new SeededPrng(prngSeed), shape)],
  ["empty", []],
  ["z", randomEntries(new SeededPrng(prngSeed + 1), { entries: 3, keyBytesMax: 8, valueBytesMax: 8 })],
];

const open = (bytes: Uint8Array): BoltFile => new BoltFile(bytesSource(bytes));

describe("written files read back unchanged and pass the check", () => {
  for (const [name, shape] of Object.entries(shapes)) {
    for (const freeList of [false, true]) {
      test(`${name}, ${freeList ? "with" : "without"} a free list (seed ${seed})`, () => {
        const database = databaseIn(shape);
        const bytes = fileOf(database, { freeList, txid: 9n });
        const file = open(bytes);
        assert.equal(bytes.length, file.meta.highWater * pageBytes);
        assert.equal(file.meta.txid, 9n);
        assert.deepEqual(checkBolt(file), []);
        assert.deepEqual(databaseOf(file), database);
      });
    }
  }

  test("files with zero, one and many buckets", () => {
    for (const count of [0, 1, 1000]) {
      const database: Database = Array.from({ length: count }, (_, i) => [`bucket ${1000 + i}`, []]);
      const file = open(fileOf(database));
      assert.deepEqual(databaseOf(file), database);
      assert.deepEqual(checkBolt(file), []);
    }
  });

  test("every entry count across page boundaries", () => {
    const entries = randomEntries(new SeededPrng(seed), { entries: 300, keyBytesMax: 900, valueBytesMax: 4 });
    for (let count = 0; count < entries.length; count++) {
      const database: Database = [["a", entries.slice(0, count)]];
      const file = open(fileOf(database));
      assert.deepEqual(checkBolt(file), [], `${count} entries`);
      assert.equal([...file.entries(file.bucket("a")!)].length, count);
    }
  });
});

test("every branch has at least two children, because bbolt panics otherwise", () => {
  for (const shape of Object.values(shapes)) {
    const bytes = fileOf(databaseIn(shape));
    const file = open(bytes);
    for (let id = 2; id < file.meta.highWater;) {
      const { page, header } = file.page(id);
      if (!page.isLeaf) assert.ok(page.count >= 2, `branch ${id} has ${page.count} children`);
      id += 1 + header.overflow;
    }
  }
});

test("pages of short values are full", () => {
  const entries = randomEntries(new SeededPrng(seed), shapes["short values"]!);
  const content = entries.reduce((sum, [key, value]) => sum + key.length + value.length + 16, 0);
  const filled = content / fileOf([["key", entries]]).length;
  assert.ok(filled > 0.95, `${filled} of the file is content`);
});

test("values of any size take no more pages than in the best leaves that bbolt would not split", () => {
  const count = 600;
  for (const valueBytes of [100, 700, 1000, 1100, 1400, 2000, 2100, 2800, 3100, 4096, 5000, 6200, 8200, 20_000]) {
    const value = Buffer.alloc(valueBytes);
    const file = open(fileOf([["key", Array.from({ length: count }, (_, i) => [Buffer.from(`${i + 1000}`), value])]]));
    let leafPages = 0;
    for (let id = 2; id < file.meta.root;) {
      const { page, header } = file.page(id);
      if (page.isLeaf) leafPages += 1 + header.overflow;
      assert.ok(!page.isLeaf || header.overflow === 0 || page.count <= 4, `bbolt would split page ${id}`);
      id += 1 + header.overflow;
    }
    const pagesOf = (entries: number): number => Math.ceil((16 + entries * (20 + valueBytes)) / pageBytes);
    for (let entries = 1; entries <= 4 || pagesOf(entries) === 1; entries++) {
      const pages = Math.ceil(count / entries) * pagesOf(entries);
      assert.ok(leafPages <= pages, `${valueBytes} bytes: ${leafPages} pages, but ${pages} in leaves of ${entries}`);
    }
  }
});

test("values that take a page each still share leaves, which saves branches", () => {
  const entries = Array.from({ length: 600 }, (_, i) => [Buffer.from(`${i + 1000}`), Buffer.alloc(3500)] as const);
  const file = open(fileOf([["key", entries]]));
  assert.equal(file.page(file.bucket("key")!.root).page.count, 150);
});

describe("detects corruption", () => {
  const database = databaseIn({ entries: 3000, keyBytesMax: 20, valueBytesMax: 300 });
  const intact = fileOf(database, { freeList: true, txid: 5n });

  const problemOf = (bytes: Uint8Array): string => {
    try {
      return checkBolt(open(bytes))[0]?.kind ?? "none";
    } catch (error) {
      assert.ok(error instanceof BoltError, String(error));
      return error.kind;
    }
  };
  const changed = (change: (bytes: Buffer, view: DataView) => void): Buffer => {
    const bytes = Buffer.from(intact);
    change(bytes, new DataView(bytes.buffer, bytes.byteOffset, bytes.length));
    return bytes;
  };
  const withMeta = (bytes: Buffer, change: object): void => {
    const meta = { ...readMeta(bytes)!, ...change };
    writeMeta(bytes, 0, meta);
  };
  const firstLeaf = 3 * pageBytes;

  const cases: Readonly<Record<string, readonly [string, (bytes: Buffer, view: DataView) => void]>> = {
    "both meta pages": ["meta", (bytes) => bytes.fill(0, 0, 2 * pageBytes)],
    "a root beyond the end of the file": ["pointer", (bytes) => withMeta(bytes, { root: 1e9 })],
    "a root that is a meta page": ["pointer", (bytes) => withMeta(bytes, { root: 1 })],
    "a page with the wrong ID": ["page", (_, view) => view.setUint32(firstLeaf, 77, true)],
    flags: ["page", (_, view) => view.setUint16(firstLeaf + 8, PageFlag.Meta, true)],
    "more elements than fit": ["page", (_, view) => view.setUint16(firstLeaf + 10, 60_000, true)],
    "an overflow beyond the file": ["pointer", (_, view) => view.setUint32(firstLeaf + 12, 1 << 30, true)],
    "an element outside of its page": ["page", (_, view) => view.setUint32(firstLeaf + 16 + 4, 1 << 30, true)],
    "a value longer than its page": ["page", (_, view) => view.setUint32(firstLeaf + 16 + 12, 1 << 30, true)],
    "a key that is too long": ["page", (_, view) => view.setUint32(firstLeaf + 16 + 8, 32_769, true)],
    "keys out of order": ["order", (_, view) => view.setUint32(firstLeaf + 16 + 8, 0, true)],
  };
  for (const [name, [kind, change]] of Object.entries(cases)) {
    test(name, () => assert.equal(problemOf(changed(change)), kind));
  }

  test("a file truncated at any length", () => {
    for (let length = 0; length < intact.length; length += 1789) {
      assert.match(problemOf(intact.subarray(0, length)), /^(meta|short)$/);
    }
  });

  test("falls back to the other meta page if one is corrupt", () => {
    for (const at of [0, pageBytes]) {
      const file = open(changed((bytes) => bytes.fill(0xff, at, at + pageBytes)));
      assert.equal(file.meta.txid, at === 0 ? 4n : 5n);
      assert.deepEqual(databaseOf(file), database);
    }
  });

  test("terminates on a branch that points to itself", () => {
    const file = open(intact);
    const { root } = file.bucket("a")!;
    assert.equal(file.page(root).page.isLeaf, false);
    const looped = changed((_, view) => view.setUint32(root * pageBytes + 16 + 8, root, true));
    assert.match(problemOf(looped), /^(twice|order)$/);
    assert.throws(() => databaseOf(open(looped)), BoltError);
  });

  test("a page that is free and reachable, and one that is neither", () => {
    const list = 2 * pageBytes;
    const free = changed((_, view) => {
      view.setUint16(list + 10, 1, true);
      view.setUint32(list + 16, 5, true);
    });
    assert.equal(problemOf(free), "twice");
    const longer = Buffer.concat([intact, Buffer.alloc(pageBytes)]);
    withMeta(longer, { highWater: intact.length / pageBytes + 1 });
    assert.equal(problemOf(longer), "unreachable");
  });
});

test(`the reader always terminates, and throws only BoltError, on randomly corrupted files (seed ${seed})`, () => {
  const prng = new SeededPrng(seed);
  const intact = fileOf(databaseIn({ entries: 300, keyBytesMax: 20, valueBytesMax: 400 }), { freeList: true });
  const interesting = [0, 1, 2, 0x7f, 0x80, 0xff];
  for (let round = 0; round < 3000; round++) {
    const bytes = Buffer.from(intact);
    const page = prng.below(bytes.length / pageBytes);
    for (let i = 1 + prng.below(4); i > 0; i--) {
      // Favor headers and elements over values. Leave both meta pages intact, so that the other pages are reached.
      const at = Math.max(2, page) * pageBytes + prng.below(prng.below(2) === 0 ? 64 : pageBytes);
      if (at < bytes.length) bytes[at] = prng.below(2) === 0 ? interesting[prng.below(6)]! : prng.below(256);
    }
    let read = 0;
    try {
      const file = open(bytes);
      checkBolt(file);
      for (const { header } of file.buckets()) for (const _ of file.entries(header)) read++;
    } catch (error) {
      if (!(error instanceof BoltError)) throw error;
    }
    assert.ok(read < 100_000, `${read} entries were read`);
  }
});
