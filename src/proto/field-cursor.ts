/**
 * Iterates over the fields of a message in place, without allocating. It accepts and rejects the same wire format as
 * Go's parser (see wire.ts), but does not interpret field contents; that is up to the caller.
 *
 * Callers compare `tag` (field number << 3 | wire type). A known field with an unexpected wire type is therefore
 * skipped, just as Go's parser treats it as an unknown field.
 */
import { fieldNumberMax, invalidWireFormat, ProtoError, skipField, WireType } from "./wire.js";

const safeMax = Number.MAX_SAFE_INTEGER;

function malformed(): never {
  throw new ProtoError(invalidWireFormat);
}

export class FieldCursor {
  bytes: Uint8Array = new Uint8Array(0);
  /** The current field's tag. */
  tag = 0;
  /** A length-delimited field's bytes are `bytes[start, end)`. */
  start = 0;
  end = 0;
  /** The low and high 32 bits of a varint field's value, each as a signed integer. */
  low = 0;
  high = 0;
  #at = 0;
  #stop = 0;

  /** Starts reading the message `bytes[start, end)`. */
  reset(bytes: Uint8Array, start: number, end: number): void {
    this.bytes = bytes;
    this.#at = start;
    this.#stop = end;
  }

  /** Offset of the next field. */
  get position(): number {
    return this.#at;
  }

  /** Advances to the next field. Returns false at the end of the message. Throws ProtoError. */
  next(): boolean {
    if (this.#at >= this.#stop) return false;
    const first = this.bytes[this.#at]!;
    if (first < 0x80 && first >= 8) {
      this.tag = first;
      this.#at++;
    } else this.#longTag();
    switch (this.tag & 7) {
      case WireType.Varint:
        this.#varint();
        return true;
      case WireType.Bytes:
        this.#length();
        return true;
      default:
        this.#at = skipField(this.bytes, this.#at, this.#stop, this.tag);
        if (this.#at < 0) malformed();
        return true;
    }
  }

  /** The varint as int64, saturated to ±(2^53 − 1). */
  get int64(): number {
    const value = this.high * 0x1_0000_0000 + (this.low >>> 0);
    return value > safeMax ? safeMax : value < -safeMax ? -safeMax : value;
  }

  /** The varint as int64, exactly. */
  get int64Exact(): bigint {
    return (BigInt(this.high) << 32n) | BigInt(this.low >>> 0);
  }

  get bool(): boolean {
    return (this.low | this.high) !== 0;
  }

  /** Reads a multi-byte tag, and rejects an invalid one. */
  #longTag(): void {
    this.#varint();
    const tag = this.low >>> 0;
    if (this.high !== 0 || tag >>> 3 === 0 || tag >>> 3 > fieldNumberMax) malformed();
    this.tag = tag;
  }

  #length(): void {
    const first = this.bytes[this.#at]!;
    let length = first;
    if (first < 0x80) this.#at++;
    else {
      this.#varint();
      length = this.high === 0 ? this.low >>> 0 : Infinity;
    }
    this.start = this.#at;
    this.end = this.start + length;
    if (this.end > this.#stop) malformed();
    this.#at = this.end;
  }

  /** Like `WireReader.varint`. Delegating to a reader makes every field of every request a quarter slower to read. */
  #varint(): void {
    const bytes = this.bytes;
    let at = this.#at;
    let byte = at < this.#stop ? bytes[at++]! : 0x80;
    if (byte < 0x80) {
      this.low = byte;
      this.high = 0;
      this.#at = at;
      return;
    }
    let low = byte & 0x7f;
    let high = 0;
    for (let shift = 7; shift < 70; shift += 7) {
      if (at >= this.#stop) break;
      byte = bytes[at++]!;
      if (shift < 28) low |= (byte & 0x7f) << shift;
      else if (shift === 28) {
        low |= (byte & 0x7f) << 28;
        high = (byte & 0x7f) >>> 4;
      } else high |= (byte & 0x7f) << (shift - 32);
      if (byte < 0x80) {
        // The tenth byte may contain only one bit.
        if (shift === 63 && byte > 1) break;
        this.low = low | 0;
        this.high = high | 0;
        this.#at = at;
        return;
      }
    }
    malformed();
  }
}
