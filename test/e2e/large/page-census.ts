/**
 * Accounts for every page of an LMDB file that no process has open. It shares no code with the member's startup check,
 * and is stricter: it also finds pages that are on the free list twice, and counts those that nothing refers to.
 * native/core/src/lmdb/page.rs describes the format.
 */
import { closeSync, openSync, readSync } from "node:fs";

const headerBytes = 24;
const noPage = 0xffff_ffff_ffff_ffffn;
const branchFlag = 0x01;
const overlappingSyncFlag = 0x1000;
const nodeFlags = { overflow: 1, tree: 2 } as const;
/** Offsets within a meta page. */
const metaAt = { pageBytes: 48, freeTree: 48, flags: 52, mainTree: 96, lastPage: 144, transaction: 152 } as const;
/** Offset of the root's page number within a tree's descriptor. */
const rootAt = 40;
/** Key of the first part of the bitmap of free pages. See native/lmdb/free-space.c. */
const regionKey = 1n << 62n;
const states = { unseen: 0, used: 1, free: 2 } as const;

export interface Census {
  readonly pageBytes: number;
  readonly pages: number;
  readonly used: number;
  readonly free: number;
  /** Number of pages that are neither in use nor on the free list. They can never be reused. */
  readonly leaked: number;
  /** The root of the main tree, as an example of a page in use. */
  readonly rootPage: number;
  /** File offsets of the free list's entries that stand for a single page. */
  readonly freeEntryOffsets: readonly number[];
  /** File offsets of the parts of the bitmap of free pages. */
  readonly regionOffsets: readonly number[];
}

const u64 = (bytes: Buffer, at: number): number => Number(bytes.readBigUInt64LE(at));

const read = (fd: number, at: number, length: number): Buffer => {
  const bytes = Buffer.allocUnsafe(length);
  if (readSync(fd, bytes, 0, length, at) !== length) throw new Error(`the file ends before offset ${at + length}`);
  return bytes;
};

/** A record of the tree of free pages: its key, and the location of its value in the file. */
interface Extent {
  readonly key: bigint;
  readonly at: number;
  readonly length: number;
}

class CensusTaker {
  readonly #fd: number;
  readonly #meta: Buffer;
  readonly #pageBytes: number;
  readonly #states: Uint8Array;
  readonly #freeEntryOffsets: number[] = [];

  constructor(fd: number, meta: Buffer) {
    this.#fd = fd;
    this.#meta = meta;
    this.#pageBytes = meta.readUInt32LE(metaAt.pageBytes);
    this.#states = new Uint8Array(u64(meta, metaAt.lastPage) + 1).fill(states.used, 0, 2);
  }

  take(): Census {
    const freeLists: Extent[] = [];
    this.#walkTree(this.#meta.subarray(metaAt.mainTree));
    this.#walkTree(this.#meta.subarray(metaAt.freeTree), freeLists);
    for (const list of freeLists) {
      if (list.key < regionKey) this.#markFree(list);
      else this.#markFreeRegion(list);
    }
    const count = (state: number): number => this.#states.reduce((sum, each) => sum + Number(each === state), 0);
    return {
      pageBytes: this.#pageBytes,
      pages: this.#states.length,
      used: count(states.used),
      free: count(states.free),
      leaked: count(states.unseen),
      rootPage: u64(this.#meta, metaAt.mainTree + rootAt),
      freeEntryOffsets: this.#freeEntryOffsets,
      regionOffsets: freeLists.filter(({ key }) => key >= regionKey).map(({ at }) => at + 8),
    };
  }

  #walkTree(descriptor: Buffer, values?: Extent[]): void {
    if (descriptor.readBigUInt64LE(rootAt) !== noPage) this.#walkPage(u64(descriptor, rootAt), values);
  }

  #walkPage(number: number, values?: Extent[]): void {
    this.#mark(number, 1, states.used);
    const page = this.#readPage(number, this.#pageBytes);
    for (let i = 0; i < page.readUInt16LE(20) / 2; i++) {
      const node = headerBytes + page.readUInt16LE(headerBytes + 2 * i);
      if ((page.readUInt16LE(18) & branchFlag) !== 0) {
        this.#walkPage(page.readUIntLE(node, 6), values);
        continue;
      }
      const [length, flags] = [page.readUInt32LE(node), page.readUInt16LE(node + 4)];
      const valueAt = node + 8 + page.readUInt16LE(node + 6);
      if (flags === nodeFlags.tree) {
        this.#walkTree(page.subarray(valueAt));
      } else if (flags === nodeFlags.overflow) {
        const first = u64(page, valueAt);
        this.#mark(first, this.#readPage(first, headerBytes).readUInt32LE(20), states.used);
        values?.push({ key: page.readBigUInt64LE(node + 8), at: first * this.#pageBytes + headerBytes, length });
      } else {
        values?.push({ key: page.readBigUInt64LE(node + 8), at: number * this.#pageBytes + valueAt, length });
      }
    }
  }

  #readPage(number: number, length: number): Buffer {
    const page = read(this.#fd, number * this.#pageBytes, length);
    if (u64(page, 0) !== number) throw new Error(`page ${number} has the header of page ${u64(page, 0)}`);
    return page;
  }

  /** A list starts with its length. An entry of -n means that the next one is the first of n pages, and 0 is unused. */
  #markFree({ at, length }: Extent): void {
    const list = read(this.#fd, at, length);
    let run = 1;
    for (let i = 1; i <= u64(list, 0); i++) {
      const entry = Number(list.readBigInt64LE(8 * i));
      if (entry < 0) run = -entry;
      if (entry <= 0) continue;
      if (run === 1) this.#freeEntryOffsets.push(at + 8 * i);
      this.#mark(entry, run, states.free);
      run = 1;
    }
  }

  #markFreeRegion({ key, at, length }: Extent): void {
    const bitmap = read(this.#fd, at + 8, length - 8);
    const first = Number(key - regionKey) * 8 * bitmap.length;
    for (let bit = 0; bit < 8 * bitmap.length; bit++)
      if (((bitmap[bit >> 3]! >> (bit % 8)) & 1) !== 0) this.#mark(first + bit, 1, states.free);
  }

  #mark(first: number, count: number, state: number): void {
    for (let page = first; page < first + count; page++) {
      const previous = this.#states[page];
      if (previous === undefined) throw new Error(`page ${page} does not exist`);
      if (previous === state) throw new Error(`page ${page} is ${state === states.free ? "free" : "in use"} twice`);
      if (previous !== states.unseen) throw new Error(`page ${page} is both free and in use`);
      this.#states[page] = state;
    }
  }
}

/**
 * Checks the two commits that matter after a crash, the newest one and the newest flushed one, and returns the census
 * of the latter. Throws if a page has two owners.
 */
export function takeCensus(dbPath: string): Census {
  const fd = openSync(dbPath, "r");
  try {
    const pageBytes = read(fd, metaAt.pageBytes, 4).readUInt32LE();
    const metas = [0, pageBytes, pageBytes / 2]
      .map((at) => read(fd, at, metaAt.transaction + 8))
      .toSorted((a, b) => u64(b, metaAt.transaction) - u64(a, metaAt.transaction));
    const flushed = metas.find((meta) => (meta.readUInt16LE(metaAt.flags) & overlappingSyncFlag) === 0);
    if (flushed === undefined) throw new Error("no commit is flushed");
    if (metas[0] !== flushed) new CensusTaker(fd, metas[0]!).take();
    return new CensusTaker(fd, flushed).take();
  } finally {
    closeSync(fd);
  }
}
