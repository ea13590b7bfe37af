/**
 * Serializes the key index into an image: its keys in order, with all their revisions up to a given one. The image is
 * independent of the memory layout, so equal indexes produce equal bytes as long as they are not modified concurrently.
 *
 * An image is a sequence of chunks, each containing whole keys, in 32-bit words of native byte order. A chunk holds the
 * number of words used by its rows, the rows, and then the key blocks as laid out in the arena. Each row contains:
 * - the key's length, and its number of revisions;
 * - the create revision and the version of the oldest revision, in two words each;
 * - the revisions, newest first: main in two words, sub, whose top bit marks a tombstone, and the value's length.
 */
import { fail } from "../../platform/base/index.js";
import { arenaChunkShift, arenaUnitMask, blockWords, chunkBytes } from "./key-index-arena.js";
import { KeyIndexCursor } from "./key-index-cursor.js";
import { closedBit, subMask } from "./key-index-generations.js";
import { revisionWords } from "./key-index-history.js";
import { slotsMax } from "./key-index-nodes.js";
import type { KeyIndexParts } from "./key-index-tree.js";
import { WordList } from "./word-list.js";

const headWords = 6;
const two32 = 4294967296;
/** Size at which a chunk of a checkpoint ends. Writing one takes a turn of the apply loop, however short it is. */
export const chunkWords = 128 << 10;
/** Number of keys between yields. This code runs rarely, so a step must be short even before V8 has optimized it. */
export const stepKeys = 100;
const nothing = new Uint8Array(0);

/**
 * Yields the serialized key index as of a revision, in chunks. Each chunk is valid until the next one is requested, and
 * an empty one lets the caller yield. Puts and deletes may happen between chunks, since they are newer, but compaction
 * may not.
 */
export function* imageOf(index: KeyIndexParts, atRevision: number): Generator<Uint8Array> {
  const cursor = new KeyIndexCursor(index);
  const openEnd = new Uint8Array(1);
  cursor.seek(openEnd, 0, 0, openEnd, 0, 1, atRevision);
  const [chunk, blocks] = [new WordList(), new WordList()];
  while (!cursor.isDone) {
    chunk.clear();
    blocks.clear();
    chunk.allocate(1);
    for (let keys = 0; chunk.length + blocks.length < chunkWords; keys++) {
      if (keys > 0 && keys % stepKeys === 0) {
        cursor.pause();
        yield nothing;
      }
      const record = cursor.nextRecord(true);
      if (record === 0) break;
      addKey(index, record, atRevision, chunk, blocks);
    }
    cursor.pause();
    chunk.words[0] = chunk.length - 1;
    chunk.addBytes(blocks.written, 0, blocks.written.length);
    yield chunk.length === 1 ? nothing : chunk.written;
  }
}

function addKey(
  { arena, records }: KeyIndexParts,
  record: number,
  atRevision: number,
  chunk: WordList,
  blocks: WordList,
): void {
  const head = chunk.length;
  chunk.allocate(headWords);
  const revisions = records.list(record, atRevision, chunk);
  // The key was created after `atRevision`.
  if (revisions === 0) return chunk.clear(head);
  const length = records.keyLength(record);
  const { words } = chunk;
  words[head] = length;
  words[head + 1] = revisions;
  words[head + 2] = records.createMain % two32;
  words[head + 3] = Math.floor(records.createMain / two32);
  words[head + 4] = records.version % two32;
  words[head + 5] = Math.floor(records.version / two32);
  const ref = records.keyRef(record);
  const start = (ref & arenaUnitMask) << 2;
  blocks.addBytes(arena.chunks[ref >>> arenaChunkShift]!, start, start + length, blockWords(length));
}

/** Builds a key index from the serialized chunks that `imageOf` produced. Call `end` after the last chunk. */
export class KeyIndexLoader {
  readonly #index: KeyIndexParts;
  /** Key record IDs for the B+tree leaf that is being filled. */
  readonly #records = new Uint32Array(slotsMax);
  #count = 0;

  /** The index must be empty, and must not be used until loading is complete. */
  constructor(index: KeyIndexParts) {
    if (index.tree.size > 0) fail("mvcc: key index to load is not empty", { keys: index.tree.size });
    this.#index = index;
  }

  add(chunk: Uint8Array): void {
    const { arena } = this.#index;
    const words = new Uint32Array(chunk.buffer, chunk.byteOffset, chunk.length / 4);
    const end = 1 + words[0]!;
    const blocks = chunk.subarray(end * 4);
    // Copy all the keys' bytes at once if they fit in one chunk of the key arena. A longer key needs a dedicated chunk.
    const fitsArenaChunk = blocks.length <= chunkBytes;
    const first = fitsArenaChunk ? arena.storeBlocks(blocks) : 0;
    for (let at = 1, block = 0; at < end;) {
      const length = words[at]!;
      const ref = fitsArenaChunk ? first + block : arena.store(blocks, block * 4, block * 4 + length);
      this.#addRecord(this.#recordOf(words, at, ref));
      block += blockWords(length);
      at += headWords + revisionWords * words[at + 1]!;
    }
  }

  /** Appends the pending records to the tree as a leaf. */
  end(): void {
    if (this.#count > 0) this.#index.tree.appendLeaf(this.#records.subarray(0, this.#count));
    this.#count = 0;
  }

  #addRecord(record: number): void {
    this.#records[this.#count++] = record;
    if (this.#count === slotsMax) this.end();
  }

  #recordOf(words: Uint32Array, head: number, keyRef: number): number {
    const { records } = this.#index;
    const newest = head + headWords;
    let at = newest + revisionWords * (words[head + 1]! - 1);
    const createMain = words[head + 2]! + words[head + 3]! * two32;
    const version = words[head + 4]! + words[head + 5]! * two32;
    const main = words[at]! + words[at + 1]! * two32;
    const sub = words[at + 2]!;
    const isClosed = sub >= closedBit;
    const record = records.create(keyRef, words[head]!, main, sub & subMask, createMain, version, isClosed);
    records.setValueBytes(record, words[at + 3]!);
    for (at -= revisionWords; at >= newest; at -= revisionWords) {
      const nextMain = words[at]! + words[at + 1]! * two32;
      const nextSub = words[at + 2]!;
      if (nextSub >= closedBit) records.tombstone(record, nextMain, nextSub & subMask);
      else records.put(record, nextMain, nextSub);
      records.setValueBytes(record, words[at + 3]!);
    }
    return record;
  }
}
