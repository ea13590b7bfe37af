/**
 * Encodes WAL records in place, and decodes them. The Rust counterpart, `native/core/src/wal/codec/`, documents the
 * format and computes the checksums.
 *
 * Thread: the one that owns the WAL. Once its buffer has grown, a writer allocates nothing for a small record.
 */
import { EntryBatch, fail, GrowableBuffer } from "../../platform/base/index.js";
import type { WalHandle } from "../../platform/native/index.js";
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
/** Maximum size of entry data that is copied into the buffer. Passing it separately would cost more than the copy. */
export const copiedBytesMax = 8 << 10;

/** Entry data that belongs at offset `at` of the buffer, but is not copied into it. */
interface Reference {
  readonly at: number;
  readonly bytes: Uint8Array;
}

/** Encodes the records of one WAL append into a reusable buffer. */
export class RecordWriter {
  readonly #buffer = new GrowableBuffer(bufferBytesMin);
  /** Number of bytes in the buffer. */
  #length = 0;
  #references: Reference[] = [];
  #referencedBytes = 0;

  /** Appends the records to `wal` as one write, and starts over. Returns the number of bytes that `wal` has queued. */
  flush(wal: Pick<WalHandle, "append" | "appendParts">, token: number): number {
    const queuedBytes =
      this.#references.length === 0
        ? wal.append(this.#buffer.bytes, this.#length, token)
        : wal.appendParts(this.#takeParts(), token);
    this.#length = 0;
    this.#buffer.trim();
    return queuedBytes;
  }

  /** Returns the pieces of the buffer with the referenced data between them, and drops the references. */
  #takeParts(): Uint8Array[] {
    const parts: Uint8Array[] = [];
    let from = 0;
    for (const { at, bytes } of this.#references) {
      parts.push(this.#buffer.bytes.subarray(from, at), bytes);
      from = at;
    }
    parts.push(this.#buffer.bytes.subarray(from, this.#length));
    this.#references = [];
    this.#referencedBytes = 0;
    return parts;
  }

  entries(batch: EntryBatch): void {
    const { ends, types, bytes, firstIndex } = batch;
    if (firstIndex <= 0) fail("wal: entries have no log index", { firstIndex, term: batch.term });
    const isCopied = bytes.length <= copiedBytesMax;
    const dataBytes = entriesHeadBytes + ends.length * 5 + bytes.length;
    const at = this.#begin(dataBytes, Kind.Entries, 0, firstIndex, isCopied ? 0 : bytes.length);
    this.#u64(at, batch.term);
    this.#buffer.view.setUint32(at + 8, ends.length, true);
    this.#buffer.view.setUint32(at + 12, bytes.length, true);
    const endsAt = at + entriesHeadBytes;
    this.#ends(endsAt, ends);
    this.#buffer.bytes.set(types, endsAt + ends.length * 4);
    const bytesAt = endsAt + ends.length * 5;
    if (isCopied) this.#buffer.bytes.set(bytes, bytesAt);
    else this.#references.push({ at: bytesAt, bytes });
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
    this.#buffer.bytes.set(mark.confState, at + 8);
  }

  /**
   * Starts a record with `dataBytes` of data, zeroes its padding, and returns the offset of the data. The last
   * `referencedBytes` of the data take no space in the buffer.
   */
  #begin(dataBytes: number, kind: number, flags: number, index: number, referencedBytes = 0): number {
    const padding = -dataBytes & 7;
    const length = headerBytes + dataBytes + padding;
    const start = this.#length;
    const end = start + length - referencedBytes;
    this.#referencedBytes += referencedBytes;
    const appendBytes = end + this.#referencedBytes;
    if (appendBytes > appendBytesMax) fail("wal: append too long", { appendBytes, dataBytes });
    this.#buffer.reserve(end, start);
    this.#buffer.view.setUint32(start, 0, true);
    this.#buffer.view.setUint32(start + 4, length, true);
    this.#buffer.view.setUint32(start + 8, kind | (padding << 8) | (flags << 16), true);
    this.#buffer.view.setUint32(start + 12, 0, true);
    this.#u64(start + 16, index);
    for (let at = end - padding; at < end; at++) this.#buffer.bytes[at] = 0;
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
      this.#buffer.bytes.set(new Uint8Array(ends.buffer, ends.byteOffset, ends.byteLength), at);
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
