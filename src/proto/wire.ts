/**
 * Protobuf wire format primitives, used by the generated codecs in gen/.
 *
 * Decoding follows Go's parser (protobuf-go 1.36): the last value wins, sub-messages are merged, a known field with an
 * unexpected wire type counts as unknown, and packed and unpacked lists are equivalent. Unknown fields are dropped.
 *
 * Thread: any. The only state is in the reader.
 */
import { isUtf8 } from "node:buffer";

/** The bytes are not a valid protobuf message of the expected type. */
export class ProtoError extends Error {
  override readonly name = "ProtoError";
}

/** Error messages of protobuf-go. */
export const invalidWireFormat = "cannot parse invalid wire-format data";
export const invalidUtf8 = "string field contains invalid UTF-8";
export const recursionTooDeep = "exceeded maximum recursion depth";

/**
 * Maximum nesting depth of messages and, counted separately, of protobuf groups (wire types 3 and 4). The same as in
 * protobuf-go.
 */
export const depthMax = 10_000;
export const fieldNumberMax = 2 ** 29 - 1;
const safeMax = Number.MAX_SAFE_INTEGER;

export const WireType = { Varint: 0, Fixed64: 1, Bytes: 2, StartGroup: 3, EndGroup: 4, Fixed32: 5 } as const;

/**
 * The UTF-8 decoder. It is created on first use, because that takes a tenth of the time that a CLI command is allowed.
 */
let decoder: InstanceType<typeof TextDecoder> | undefined;
const encoder = new TextEncoder();

const scratch64 = new DataView(new ArrayBuffer(8));

/** Returns a view of a 64-bit integer, valid until the next call. Shifting would allocate four bigints. */
function joinHalves(hi: number, lo: number): DataView {
  scratch64.setUint32(0, hi);
  scratch64.setUint32(4, lo);
  return scratch64;
}

/** Returns the low 32 bits of a 64-bit integer, unsigned. */
export const lowOf = (value: bigint): number => Number(value & 0xffff_ffffn);

/** Returns the high 32 bits of a 64-bit integer, unsigned. */
export const highOf = (value: bigint): number => lowOf(value >> 32n);

function malformed(): never {
  throw new ProtoError(invalidWireFormat);
}

/**
 * A cursor over the bytes of a message. Sub-messages are read with the same cursor and a smaller `end`. 64-bit values
 * are read into `lo` and `hi`, so that fields decoded as `number` need no bigint.
 */
export class WireReader {
  #bytes: Uint8Array;
  at: number;
  /** The low and high 32 bits, signed, of the last value read by `varint`. */
  lo = 0;
  hi = 0;
  /** Start offset of the last length-delimited value that `span` skipped. */
  spanStart = 0;
  #depth: number;
  readonly #skipsTooDeep: boolean;

  /** `depth` limits the nesting of messages. A deeper message is an error or, with `skipsTooDeep`, is read as empty. */
  constructor(bytes: Uint8Array, start: number, depth = depthMax, skipsTooDeep = false) {
    this.#bytes = bytes;
    this.at = start;
    this.#depth = depth;
    this.#skipsTooDeep = skipsTooDeep;
  }

  /** Points a reused reader at new bytes. */
  reset(bytes: Uint8Array, start: number): void {
    this.#bytes = bytes;
    this.at = start;
  }

  /** Reads a tag (field number << 3 | wire type) as an unsigned 32-bit value. Rejects end-group tags. */
  tag(end: number): number {
    const first = this.#bytes[this.at]!;
    if (first < 0x80 && first >= 8) {
      this.at++;
      if ((first & 7) === WireType.EndGroup) malformed();
      return first;
    }
    this.varint(end);
    const tag = this.lo >>> 0;
    if (this.hi !== 0 || tag >>> 3 === 0 || tag >>> 3 > fieldNumberMax) malformed();
    if ((tag & 7) === WireType.EndGroup) malformed();
    return tag;
  }

  /** Reads an int32 or an enum, keeping the low 32 bits. */
  int32(end: number): number {
    this.varint(end);
    return this.lo | 0;
  }

  uint32(end: number): number {
    this.varint(end);
    return this.lo >>> 0;
  }

  bool(end: number): boolean {
    this.varint(end);
    return (this.lo | this.hi) !== 0;
  }

