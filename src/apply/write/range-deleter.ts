/**
 * Deletes a range within an open write transaction and writes its DeleteRangeResponse, in time slices. Between slices
 * the store may be read at its current revision, which does not advance until the transaction ends. It must not be
 * written.
 *
 * Call `start`, then `step` until it returns true. The response then ends at `at`, and continues with `takeChunks`.
 */
import { copyOf } from "../../platform/base/index.js";
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { type DeleteRangeFields, writeVarint } from "../../proto/index.js";
import type { MvccStore, RangeQuery, RangeScan, RangeSink, SliceLimits } from "../../storage/mvcc/index.js";
import { copyBytes, noResponse, writeDelimited } from "../requests/response.js";

const previousTag = 0x1a;
const deletedTag = 0x10;
/**
 * Space reserved in a DeleteRangeResponse for the header and the deleted count, which precede the previous key-value
 * pairs but are known only when the deletion is complete.
 */
const gapBytes = 64;
/** Size at which the previous key-value pairs leave the reply batch, so that no time slice has to copy all of them. */
const chunkBytesMin = 1 << 20;

/**
 * Minimum number of keys counted as visited for one `deleteNext` call, which may skip keys that are already deleted
 * even if it deletes none.
 */
const keysSkippedMax = 16;

/** Writes a response header at offset `at` and returns the offset after it. */
type WriteHeader = (revision: number, bytes: Uint8Array, at: number) => number;

const Phase = { Previous: 0, Delete: 1, Done: 2 } as const;
type Phase = (typeof Phase)[keyof typeof Phase];

export class RangeDeleter implements RangeSink {
  readonly #store: MvccStore;
  readonly #writer: ReplyBatchWriter;
  readonly #scan: RangeScan;
  readonly #query: RangeQuery = {
    bytes: new Uint8Array(0),
    keyStart: 0,
    keyEnd: 0,
    endStart: 0,
    endEnd: 0,
    revision: 0,
    limit: 0,
    count: false,
    countOnly: false,
    keysOnly: false,
  };
  #phase: Phase = Phase.Done;
  #header: WriteHeader | null = null;
  #responseStart = 0;
  #at = 0;
  #endMax = 0;
  #deleted = 0;
  #overflowed = false;
  #worked = 0;
  readonly #chunks: Uint8Array[] = [];
  #chunkBytes = 0;

  constructor(store: MvccStore, writer: ReplyBatchWriter) {
    this.#store = store;
    this.#writer = writer;
    this.#scan = store.newRangeScan();
  }

  /** End offset of the response. */
  get at(): number {
    return this.#at;
  }
  /** Whether the response would have exceeded the maximum size. */
  get overflowed(): boolean {
    return this.#overflowed;
  }

  /** Size of the previous key-value pairs that are not in the reply batch. */
  get chunkBytes(): number {
    return this.#chunkBytes;
  }

  /** Removes and returns those pairs. Must be called after each deletion that has any. */
  takeChunks(): Uint8Array[] {
    this.#chunkBytes = 0;
    return this.#chunks.splice(0);
  }

  get deleted(): number {
    return this.#deleted;
  }

  /** Approximate number of keys that the last `step` visited. */
  get worked(): number {
    return this.#worked;
  }

  /**
   * Starts a deletion. Unless `at` is `noResponse`, the response is written at that offset and must end by `endMax`.
   * `fields.bytes` must remain valid until the deletion is done.
   */
  start(fields: DeleteRangeFields, at: number, endMax: number, header: WriteHeader): void {
    const query = this.#query;
    query.bytes = fields.bytes;
    query.keyStart = fields.keyStart;
    query.keyEnd = fields.keyEnd;
    query.endStart = fields.endStart;
    query.endEnd = fields.endEnd;
    this.#header = header;
    this.#responseStart = at;
    this.#at = at === noResponse ? at : at + gapBytes;
    this.#endMax = endMax;
    this.#deleted = 0;
    this.#overflowed = false;
    if (at === noResponse || !fields.prevKv) this.#beginDelete();
    else {
      this.#scan.start(query);
      this.#phase = Phase.Previous;
    }
  }

  /**
   * Continues the deletion for one time slice. Returns true when the whole range is deleted and the response is
   * written.
   */
  step(limits: SliceLimits): boolean {
    if (this.#phase === Phase.Done) return true;
    this.#worked = 1;
    if (this.#phase === Phase.Previous) {
      const isRead = this.#scan.next(this, limits);
      this.#worked += this.#scan.visited;
      this.#moveToChunk();
      // Once the response is too large to send, there is no need to read the remaining previous values.
      if (!isRead && !this.#overflowed) return false;
      this.#beginDelete();
    }
    const deleted = this.#store.deleteNext(limits.keys);
    if (deleted !== -1) {
      this.#deleted += deleted;
      this.#worked += Math.max(deleted, keysSkippedMax);
      return false;
    }
    this.#phase = Phase.Done;
    if (this.#responseStart !== noResponse) this.#writeResponse();
    return true;
  }

  /** Appends a record that is about to be deleted to the response's previous key-value pairs. */
  record(bytes: Uint8Array, start: number, end: number): void {
    this.#overflowed ||= this.#at + this.#chunkBytes + 11 + end - start > this.#endMax;
    if (this.#overflowed) return;
    this.#at = writeDelimited(this.#writer, this.#at, previousTag, bytes, start, end);
  }

  #moveToChunk(): void {
    const start = this.#responseStart + gapBytes;
    if (this.#at === start || this.#chunkBytes + this.#at - start < chunkBytesMin) return;
    this.#chunks.push(copyOf(this.#writer.bytes, start, this.#at));
    this.#chunkBytes += this.#at - start;
    this.#at = start;
  }

  #beginDelete(): void {
    const { bytes, keyStart, keyEnd, endStart, endEnd } = this.#query;
    this.#store.beginDeleteRange(bytes, keyStart, keyEnd, endStart, endEnd);
    this.#phase = Phase.Delete;
  }

  /**
   * Writes the response header and the deleted count into the space reserved for them, then moves the previous
   * key-value pairs down so that they follow directly.
   */
  #writeResponse(): void {
    const previousEnd = this.#at;
    const previousStart = this.#responseStart + gapBytes;
    this.#writer.ensure(previousEnd);
    const { bytes } = this.#writer;
    let at = this.#header?.(this.#store.visibleRevision, bytes, this.#responseStart) ?? this.#responseStart;
    if (this.#deleted > 0) {
      bytes[at++] = deletedTag;
      at = writeVarint(this.#deleted, bytes, at);
    }
    if (previousEnd - previousStart > 128) bytes.copyWithin(at, previousStart, previousEnd);
    else copyBytes(bytes, previousStart, previousEnd, bytes, at);
    this.#at = at + previousEnd - previousStart;
  }
}
