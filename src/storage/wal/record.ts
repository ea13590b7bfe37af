/**
 * Encodes WAL records in place, and decodes them. The Rust counterpart, `native/core/src/wal/codec/`, documents the
 * format and computes the checksums.
 *
 * Thread: the one that owns the WAL. Once its buffer has grown, a writer allocates nothing per record.
 */
import { EntryBatch, fail, GrowableBuffer } from "../../platform/base/index.js";
import type { HardState } from "../../proto/index.js";

/** The record kinds that this module encodes or decodes. */
const Kind = { HardState: 4, SnapshotMark: 5, Entries: 6 } as const;

const headerBytes = 24;
const entriesHeadBytes = 16;
/** Flag of a WAL snapshot record: the snapshot was installed from a peer, and the WAL restarts after it. */
const flagInstall = 1;
/** Maximum size of one append, which is written to disk as a single batch. */
const appendBytesMax = 2 ** 30 - 4096;
const two32 = 2 ** 32;
const bufferBytesMin = 16 << 10;
/** For a batch of up to this many entries, their end offsets are copied one by one, which avoids allocating a view. */
const endsCopiedSingly = 16;

/** Encodes the records of one WAL append into a reusable buffer. */
export class RecordWriter {
  readonly #buffer = new GrowableBuffer(bufferBytesMin);
  #length = 0;

  get bytes(): Uint8Array {
    return this.#buffer.bytes;
  }

  /** Total size of the records so far. */
  get length(): number {
    return this.#length;
  }

  clear(): void {
    this.#length = 0;
    this.#buffer.trim();
  }

  entries(batch: EntryBatch): void {
    const { ends, types, bytes, firstIndex } = batch;
    if (firstIndex <= 0) fail("wal: entries have no log index", { firstIndex, term: batch.term });
    const at = this.#begin(entriesHeadBytes + ends.length * 5 + bytes.length, Kind.Entries, 0, firstIndex);
    this.#u64(at, batch.term);
    this.#buffer.view.setUint32(at + 8, ends.length, true);
    this.#buffer.view.setUint32(at + 12, bytes.length, true);
    const endsAt = at + entriesHeadBytes;
    this.#ends(endsAt, ends);
    this.bytes.set(types, endsAt + ends.length * 4);
    this.bytes.set(bytes, endsAt + ends.length * 5);
  }

  hardState(state: HardState): void {
    const at = this.#begin(24, Kind.HardState, 0, 0);
    this.#u64(at, state.term);
    this.#buffer.view.setBigUint64(at + 8, state.vote, true);
    this.#u64(at + 16, state.commit);
  }

  snapshotMark(mark: { index: number; term: number; install: boolean; confState: Uint8Array }): void {
    const flags = mark.install ? flagInstall : 0;
    const at = this.#begin(8 + mark.confState.length, Kind.SnapshotMark, flags, mark.index);
    this.#u64(at, mark.term);
    this.bytes.set(mark.confState, at + 8);
  }

  /** Starts a record with `dataBytes` of data, zeroes its padding, and returns the offset of the data. */
  #begin(dataBytes: number, kind: number, flags: number, index: number): number {
    const padding = -dataBytes & 7;
    const length = headerBytes + dataBytes + padding;
    const start = this.#length;
    const end = start + length;
    if (end > appendBytesMax) fail("wal: append too long", { start, dataBytes });
    this.#buffer.reserve(end, start);
    this.#buffer.view.setUint32(start, 0, true);
    this.#buffer.view.setUint32(start + 4, length, true);
    this.#buffer.view.setUint32(start + 8, kind | (padding << 8) | (flags << 16), true);
    this.#buffer.view.setUint32(start + 12, 0, true);
    this.#u64(start + 16, index);
    for (let at = end - padding; at < end; at++) this.bytes[at] = 0;
    this.#length = end;
    return start + headerBytes;
  }

  #u64(at: number, value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) fail("wal: number out of range", { value });
    this.#buffer.view.setUint32(at, value >>> 0, true);
    this.#buffer.view.setUint32(at + 4, Math.floor(value / two32), true);
  }

  #ends(at: number, ends: Uint32Array): void {
    if (ends.length > endsCopiedSingly) {
      this.bytes.set(new Uint8Array(ends.buffer, ends.byteOffset, ends.byteLength), at);
      return;
    }
    for (let i = 0; i < ends.length; i++) this.#buffer.view.setUint32(at + i * 4, ends[i]!, true);
  }
}

/**
 * Calls `visit` for each entries record in `chunk`. The batches are views into the chunk, so it must not be reused. The
 * Rust code has already verified the records.
 */
export function readEntries(chunk: Uint8Array, visit: (batch: EntryBatch) => void): void {
  const view = new DataView(chunk.buffer, chunk.byteOffset, chunk.byteLength);
  for (let start = 0; start < chunk.length; start += view.getUint32(start + 4, true)) {
    const kind = view.getUint8(start + 8);
    if (kind !== Kind.Entries) fail("wal: unexpected record kind during replay", { kind, start });
    const at = start + headerBytes;
    const count = view.getUint32(at + 8, true);
    const size = view.getUint32(at + 12, true);
    const endsAt = at + entriesHeadBytes;
    const bytesAt = endsAt + count * 5;
    visit(
      new EntryBatch({
        term: readU64(view, at),
        firstIndex: readU64(view, start + 16),
        ends: new Uint32Array(chunk.buffer, chunk.byteOffset + endsAt, count),
        types: chunk.subarray(endsAt + count * 4, bytesAt),
        bytes: chunk.subarray(bytesAt, bytesAt + size),
      }),
    );
  }
}

function readU64(view: DataView, at: number): number {
  return view.getUint32(at + 4, true) * two32 + view.getUint32(at, true);
}
