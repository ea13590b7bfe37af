/**
 * Binding for the writer of one B+tree of a bbolt file (`native/core/src/lmdb/bbolt_writer.rs`, which has the rules for
 * filling pages). Entries are added in key order and cross to the addon in batches.
 *
 *   const tree = new BboltTreeWriter(firstPage);
 *   tree.add(0, key, value);
 *   if (tree.isBatchFull) tree.flush();               // may complete pages
 *   const size = tree.finish();                       // completes the remaining pages
 *   tree.read(into);                                  // at any time: takes the completed pages
 *
 * Thread: any.
 */
import { assert } from "../base/index.js";
import { addon } from "./addon.js";

/** The size of a tree in a bbolt file. */
export interface BboltTreeSize {
  readonly entries: number;
  readonly pages: number;
  /** Number of pages of the root, which is written last. */
  readonly rootPages: number;
  /** Size of the tree's only leaf in bytes, or Infinity if it has more than one. */
  readonly leafBytes: number;
}

interface NativeTree {
  add(table: Uint32Array, bytes: Uint8Array): void;
  finish(): BboltTreeSize;
  unreadPages(): number;
  read(into: Uint8Array): number;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { BboltEntryTree: new (firstPage: number | null) => NativeTree };

/** A batch is full at either of these limits. Processing one takes under a millisecond, unless an entry is larger. */
const batchEntries = 1024;
const batchBytes = 256 << 10;
/** Each entry has its flags, key length and value length in the table. */
const wordsPerEntry = 3;

export class BboltTreeWriter {
  readonly #tree: NativeTree;
  readonly #onlyCounts: boolean;
  /** The batch is `table[0, words)` and `bytes[0, length)`. */
  readonly #table = new Uint32Array(batchEntries * wordsPerEntry);
  #words = 0;
  #bytes = new Uint8Array(1024);
  #length = 0;

  /** Starts a pass that generates pages numbered from `firstPage`, or only counts them if it is null. */
  constructor(firstPage: number | null) {
    this.#tree = new native.BboltEntryTree(firstPage);
    this.#onlyCounts = firstPage === null;
  }

  /** Adds an entry in a pass that generates pages. `flags` are those of its leaf element. Both arrays are copied. */
  add(flags: number, key: Uint8Array, value: Uint8Array): void {
    assert(!this.#onlyCounts, "bbolt: a counting pass takes no values");
    this.#addKey(flags, key, value.length);
    this.#append(value);
  }

  /** Adds an entry in a pass that only counts pages. The key is copied. */
  count(key: Uint8Array, valueLength: number): void {
    assert(this.#onlyCounts, "bbolt: only a counting pass can omit values");
    this.#addKey(0, key, valueLength);
  }

  #addKey(flags: number, key: Uint8Array, valueLength: number): void {
    if (this.isBatchFull) this.flush();
    this.#table[this.#words++] = flags;
    this.#table[this.#words++] = key.length;
    this.#table[this.#words++] = valueLength;
    this.#append(key);
  }

  #append(bytes: Uint8Array): void {
    const end = this.#length + bytes.length;
    if (end > this.#bytes.length) {
      const grown = new Uint8Array(2 * end);
      grown.set(this.#bytes);
      this.#bytes = grown;
    }
    this.#bytes.set(bytes, this.#length);
    this.#length = end;
  }

  get isBatchFull(): boolean {
    return this.#words === this.#table.length || this.#length >= batchBytes;
  }

  /** Distributes the added entries over pages. Adding an entry to a full batch also does that. */
  flush(): void {
    this.#tree.add(this.#table.subarray(0, this.#words), this.#bytes.subarray(0, this.#length));
    this.#words = this.#length = 0;
  }

  /** Completes all pages. No entry may be added afterwards. */
  finish(): BboltTreeSize {
    this.flush();
    return this.#tree.finish();
  }

  /** Number of completed pages that have not been read. */
  get unreadPages(): number {
    return this.#tree.unreadPages();
  }

  /** Moves as many bytes of the completed pages as fit to `into`, and returns their number. */
  read(into: Uint8Array): number {
    return this.#tree.read(into);
  }
}