  /** int64 as a number, saturated to ±(2^53 − 1). */
  int64Number(end: number): number {
    this.varint(end);
    const value = (this.hi | 0) * 4_294_967_296 + (this.lo >>> 0);
    return value > safeMax ? safeMax : value < -safeMax ? -safeMax : value;
  }

  /** uint64 as a number, saturated to 2^53 − 1. */
  uint64Number(end: number): number {
    this.varint(end);
    const value = (this.hi >>> 0) * 4_294_967_296 + (this.lo >>> 0);
    return value > safeMax ? safeMax : value;
  }

  int64(end: number): bigint {
    this.varint(end);
    return joinHalves(this.hi, this.lo).getBigInt64(0);
  }

  uint64(end: number): bigint {
    this.varint(end);
    return joinHalves(this.hi, this.lo).getBigUint64(0);
  }

  /** Reads a length prefix and returns the end offset of the value. Throws if that exceeds `end`. */
  length(end: number): number {
    this.varint(end);
    const stop = this.at + (this.lo >>> 0);
    if (this.hi !== 0 || stop > end) malformed();
    return stop;
  }

  /** Skips a length-delimited value, sets `spanStart` to its start, and returns its end. */
  span(end: number): number {
    const stop = this.length(end);
    this.spanStart = this.at;
    this.at = stop;
    return stop;
  }

  /** Reads a bytes field as a view that shares the message's memory. */
  bytes(end: number): Uint8Array {
    const stop = this.length(end);
    const start = this.at;
    this.at = stop;
    return this.#bytes.subarray(start, stop);
  }

  /** Reads a string. As proto3 requires, invalid UTF-8 is rejected. */
  string(end: number): string {
    const bytes = this.bytes(end);
    if (bytes.length === 0) return "";
    if (!isUtf8(bytes)) throw new ProtoError(invalidUtf8);
    decoder ??= new TextDecoder("utf-8", { ignoreBOM: true });
    return decoder.decode(bytes);
  }

