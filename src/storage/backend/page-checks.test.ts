/** Tests native/lmdb/page-checks.c on bare LMDB files, where no checksum rejects a page before LMDB uses it. */
import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { ABORT, open } from "lmdb";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { StoreCorruptError } from "./checks.js";
import { withStoreErrors } from "./lmdb-native.js";

const pageBytes = 512;
const keyCount = 30;
const largeKey = 0;
const encodings = { encoding: "binary", keyEncoding: "uint32" } as const;

/** Returns the numbers of the bits in these bytes of the file. */
const bitsOf = (at: number, bytes: number): number[] => Array.from({ length: 8 * bytes }, (_, i) => 8 * at + i);
const valueOf = (key: number): Buffer => Buffer.alloc(key === largeKey ? 3 * pageBytes : 60, key);

/** An open file with one bucket of two levels, and the file offsets of its parts. */
class OpenFile {
  readonly bucket;
  readonly meta: number;
  readonly bucketNode: number;
  readonly branch: number;
  readonly leaves: number[];
  readonly #fd: number;
  readonly #intact: Buffer;

  constructor(t: TestContext) {
    const path = join(temporaryDirOf(t), "db");
    const root = open({ path, noSubdir: true, pageSize: pageBytes, noSync: true, overlappingSync: false });
    this.bucket = root.openDB<Buffer, number>({ name: "key", ...encodings });
    root.transactionSync(() => {
      for (let key = 0; key < keyCount; key++) this.bucket.putSync(key, valueOf(key));
    });
    this.#fd = openSync(path, "r+");
    t.after(() => root.close().then(() => closeSync(this.#fd)));
    const file = (this.#intact = readFileSync(path));
    this.meta = file.readUInt32LE(152) > file.readUInt32LE(pageBytes + 152) ? 0 : pageBytes;
    this.bucketNode = this.nodesOf(this.pageAt(this.meta + 136))[0]!;
    this.branch = this.pageAt(this.bucketNode + 52);
    this.leaves = this.nodesOf(this.branch).map((node) => this.pageAt(node));
  }

  pageAt(pointer: number): number {
    return this.#intact.readUInt32LE(pointer) * pageBytes;
  }

  nodesOf(page: number): number[] {
    const length = this.#intact.readUInt16LE(page + 20) / 2;
    return Array.from({ length }, (_, i) => page + 24 + this.#intact.readUInt16LE(page + 24 + 2 * i));
  }

  /** Runs `action` while the file has another byte at offset `at`. */
  withByte(at: number, byte: number, action: () => void): void {
    writeSync(this.#fd, Uint8Array.of(byte), 0, 1, at);
    this.bucket.resetReadTxn();
    action();
    writeSync(this.#fd, this.#intact, at, 1, at);
  }

  withEachFlipped(bits: readonly number[], action: (where: string) => void): void {
    for (const bit of bits)
      this.withByte(bit >> 3, this.#intact[bit >> 3]! ^ (1 << (bit % 8)), () => action(`bit ${bit}`));
  }

  readonly readAll = (): Buffer[] => withStoreErrors(() => Array.from(this.bucket.getRange(), ({ value }) => value));

  /** Empties the first leaf, which frees the large value and takes nodes from the second leaf. Commits nothing. */
  readonly emptyFirstLeaf = (): unknown =>
    this.bucket.transactionSync(() => {
      for (const key of this.nodesOf(this.leaves[0]!).keys()) this.bucket.removeSync(key);
      return ABORT;
    });
}

const rejection = /MDB_CORRUPTED|MDB_BAD_TXN/;

test("a write rejects a flipped bit in the structure of the pages that it changes or frees", (t) => {
  const file = new OpenFile(t);
  const reference = file.nodesOf(file.leaves[0]!)[largeKey]! + 12;
  const treePages = [file.branch, file.leaves[0]!];
  // One bit each of both overflow page counts, the sibling's free space and the tree's depth. LMDB prints these failures.
  const bits = [reference + 16, file.pageAt(reference) + 20, file.leaves[1]! + 22, file.bucketNode + 19].map(
    (at) => 8 * at + 1,
  );
  for (const page of treePages) {
    const flags = [0, 1, 2, 3, 5, 6, 14, 15].map((bit) => 8 * (page + 18) + bit);
    bits.push(...bitsOf(page, 8), ...bitsOf(page + 9, 7), ...flags, ...bitsOf(page + 20, 4));
    const nodes = file.nodesOf(page);
    bits.push(...bitsOf(page + 24, 2 * nodes.length), ...bitsOf(nodes[1]! + 6, 2));
    if (page !== file.branch) bits.push(...bitsOf(nodes[1]!, 6));
  }
  file.withEachFlipped(bits, (where) => assert.throws(file.emptyFirstLeaf, rejection, where));
  file.emptyFirstLeaf();
});

test("a write moves no nodes between a leaf and a branch", (t) => {
  const file = new OpenFile(t);
  const secondChild = file.nodesOf(file.branch)[1]!;
  file.withByte(secondChild, file.branch / pageBytes, () => assert.throws(file.emptyFirstLeaf, rejection));
});

test("a read rejects a key or value that extends beyond its pages, and a bucket that has lost its name", (t) => {
  const file = new OpenFile(t);
  const bits = bitsOf(file.bucketNode + 8, 3);
  for (const node of file.nodesOf(file.leaves[0]!)) bits.push(...bitsOf(node + 2, 2), ...bitsOf(node + 7, 1).slice(1));
  file.withEachFlipped(bits, (where) => assert.throws(file.readAll, StoreCorruptError, where));
});

test("a flipped bit in the meta page affects no transaction", (t) => {
  const file = new OpenFile(t);
  const expected = file.readAll();
  file.withEachFlipped(bitsOf(file.meta + 48, 112), (where) => {
    file.emptyFirstLeaf();
    assert.deepEqual(file.readAll(), expected, where);
  });
});

test("a large transaction, and one nested in it, can change the pages that it has spilled to the file", (t) => {
  const { bucket } = new OpenFile(t);
  const dirtyPagesMax = 2 ** 17;
  const putAll = (value: Buffer): void => {
    for (let key = 0; key < keyCount; key++) bucket.putSync(key, value);
  };
  const [first, last] = [Buffer.alloc(pageBytes, 1), Buffer.alloc(pageBytes, 2)];
  bucket.transactionSync(() => {
    putAll(first);
    // LMDB spills when it estimates that a value needs more than the remaining pages, which it counts twice.
    bucket.putSync(keyCount, Buffer.alloc((dirtyPagesMax / 2) * pageBytes));
    bucket.transactionSync(() => bucket.putSync(0, first));
    putAll(last);
  });
  for (let key = 0; key < keyCount; key++) assert.deepEqual(bucket.get(key), last);
});
