/**
 * Checks the consistency of a whole file, like `bbolt check` and `etcdutl snapshot status`: every page is either free
 * or reachable exactly once, keys are ascending and within their branch's range, and elements lie within their pages.
 */
import { inlinePage, readBucketHeader, type BoltFile } from "./bolt-file.js";
import { BoltError, type BoltErrorKind } from "./errors.js";
import { bucketFlag, PageFlag, pageHeaderBytes, readPageNumber } from "./format.js";
import { compareKeys, type TreePage } from "./page.js";

/** A problem found in a file. */
interface BoltFinding {
  readonly kind: BoltErrorKind | "unreachable" | "twice";
  readonly message: string;
}

/** Maximum number of findings reported. */
const findingsMax = 100;
const levelsMax = 64;
/** Count in a free list page's header that means the real count is stored in the first element. */
const extendedCountMarker = 0xffff;

/** The range of keys that a page may hold: `lo` inclusive, `hi` exclusive. */
interface KeyRange {
  readonly lo: Uint8Array | undefined;
  readonly hi: Uint8Array | undefined;
}

const allKeys: KeyRange = { lo: undefined, hi: undefined };

/** Checks the file and returns its problems, or an empty list if it is valid. Throws only on I/O errors. */
export function checkBolt(file: BoltFile): BoltFinding[] {
  return new Checker(file).run();
}

class Checker {
  readonly #file: BoltFile;
  readonly #findings: BoltFinding[] = [];
  /** Bitmap of the pages that have been reached. */
  readonly #reached: Uint8Array;
  readonly #free: Uint8Array;

  constructor(file: BoltFile) {
    this.#file = file;
    this.#reached = new Uint8Array(Math.ceil(file.meta.highWater / 8));
    this.#free = new Uint8Array(this.#reached.length);
  }

  run(): BoltFinding[] {
    this.#guard(() => this.#checkFreeList());
    this.#checkTree(this.#file.meta.root, allKeys, 0, 0);
    // Without a stored free list, every unreachable page counts as free.
    if (this.#file.meta.freeList !== null) this.#checkUnreachable();
    return this.#findings;
  }

  #report(kind: BoltFinding["kind"], message: string): void {
    if (this.#findings.length < findingsMax) this.#findings.push({ kind, message });
  }

  /** Runs `read`. If it throws a `BoltError`, records that as a finding. */
  #guard(read: () => void): void {
    if (this.#findings.length >= findingsMax) return;
    try {
      read();
    } catch (error) {
      if (!(error instanceof BoltError)) throw error;
      this.#report(error.kind, error.message);
    }
  }

  #checkFreeList(): void {
    const { freeList, highWater } = this.#file.meta;
    if (freeList === null) return;
    const header = this.#file.header(freeList);
    if (header.flags !== PageFlag.FreeList) throw new BoltError("page", `page ${freeList} is not a free list`);
    this.#mark(freeList, 1 + header.overflow);
    const bytes = this.#file.bytes(freeList, 1 + header.overflow);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const isLong = header.count === extendedCountMarker;
    const count = isLong ? readPageNumber(view, pageHeaderBytes) : header.count;
    const from = pageHeaderBytes + (isLong ? 8 : 0);
    if (from + count * 8 > bytes.length) throw new BoltError("page", `the free list is too short for ${count} pages`);
    for (let i = 0; i < count; i++) {
      const id = readPageNumber(view, from + i * 8);
      if (id < 2 || id >= highWater) this.#report("pointer", `page ${id} is free but not in the file`);
      else if (!setBit(this.#free, id)) this.#report("twice", `page ${id} is free twice`);
    }
  }

  /** Marks pages as reachable. Returns false if any of them was already marked. */
  #mark(id: number, pages: number): boolean {
    let once = true;
    for (let page = id; page < id + pages; page++) {
      if (hasBit(this.#free, page)) this.#report("twice", `page ${page} is both reachable and free`);
      if (setBit(this.#reached, page)) continue;
      this.#report("twice", `page ${page} is reached twice`);
      once = false;
    }
    return once;
  }

  #checkTree(id: number, keys: KeyRange, level: number, depth: number): void {
    this.#guard(() => {
      const { page, header } = this.#file.page(id);
      if (!this.#mark(id, 1 + header.overflow)) return;
      if (level === levelsMax) throw new BoltError("pointer", `page ${id} is nested ${level} levels deep`);
      this.#checkKeys(page, keys, `page ${id}`);
      if (page.isLeaf) this.#checkNestedBuckets(page, depth);
      else this.#checkChildren(page, keys, level, depth);
    });
  }

  #checkChildren(page: TreePage, keys: KeyRange, level: number, depth: number): void {
    for (let i = 0; i < page.count; i++) {
      const hi = i + 1 < page.count ? page.key(i + 1) : keys.hi;
      this.#checkTree(page.child(i), { lo: page.key(i), hi }, level + 1, depth);
    }
  }

  #checkKeys(page: TreePage, { lo, hi }: KeyRange, name: string): void {
    let last: Uint8Array | undefined;
    for (let i = 0; i < page.count; i++) {
      const key = page.key(i);
      if (page.isLeaf) page.value(i);
      if (last !== undefined && compareKeys(last, key) >= 0)
        this.#report("order", `key ${i} of ${name} is not greater than the previous key`);
      else if (lo !== undefined && compareKeys(key, lo) < 0)
        this.#report("order", `key ${i} of ${name} is below its range`);
      else if (hi !== undefined && compareKeys(key, hi) >= 0)
        this.#report("order", `key ${i} of ${name} is above its range`);
      last = key;
    }
  }

  /** Checks the nested buckets in a leaf page. */
  #checkNestedBuckets(page: TreePage, depth: number): void {
    for (let i = 0; i < page.count; i++) {
      const flags = page.flags(i);
      if (flags === 0) continue;
      this.#guard(() => {
        if (flags !== bucketFlag) throw new BoltError("page", `an element has unknown flags ${flags}`);
        if (depth === levelsMax) throw new BoltError("bucket", "buckets are nested too deeply");
        const { root, inline } = readBucketHeader(page.value(i));
        if (inline === undefined) return this.#checkTree(root, allKeys, 0, depth + 1);
        const leaf = inlinePage(inline);
        this.#checkKeys(leaf, allKeys, "an inline page");
        this.#checkNestedBuckets(leaf, depth + 1);
      });
    }
  }

  #checkUnreachable(): void {
    for (let id = 2; id < this.#file.meta.highWater; id++) {
      if (!hasBit(this.#reached, id) && !hasBit(this.#free, id)) {
        this.#report("unreachable", `page ${id} is neither reachable nor free`);
      }
    }
  }
}

function hasBit(bits: Uint8Array, i: number): boolean {
  return (bits[Math.floor(i / 8)]! & (1 << (i % 8))) !== 0;
}

/** Sets a bit. Returns false if it was already set. */
function setBit(bits: Uint8Array, i: number): boolean {
  if (hasBit(bits, i)) return false;
  bits[Math.floor(i / 8)]! |= 1 << (i % 8);
  return true;
}
