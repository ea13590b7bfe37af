/**
 * Buffers references to the newest committed entries, which the backup may not have stored yet. Every member keeps this
 * buffer, so that a new leader can resume the backup. The apply thread's progress reports divide the entries into
 * spans, each ending at a known revision. The buffer is bounded, so the backup job takes the entries that it still
 * needs before they are dropped (`takeOverflow`).
 *
 * Thread: main. Invariant: spans are consecutive.
 */
import type { ApplyProgress } from "../../apply/index.js";
import { bufferBytes, type EntryBatch } from "../../platform/base/index.js";
import {
  batchesBetween,
  encodeBatches,
  hasRequest,
  lastRequestIn,
  noRequest,
  type EntriesPart,
  type EntryDigest,
  type Point,
  type TimedBatch,
} from "../../backup/index.js";

const bytesMax = bufferBytes("backupEntries");
/** Size of the retained entries above which they overflow. The rest of the buffer gives the job time to take them. */
const retainedBytesMax = bytesMax / 4;
/** Unless they are retained, entries older than `keptMs` are dropped while the buffer holds more than `keptBytes`. */
const keptMs = 60_000;
const keptBytes = 1 << 20;
/** Approximate memory used by one batch of Raft entries, in addition to its encoded bytes. */
const batchOverheadBytes = 300;
/**
 * Bytes of Raft entries that one call to `from` copies for the backup job. Copying `min` bytes blocks puts for about
 * 0.1 ms. A job that is far behind gets the fraction `share` of its backlog, up to `max`.
 */
const partBytes = { min: 128 << 10, share: 1 / 16, max: 1 << 20 };
/** Bytes after which one call to `takeOverflow` stops copying. */
const overflowBytesMax = 8 << 20;

/** The entries applied between two progress reports of the apply thread. */
interface Span extends Point {
  readonly firstIndex: number;
  readonly batches: readonly TimedBatch[];
  readonly bytes: number;
  /** When these entries were reported as applied, by the monotonic clock. */
  readonly appliedMs: number;
}

export class CommittedEntries {
  readonly #spans: Span[] = [];
  #bytes = 0;
  /** Batches of committed Raft entries that the apply thread has not yet reported as applied. */
  #applying: TimedBatch[] = [];
  #lastIndex = 0;
  /** The first entry that the backup job still needs, and the size of the spans from there on. */
  #retained = { index: Infinity, bytes: 0 };
  /** Identifies the last request before the buffered entries. Its digest is computed only when it is needed. */
  #droppedRequest: () => EntryDigest | null = () => noRequest;

  add(batch: EntryBatch, timeMs: number): void {
    // A gap in the indexes means that a peer's snapshot replaced the missing entries.
    if (batch.firstIndex !== this.#lastIndex + 1) this.#clear();
    this.#lastIndex = batch.lastIndex;
    this.#applying.push({ batch, timeMs });
  }

  #clear(): void {
    this.#spans.length = 0;
    this.#applying = [];
    this.#bytes = this.#retained.bytes = 0;
    this.#droppedRequest = () => null;
  }

  applied({ appliedIndex, revision }: Pick<ApplyProgress, "appliedIndex" | "revision">, appliedMs: number): void {
    // A snapshot from a peer has been installed.
    if (appliedIndex > this.#lastIndex) return this.#clear();
    const first = this.#applying[0];
    if (first === undefined || first.batch.firstIndex > appliedIndex) return;
    const batches = batchesBetween(this.#applying, 0, appliedIndex);
    this.#applying = batchesBetween(this.#applying, appliedIndex + 1, this.#lastIndex);
    const bytes = batches.reduce((sum, { batch }) => sum + batchOverheadBytes + batch.bytes.length, 0);
    const { timeMs } = batches.at(-1)!;
    const { firstIndex } = first.batch;
    this.#spans.push({ firstIndex, index: appliedIndex, revision, timeMs, batches, bytes, appliedMs });
    this.#bytes += bytes;
    this.#trim(appliedMs);
    if (appliedIndex >= this.#retained.index)
      this.#retained.bytes = Math.min(this.#retained.bytes + bytes, this.#bytes);
  }

  #trim(nowMs: number): void {
    let dropped = 0;
    for (; dropped < this.#spans.length - 1; dropped++) {
      const { index, batches, bytes, appliedMs } = this.#spans[dropped]!;
      const isExpired = nowMs - appliedMs > keptMs && index < this.#retained.index;
      if (this.#bytes <= (isExpired ? keptBytes : bytesMax)) break;
      this.#bytes -= bytes;
      const last = batches.findLast(({ batch }) => hasRequest(batch));
      if (last !== undefined) this.#droppedRequest = () => lastRequestIn([last]);
    }
    if (dropped > 0) this.#spans.splice(0, dropped);
  }

  /** Names the first entry that the backup job still needs; Infinity if it needs none. */
  retainFrom(index: number): void {
    // The job may not have received the last overflow yet.
    if (index <= this.#retained.index && this.#retained.index !== Infinity) return;
    let bytes = 0;
    for (let i = this.#spans.length - 1; i >= 0 && this.#spans[i]!.index >= index; i--) bytes += this.#spans[i]!.bytes;
    this.#retained = { index, bytes };
  }

  get isOverflowing(): boolean {
    return this.#retained.bytes > retainedBytesMax;
  }

  /** Returns the oldest retained entries that exceed their share of the buffer, and stops retaining them. */
  takeOverflow(): EntriesPart[] {
    const parts: EntriesPart[] = [];
    for (let bytes = 0; this.isOverflowing && bytes < overflowBytesMax;) {
      const part = this.from(this.#retained.index)!;
      parts.push(part);
      bytes += part.bytes.length;
      this.retainFrom(part.index + 1);
    }
    return parts;
  }

  /** Identifies the last request at or before `index`. Returns null if it is unknown. */
  lastRequestAt(index: number): EntryDigest | null {
    const firstIndex = this.#spans[0]?.firstIndex ?? this.#applying[0]?.batch.firstIndex ?? this.#lastIndex + 1;
    if (index < firstIndex - 1 || index > this.#lastIndex) return null;
    let request = lastRequestIn(this.#applying, index);
    for (let i = this.#spans.findLastIndex((span) => span.firstIndex <= index); request === null && i >= 0; i--)
      request = lastRequestIn(this.#spans[i]!.batches, index);
    return request ?? this.#droppedRequest();
  }

  /** Returns applied entries from `index` on, or from the oldest that is buffered; null if there are none. */
  from(index: number): EntriesPart | null {
    const found = this.#spans.findLastIndex(({ firstIndex }) => firstIndex <= index);
    let last = this.#spans[Math.max(found, 0)];
    if (last === undefined || last.index < index) return null;
    const batches = batchesBetween(last.batches, index, last.index);
    let { bytes } = last;
    const later = this.#spans.slice(Math.max(found, 0) + 1);
    const backlogBytes = later.reduce((sum, span) => sum + span.bytes, 0);
    const wanted = Math.min(partBytes.max, Math.max(partBytes.min, backlogBytes * partBytes.share));
    for (const span of later) {
      if (bytes >= wanted) break;
      last = span;
      batches.push(...last.batches);
      bytes += last.bytes;
    }
    const { revision, timeMs } = last;
    const { firstIndex } = batches[0]!.batch;
    return { firstIndex, index: last.index, revision, timeMs, bytes: encodeBatches(batches) };
  }
}
