/**
 * Encodes Raft entries for a backup's log files, together with the time at which they were committed. A file is a
 * sequence of batches, each in this little-endian layout:
 *
 *   u32 length of everything after the checksum, u32 CRC32C of those bytes,
 *   f64 Unix time in milliseconds, f64 index of the first entry, f64 term, u32 count,
 *   u32 ends[count], u8 types[count], the entries' bytes
 *
 * The file ends with its ancestry (ancestry.ts), as JSON in a batch of one entry of type `ancestryType`. That batch
 * repeats the last index, so versions that do not know the type skip it as already applied.
 */
import { EntryBatch } from "../platform/base/index.js";
import { crc32c } from "../platform/native/index.js";
import { decodeAncestry, unknownAncestry, type Ancestry } from "./ancestry.js";
import type { StoredLog } from "./catalog.js";
import { encodeCheckedJson } from "./checked-json.js";
import type { Point } from "./head.js";
import { CorruptFileError } from "./store-errors.js";

export interface TimedBatch {
  readonly batch: EntryBatch;
  readonly timeMs: number;
}

/** A run of consecutive Raft entries, encoded for a backup's log file. The `Point` fields describe the last entry. */
export interface EntriesPart extends Point {
  readonly firstIndex: number;
  readonly bytes: Uint8Array<ArrayBuffer>;
}

interface LogContent {
  readonly batches: TimedBatch[];
  readonly ancestry: Ancestry;
}

const ancestryType = 255;
const prefixBytes = 8;
const headerBytes = 28;

export function encodeBatches(batches: readonly TimedBatch[]): Uint8Array<ArrayBuffer> {
  const lengthOf = ({ batch }: TimedBatch): number => prefixBytes + headerBytes + 5 * batch.count + batch.bytes.length;
  const bytes = new Uint8Array(batches.reduce((sum, each) => sum + lengthOf(each), 0));
  const view = new DataView(bytes.buffer);
  let start = 0;
  for (const each of batches) {
    const { batch, timeMs } = each;
    const end = start + lengthOf(each);
    view.setUint32(start, end - start - prefixBytes, true);
    let at = start + prefixBytes;
    for (const number of [timeMs, batch.firstIndex, batch.term]) {
      view.setFloat64(at, number, true);
      at += 8;
    }
    view.setUint32(at, batch.count, true);
    at += 4;
    for (let i = 0; i < batch.count; i++, at += 4) view.setUint32(at, batch.ends[i]!, true);
    bytes.set(batch.types, at);
    bytes.set(batch.bytes, at + batch.count);
    view.setUint32(start + 4, crc32c(0, bytes.subarray(start + prefixBytes, end)), true);
    start = end;
  }
  return bytes;
}

/** Returns the final batch of a log file whose entries end at `end`. */
export function encodeAncestryBatch(ancestry: Ancestry, end: Point): Uint8Array {
  const bytes = encodeCheckedJson(ancestry);
  const [types, ends] = [Uint8Array.of(ancestryType), Uint32Array.of(bytes.length)];
  const batch = new EntryBatch({ firstIndex: end.index, term: 0, types, ends, bytes });
  return encodeBatches([{ batch, timeMs: end.timeMs }]);
}

/** Yields the batches in `bytes`, as views. Throws CorruptFileError with the offset of any corruption. */
export function* readBatches(name: string, bytes: Uint8Array): Generator<TimedBatch, void> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  for (let start = 0; start < bytes.length;) {
    const end = start + prefixBytes + (start + prefixBytes <= bytes.length ? view.getUint32(start, true) : 0);
    const at = start + prefixBytes;
    const isComplete = end <= bytes.length && end >= at + headerBytes;
    if (!isComplete || crc32c(0, bytes.subarray(at, end)) !== view.getUint32(start + 4, true))
      throw new CorruptFileError(`${name} is corrupt at byte ${start}`);
    const count = view.getUint32(at + 24, true);
    const typesAt = at + headerBytes + 4 * count;
    const batch = new EntryBatch({
      firstIndex: view.getFloat64(at + 8, true),
      term: view.getFloat64(at + 16, true),
      ends: Uint32Array.from({ length: count }, (_, i) => view.getUint32(at + headerBytes + 4 * i, true)),
      types: bytes.subarray(typesAt, typesAt + count),
      bytes: bytes.subarray(typesAt + count, end),
    });
    yield { batch, timeMs: view.getFloat64(at, true) };
    start = end;
  }
}

/** Decodes a log file. Throws CorruptFileError unless it holds exactly the entries that its name specifies. */
export function decodeLog({ name, firstIndex, index }: StoredLog, bytes: Uint8Array): LogContent {
  const batches = [...readBatches(name, bytes)];
  const hasAncestry = batches.at(-1)?.batch.types[0] === ancestryType;
  const ancestry = hasAncestry ? decodeAncestry(batches.pop()!.batch.bytes) : unknownAncestry;
  let next = firstIndex;
  for (const { batch } of batches) {
    if (batch.firstIndex !== next) break;
    next = batch.lastIndex + 1;
  }
  if (next !== index + 1 || batches.at(-1)?.batch.lastIndex !== index)
    throw new CorruptFileError(`${name} is corrupt: it does not hold entries ${firstIndex} to ${index}`);
  return { batches, ancestry };
}

/** Returns the entries with `first <= index <= last`. */
export function batchesBetween(batches: readonly TimedBatch[], first: number, last: number): TimedBatch[] {
  return batches
    .filter(({ batch }) => batch.lastIndex >= first && batch.firstIndex <= last)
    .map(({ batch, timeMs }) => ({
      batch: batch.slice(Math.max(first, batch.firstIndex), Math.min(last, batch.lastIndex)),
      timeMs,
    }));
}
