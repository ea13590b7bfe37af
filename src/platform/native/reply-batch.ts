/**
 * The binary format of reply batches, which the main and apply threads send to the edge or the JSON gateway.
 * `native/core/src/edge/batch.rs` is the Rust counterpart.
 *
 * A batch is a sequence of little-endian records, each aligned to 8 bytes:
 *
 *   u32 0  length         of the whole record, including header and padding; a multiple of 8
 *   u32 1  callId
 *   u8     kind           ReplyKind
 *   u8     code           End: the gRPC status. Message, LastPart: 1 requests a Writable record.
 *                         Part: a PartCode. Otherwise 0.
 *   u16    statusLength   bytes of the status message (UTF-8, not yet percent-encoded)
 *   u32 3  messageLength
 *   message bytes (protobuf, without the gRPC frame), then status message bytes
 *
 * A large message can be split into parts. It is sent once its last part has arrived, so other messages of the call can
 * overtake it until then. The edge drops replies to calls that have ended.
 */
import { assert, fail } from "../base/index.js";

export const ReplyKind = {
  /** One message of a stream; more may follow. */
  Message: 1,
  /** Ends the call with a status and no further message. */
  End: 2,
  /** One message followed by the status OK: the response to a unary call. */
  MessageAndEnd: 3,
  /** A non-final part of a stream's message. A call can have only one incomplete message at a time. */
  Part: 4,
  /** The final part of such a message. */
  LastPart: 5,
  /** Starts a graceful shutdown of the call's connection. The call continues. Not for the JSON gateway. */
  GoAway: 6,
  /** Belongs to a connection between the edge and the HTTP thread, and not to a call. See `EdgeChannels`. */
  Channel: 7,
  /**
   * A Message whose end is stored in an earlier record of the batch. In place of a status message it has two u32: how
   * far before this record those bytes start, and their number. Neither record may belong to the JSON gateway.
   */
  SharedTail: 8,
} as const;
export type ReplyKind = (typeof ReplyKind)[keyof typeof ReplyKind];

/** The meaning of a Part. The edge reads the fields of responses for log output, the audit log and load accounting. */
export const PartCode = {
  /** Whole fields of the message. */
  Fields: 0,
  /** Discards the preceding parts. */
  Discard: 1,
  /** Bytes of the message that may start or end within a field, so the edge does not read them. */
  Opaque: 2,
  /** Fields that the edge reads in place of the opaque parts, but does not send. Field 4 is the number of keys. */
  Summary: 3,
} as const;
export type PartCode = (typeof PartCode)[keyof typeof PartCode];

const headerBytes = 16;
const tailReferenceBytes = 8;
const bufferBytesMin = 1 << 14;
/** After a larger batch, the buffer shrinks back to this size. */
const bufferBytesKept = 2 << 20;
/** Maximum growth of the buffer in one step. Until it reaches this size, the buffer doubles. */
const growthBytesMax = 256 << 20;
const encoder = new TextEncoder();

/**
 * Builds reply batches in a reusable buffer. To write a message in place, call `begin`, write into `bytes` at the
 * returned offset, and call `finish`.
 */
export class ReplyBatchWriter {
  bytes = new Uint8Array(bufferBytesMin);
  #view = new DataView(this.bytes.buffer);
  #length = 0;
  #serial = 0;
  #start = -1;
  #kind: ReplyKind = ReplyKind.Message;

  /** Current size of the batch in bytes. */
  get length(): number {
    return this.#length;
  }

  /** Number of the current batch, which changes with each `clear`. */
  get serial(): number {
    return this.#serial;
  }

