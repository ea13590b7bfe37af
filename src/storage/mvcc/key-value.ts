/**
 * Encodes and decodes mvccpb.KeyValue on the hot path. It is written directly into a record and read in place.
 *
 * The fields are 1 key, 2 create_revision, 3 mod_revision, 4 version, 5 value and 6 lease. They are written in
 * ascending order, and zero values are omitted. A tombstone holds only field 1.
 */
import { sizeVarint, writeVarint, writeVarintHalves } from "../../proto/index.js";
import type { RecordView } from "../backend/index.js";

/** Upper bound on the encoded size of everything except the key and value bytes. */
export const keyValueOverheadMax = 64;
/**
 * Up to this length, a byte loop is faster than `subarray` and `set` (24 bytes: 60–80 ns either way; 256 bytes: 100 ns
 * against 590 ns for the loop).
 */
const loopBytesMax = 24;

/** Maximum number of bytes by which a lease makes a record larger than `keyValueBytes`. */
export const leaseBytesMax = 12;

/** Returns the size of a put record without a lease, including the tag and length that frame it in a response. */
export function keyValueBytes(
  keyBytes: number,
  valueBytes: number,
  create: number,
  mod: number,
  version: number,
): number {
  const revisions = 3 + sizeVarint(create) + sizeVarint(mod) + sizeVarint(version);
  return fieldBytes(fieldBytes(keyBytes) + revisions + fieldBytes(valueBytes));
}

const fieldBytes = (length: number): number => (length === 0 ? 0 : 1 + sizeVarint(length) + length);

/** Copies `source[start, end)` to `target` at `at`; returns the end. */
function copyBytes(target: Uint8Array, at: number, source: Uint8Array, start: number, end: number): number {
  const length = end - start;
  if (length > loopBytesMax) target.set(source.subarray(start, end), at);
  else for (let i = 0; i < length; i++) target[at + i] = source[start + i]!;
  return at + length;
}

/** Writes the key field, which is a tombstone's entire value, and returns the end offset. */
export function writeKeyOnly(target: Uint8Array, at: number, bytes: Uint8Array, start: number, end: number): number {
  if (end === start) return at;
  target[at++] = 0x0a;
  return copyBytes(target, writeVarint(end - start, target, at), bytes, start, end);
}

/** Writes the revision and version fields, which follow the key, and returns the end offset. */
export function writeRevisions(
  target: Uint8Array,
  at: number,
  createRevision: number,
  modRevision: number,
  version: number,
): number {
  target[at++] = 0x10;
  at = writeVarint(createRevision, target, at);
  target[at++] = 0x18;
  at = writeVarint(modRevision, target, at);
  target[at++] = 0x20;
  return writeVarint(version, target, at);
}

/** Writes the value and lease fields, which follow the version, and returns the end offset. */
export function writeValueAndLease(
  target: Uint8Array,
  at: number,
  bytes: Uint8Array,
  start: number,
  end: number,
  leaseLow: number,
  leaseHigh: number,
): number {
  if (end > start) {
    target[at++] = 0x2a;
    at = copyBytes(target, writeVarint(end - start, target, at), bytes, start, end);
  }
  if (leaseLow === 0 && leaseHigh === 0) return at;
  target[at++] = 0x30;
  return writeVarintHalves(leaseLow, leaseHigh, target, at);
}

/** Decodes a record in place, so that one instance can be reused. Throws if the record is malformed. */
export class KeyValueReader {
  bytes: Uint8Array = new Uint8Array(0);
  keyStart = 0;
  keyEnd = 0;
  createRevision = 0;
  modRevision = 0;
  version = 0;
  valueStart = 0;
  valueEnd = 0;
  /** The int64 lease ID, as two unsigned halves. */
  leaseLow = 0;
  leaseHigh = 0;

  /** Decodes `bytes[start, end)`. */
  read(bytes: Uint8Array, start: number, end: number): void {
    this.bytes = bytes;
    this.keyStart = this.keyEnd = this.valueStart = this.valueEnd = start;
    this.createRevision = this.modRevision = this.version = this.leaseLow = this.leaseHigh = 0;
    let at = start;
    while (at < end) at = this.#field(at);
    if (at !== end) throw new Error("mvcc: a stored record is truncated");
  }

  /** Decodes only the key, from a record that may be corrupt. Returns false if it does not start with one. */
  readKey(bytes: Uint8Array): boolean {
    const hasLength = bytes.subarray(1, 5).some((byte) => byte < 0x80);
    this.bytes = bytes;
    return bytes[0] === 0x0a && hasLength && this.#field(0) <= bytes.length;
  }

  readView(view: RecordView): void {
    this.read(view.bytes, view.start, view.end);
  }

  /** Reads the field at `at` and returns where the next one begins. */
  #field(at: number): number {
    const tag = this.bytes[at]!;
    this.#varint(at + 1);
    const next = this.#next;
    switch (tag) {
      case 0x0a:
        this.keyStart = next;
        return (this.keyEnd = next + this.#low);
      case 0x2a:
        this.valueStart = next;
        return (this.valueEnd = next + this.#low);
      case 0x10:
        this.createRevision = this.#high * 0x1_0000_0000 + this.#low;
        return next;
      case 0x18:
        this.modRevision = this.#high * 0x1_0000_0000 + this.#low;
        return next;
      case 0x20:
        this.version = this.#high * 0x1_0000_0000 + this.#low;
        return next;
      case 0x30:
        this.leaseLow = this.#low;
        this.leaseHigh = this.#high;
        return next;
      default:
        throw new Error(`mvcc: a stored record has the unknown field tag ${tag}`);
    }
  }

  #low = 0;
  #high = 0;
  #next = 0;

  /**
   * Decodes a varint into `#low` and `#high`, and sets `#next` to the offset after it. With `WireReader`, reading a
   * record takes twice as long.
   */
  #varint(at: number): void {
    let low = 0;
    let high = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.bytes[at++];
      if (byte === undefined) break;
      const bits = byte & 0x7f;
      if (shift < 28) low |= bits << shift;
      else if (shift === 28) {
        low |= bits << 28;
        high |= bits >>> 4;
      } else high |= bits << (shift - 32);
      if (byte < 0x80) {
        this.#low = low >>> 0;
        this.#high = high >>> 0;
        this.#next = at;
        return;
      }
    }
    throw new Error("mvcc: a stored record has a bad varint");
  }
}
