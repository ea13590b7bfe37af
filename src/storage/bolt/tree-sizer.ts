/**
 * The sizing pass for one tree: computes how many pages `TreeWriter` will produce for entries of the given sizes. Both
 * use the rules in this file, so that their results agree.
 *
 * Pages are emitted as they are completed, children before their parents. A full branch page moves its last child to
 * the next branch page, so that no written branch has fewer than two children. bbolt panics when it rebalances below a
 * branch with a single child.
 */
import { elementBytes, pageBytes, pageHeaderBytes, pagesFor } from "./format.js";

/** Fill target per page, as in etcd's defragmentation. It leaves space for later writes to the file. */
const fillBytes = Math.floor(pageBytes * 0.9);
/** Minimum number of children in a full branch page, including the one that moves to the next page. */
const fullChildrenMin = 3;
/**
 * Minimum number of entries in a full leaf, as in bbolt's splitting. Two values slightly larger than a page then share
 * three pages instead of taking two each.
 */
const fullEntriesMin = 2;

/** Returns whether a leaf page of `count` elements and `bytes` bytes must be closed before adding `added` bytes. */
export function isLeafFull(count: number, bytes: number, added: number): boolean {
  return count >= fullEntriesMin && bytes + added > fillBytes;
}

/** Returns whether a branch page must be closed. `count` includes the child that moves to the next page. */
export function isBranchFull(count: number, bytes: number): boolean {
  return count >= fullChildrenMin && bytes > fillBytes;
}

/** A branch page being filled. */
interface BranchSize {
  count: number;
  bytes: number;
  firstKey: number;
  lastKey: number;
}

export class TreeSizer {
  /** Number of pages so far. */
  pages = 0;
  /** Number of pages in the most recently closed node. After `finish`, that is the root. */
  rootPages = 0;
  /** Number of entries so far. */
  entries = 0;
  #count = 0;
  #bytes = pageHeaderBytes;
  #firstKey = 0;
  readonly #branches: BranchSize[] = [];

  /** Adds an entry with the given key and value lengths. */
  add(keyLength: number, valueLength: number): void {
    const added = elementBytes + keyLength + valueLength;
    if (isLeafFull(this.#count, this.#bytes, added)) this.#closeLeaf();
    if (this.#count === 0) this.#firstKey = keyLength;
    this.#count++;
    this.#bytes += added;
    this.entries++;
  }

  /** Size of the tree as a single leaf page, or Infinity if it needs more than one. */
  get leafBytes(): number {
    return this.pages === 0 ? this.#bytes : Infinity;
  }

  /** Closes all pages. */
  finish(): void {
    this.#closeLeaf();
    for (let level = 0; this.#branches[level]!.count > 1; level++) {
      const { bytes, firstKey } = this.#branches[level]!;
      this.#addPage(bytes);
      this.#addChild(level + 1, firstKey);
    }
  }

  #closeLeaf(): void {
    this.#addPage(this.#bytes);
    this.#addChild(0, this.#firstKey);
    this.#count = 0;
    this.#bytes = pageHeaderBytes;
  }

  #addChild(level: number, keyLength: number): void {
    const branch = (this.#branches[level] ??= { count: 0, bytes: pageHeaderBytes, firstKey: keyLength, lastKey: 0 });
    const added = elementBytes + keyLength;
    if (isBranchFull(branch.count, branch.bytes)) {
      const last = elementBytes + branch.lastKey;
      this.#addPage(branch.bytes - last);
      this.#addChild(level + 1, branch.firstKey);
      branch.count = 1;
      branch.bytes = pageHeaderBytes + last;
      branch.firstKey = branch.lastKey;
    }
    branch.count++;
    branch.bytes += added;
    branch.lastKey = keyLength;
  }

  #addPage(bytes: number): void {
    this.rootPages = pagesFor(bytes);
    this.pages += this.rootPages;
  }
}