  /** Enters a sub-message and returns its end offset. Must be paired with `leave`, which restores the depth. */
  enter(end: number): number {
    const stop = this.length(end);
    if (--this.#depth <= 0) {
      if (!this.#skipsTooDeep) throw new ProtoError(recursionTooDeep);
      this.at = stop;
    }
    return stop;
  }

  /** Ends the nested message that was last entered. */
  leave(): void {
    this.#depth++;
  }

  /** Skips the value of an unknown field. */
  skip(tag: number, end: number): void {
    this.at = skipField(this.#bytes, this.at, end, tag);
    if (this.at < 0) malformed();
  }

  /** Reads a varint into `lo` and `hi`. */
  varint(end: number): void {
    const bytes = this.#bytes;
    let at = this.at;
    if (at < end && bytes[at]! < 0x80) {
      this.lo = bytes[at]!;
      this.hi = 0;
      this.at = at + 1;
      return;
    }
    let lo = 0;
    let hi = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      if (at >= end) malformed();
      const byte = bytes[at++]!;
      if (shift < 28) lo |= (byte & 0x7f) << shift;
      else if (shift === 28) {
        lo |= (byte & 0x7f) << 28;
        hi = (byte & 0x7f) >>> 4;
      } else hi |= (byte & 0x7f) << (shift - 32);
      if (byte < 0x80) {
        if (shift === 63 && byte > 1) malformed();
        this.lo = lo;
        this.hi = hi;
        this.at = at;
        return;
      }
    }
    malformed();
  }
}

/** Returns the end offset of the varint at `at`, or -1 if it is truncated or exceeds 64 bits. */
export function skipVarint(bytes: Uint8Array, at: number, end: number): number {
  for (let count = 0; count < 10; count++, at++) {
    if (at >= end) return -1;
    const byte = bytes[at]!;
    if (byte < 0x80) return count === 9 && byte > 1 ? -1 : at + 1;
  }
  return -1;
}

/** Returns the end offset of the length-delimited value at `at`, or -1 if it extends past `end`. */
export function skipBytes(bytes: Uint8Array, at: number, end: number): number {
  const start = skipVarint(bytes, at, end);
  if (start < 0) return -1;
  let length = 0;
  for (let i = start - 1; i >= at; i--) length = length * 128 + (bytes[i]! & 0x7f);
  return start + length > end ? -1 : start + length;
}

/** Returns the end offset of a field's value, or -1 if it is malformed. `at` is the offset just after `tag`. */
export function skipField(bytes: Uint8Array, at: number, end: number, tag: number): number {
  switch (tag & 7) {
    case WireType.Varint:
      return skipVarint(bytes, at, end);
    case WireType.Fixed64:
      return at + 8 > end ? -1 : at + 8;
    case WireType.Bytes:
      return skipBytes(bytes, at, end);
    case WireType.StartGroup:
      return skipGroup(bytes, at, end, tag >>> 3);
    case WireType.Fixed32:
      return at + 4 > end ? -1 : at + 4;
    default:
      return -1;
  }
}

/**
 * Skips a protobuf group (wire types 3 and 4). Nested groups are tracked on an explicit stack instead of by recursion,
 * because the client controls the depth.
 */
function skipGroup(bytes: Uint8Array, at: number, end: number, field: number): number {
  const open = [field];
  while (open.length > 0) {
    const tagEnd = skipVarint(bytes, at, end);
    if (tagEnd < 0) return -1;
    const type = bytes[at]! & 7;
    let number = 0;
    for (let i = tagEnd - 1; i > at; i--) number = number * 128 + (bytes[i]! & 0x7f);
    number = number * 16 + ((bytes[at]! & 0x7f) >>> 3);
    if (number < 1 || number > 0x7fff_ffff) return -1;
    at = tagEnd;
    if (type === WireType.EndGroup) {
      if (open.pop() !== number) return -1;
    } else if (type === WireType.StartGroup) {
      if (open.push(number) > depthMax + 1) return -1;
    } else {
      at = skipField(bytes, at, end, type);
      if (at < 0) return -1;
    }
  }
  return at;
}

// Encoding. The caller computes the size first and provides a large enough buffer. Each write function takes the offset
// `at` and returns the offset after what it wrote.

/** Returns the varint size of a safe integer. A negative value is encoded as its 64-bit two's complement. */
export function sizeVarint(value: number): number {
  if (value < 0) return 10;
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  if (value < 0x20_0000) return 3;
  if (value < 0x1000_0000) return 4;
  if (value < 0x8_0000_0000) return 5;
  if (value < 0x400_0000_0000) return 6;
  if (value < 0x2_0000_0000_0000) return 7;
  return 8;
}

export function sizeVarint64(value: bigint): number {
  let rest = BigInt.asUintN(64, value);
  if (rest <= 0x1f_ffff_ffff_ffffn) return sizeVarint(Number(rest));
  let size = 7;
  for (rest >>= 49n; rest > 0n; rest >>= 7n) size++;
  return size;
}

export function writeVarint(value: number, bytes: Uint8Array, at: number): number {
  if (value < 0) return writeVarint64(BigInt(value), bytes, at);
  while (value > 0x7fff_ffff) {
    bytes[at++] = (value % 128) | 0x80;
    value = Math.floor(value / 128);
  }
  while (value > 0x7f) {
    bytes[at++] = (value & 0x7f) | 0x80;
    value >>>= 7;
  }
  bytes[at++] = value;
  return at;
}

export function writeVarint64(value: bigint, bytes: Uint8Array, at: number): number {
  return writeVarintHalves(lowOf(value), highOf(value), bytes, at);
}

/** Writes a 64-bit integer that is given as two 32-bit halves, so that the caller needs no bigint. */
export function writeVarintHalves(low: number, high: number, bytes: Uint8Array, at: number): number {
  let lo = low >>> 0;
  let hi = high >>> 0;
  while (hi !== 0 || lo > 0x7f) {
    bytes[at++] = (lo & 0x7f) | 0x80;
    lo = ((lo >>> 7) | (hi << 25)) >>> 0;
    hi >>>= 7;
  }
  bytes[at++] = lo;
  return at;
}

/** A length-delimited value's size, its length prefix included. */
export function sizeDelimited(length: number): number {
  return sizeVarint(length) + length;
}

export function writeBytes(value: Uint8Array, bytes: Uint8Array, at: number): number {
  at = writeVarint(value.length, bytes, at);
  bytes.set(value, at);
  return at + value.length;
}

export function sizeString(value: string): number {
  return sizeDelimited(Buffer.byteLength(value));
}

export function writeString(value: string, bytes: Uint8Array, at: number): number {
  const length = Buffer.byteLength(value);
  at = writeVarint(length, bytes, at);
  if (length > 0) encoder.encodeInto(value, bytes.subarray(at, at + length));
  return at + length;
}

/** The value of an absent bytes field. It is shared and must not be modified. */
export const emptyBytes = new Uint8Array(0);