  /** Empties the batch, and shrinks the buffer if it has grown large. */
  clear(): void {
    if (this.#start !== -1) fail("reply batch: clear within a record", { start: this.#start });
    this.#length = 0;
    this.#serial++;
    if (this.bytes.length > bufferBytesKept) this.#resize(bufferBytesKept);
  }

  /**
   * Starts a record and returns the offset of its message. The caller may write up to `messageBytesMax` bytes there.
   */
  begin(callId: number, kind: ReplyKind, messageBytesMax: number): number {
    if (this.#start !== -1) fail("reply batch: record begun within a record", { start: this.#start, callId });
    this.reserve(headerBytes + messageBytesMax + 8);
    this.#start = this.#length;
    this.#kind = kind;
    this.#view.setUint32(this.#start + 4, callId, true);
    return this.#start + headerBytes;
  }

  /** Ensures capacity for `count` bytes after `length`. Offsets stay valid, but `bytes` may be replaced. */
  reserve(count: number): void {
    const needed = this.#length + count;
    if (needed > this.bytes.length) this.#grow(needed);
  }

  /** Ensures that the open record can be written up to offset `end`. `bytes` may be replaced. */
  ensure(end: number): void {
    if (end + 8 > this.bytes.length) this.#grow(end + 8);
  }

  /**
   * Finishes the open record, whose message ends at `messageEnd`. `requestWritable` is allowed on a record that
   * completes a stream's message. It makes the edge deliver a Writable record once the stream's send buffer has nearly
   * drained.
   */
  finish(messageEnd: number, requestWritable = false): void {
    assert(this.#start !== -1, "reply batch: finish without a record");
    const messageLength = messageEnd - this.#start - headerBytes;
    this.#view.setUint32(this.#start + 8, this.#kind | (requestWritable ? 0x100 : 0), true);
    this.#view.setUint32(this.#start + 12, messageLength, true);
    this.#close(messageEnd);
  }

  /** Finishes the open record, which must be a Part. */
  finishPart(messageEnd: number, code: PartCode): void {
    const start = this.#start;
    this.finish(messageEnd);
    this.bytes[start + 9] = code;
  }

  /** Like `finish`, for a SharedTail record whose message continues with `bytes[tailStart, tailStart + tailLength)`. */
  finishWithTail(headEnd: number, tailStart: number, tailLength: number, requestWritable: boolean): void {
    const start = this.#start;
    if (tailStart + tailLength > start)
      fail("reply batch: tail is not in an earlier record", { tailStart, tailLength, start });
    this.ensure(headEnd + tailReferenceBytes);
    this.#view.setUint32(headEnd, start - tailStart, true);
    this.#view.setUint32(headEnd + 4, tailLength, true);
    this.finish(headEnd + tailReferenceBytes, requestWritable);
    this.#view.setUint16(start + 10, tailReferenceBytes, true);
    this.#view.setUint32(start + 12, headEnd - start - headerBytes, true);
  }

  /** Discards the open record. */
  abandon(): void {
    assert(this.#start !== -1, "reply batch: abandon without a record");
    this.#start = -1;
  }

  /** Appends the complete records in `source[0, length)`. */
  append(source: Uint8Array, length: number): void {
    if (this.#start !== -1) fail("reply batch: append within a record", { start: this.#start });
    this.reserve(length);
    this.bytes.set(source.subarray(0, length), this.#length);
    this.#length += length;
  }

  /** Appends a record with an already encoded message. See `finish` for `requestWritable`. */
  message(callId: number, kind: ReplyKind, message: Uint8Array, requestWritable = false): void {
    const at = this.begin(callId, kind, message.length);
    this.bytes.set(message, at);
    this.finish(at + message.length, requestWritable);
  }

  /** Appends a part of a message. */
  part(callId: number, bytes: Uint8Array, code: PartCode): void {
    const at = this.begin(callId, ReplyKind.Part, bytes.length);
    this.bytes.set(bytes, at);
    this.finishPart(at + bytes.length, code);
  }

  /** Makes the edge discard the parts of the call's incomplete message. */
  dropParts(callId: number): void {
    this.part(callId, new Uint8Array(0), PartCode.Discard);
  }

  /** Appends a record that ends the call with a gRPC status code and message. */
  status(callId: number, code: number, text: string): void {
    const at = this.begin(callId, ReplyKind.End, text.length * 3);
    const { written } = encoder.encodeInto(text, this.bytes.subarray(at, at + text.length * 3));
    this.#view.setUint32(this.#start + 8, ReplyKind.End | (code << 8) | (written << 16), true);
    this.#view.setUint32(this.#start + 12, 0, true);
    this.#close(at + written);
  }

  #close(end: number): void {
    const length = Math.ceil((end - this.#start) / 8) * 8;
    this.#view.setUint32(this.#start, length, true);
    this.#length = this.#start + length;
    this.#start = -1;
  }

  #grow(needed: number): void {
    const { length } = this.bytes;
    this.#resize(Math.max(needed, length + Math.min(length, growthBytesMax)));
  }

  #resize(size: number): void {
    const bytes = new Uint8Array(size);
    bytes.set(this.bytes.subarray(0, Math.min(this.bytes.length, size)));
    this.bytes = bytes;
    this.#view = new DataView(bytes.buffer);
  }
}
