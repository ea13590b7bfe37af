/**
 * Encodes and decodes the two long-lived streams between peers.
 *
 *   message      8 bytes length, Message; …
 *   msgapp v2    0                                                            a link heartbeat
 *                1, 8 bytes count, (8 bytes length, Entry)…, 8 bytes commit   entries that continue the last append
 *                2, 8 bytes length, Message                                   a complete MsgApp
 *
 * Both ends of a msgapp stream remember the last term and index, so that consecutive appends need to carry only their
 * entries. Numbers are big-endian. The decoder throws StreamError for malformed input.
 */
import { GrowableBuffer } from "../platform/base/index.js";
import { ProtoError } from "../proto/index.js";
import { none } from "../raft/index.js";
import { ChunkBuffer } from "./chunk-buffer.js";
import { writeEntry } from "./entry-codec.js";
import { messageBytesMax, MessageDecoder, MessageEncoder } from "./message-codec.js";
import { blankMessage, MessageType, type WireMessage } from "./wire-message.js";

export const StreamKind = { MsgApp: "msgapp", Message: "message" } as const;
export type StreamKind = (typeof StreamKind)[keyof typeof StreamKind];

/** The names of the streams in etcd's log output. */
export const streamNames: Readonly<Record<StreamKind, string>> = {
  msgapp: "stream MsgApp v2",
  message: "stream Message",
};

export class StreamError extends Error {
  override readonly name = "StreamError";
}

/** Maximum frame size. As in etcd, a larger message closes the stream. */
const frameBytesMax = 512 << 20;
const numberBytes = 8;
/** Returned in place of an end offset when the rest of a frame has not arrived yet. */
const incomplete = -1;
const Frame = { LinkHeartbeat: 0, AppEntries: 1, MsgApp: 2 } as const;
/** The link heartbeat of each stream. On a message stream it is a MsgHeartbeat without sender or recipient. */
const linkHeartbeats: Readonly<Record<StreamKind, Uint8Array>> = {
  msgapp: Uint8Array.of(Frame.LinkHeartbeat),
  message: Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 2, 8, 8),
};

const lastIndexOf = ({ index, entries }: WireMessage): number =>
  entries.length === 0 ? index : entries[entries.length - 1]!.lastIndex;

/** Writes a big-endian uint64, and returns the end offset. */
function writeNumber(value: number, into: Uint8Array, at: number): number {
  // Shifts are several times faster than the remainder of a floating-point division.
  const high = Math.floor(value / 2 ** 32);
  for (let i = 0, shift = 24; i < 4; i++, shift -= 8) {
    into[at + i] = high >>> shift;
    into[at + 4 + i] = value >>> shift;
  }
  return at + numberBytes;
}

/** Reads a big-endian uint64. */
function numberAt(bytes: Uint8Array, at: number): number {
  let value = 0;
  for (let i = at; i < at + numberBytes; i++) value = value * 256 + bytes[i]!;
  return value;
}

/** Reads a length or a count. Throws StreamError if it exceeds the limit. */
function lengthAt(bytes: Uint8Array, at: number): number {
  const value = numberAt(bytes, at);
  if (value > frameBytesMax) throw new StreamError("error limit exceeded");
  return value;
}

/** Encodes the messages of one stream into `output`. */
export class StreamEncoder {
  readonly output = new ChunkBuffer();
  readonly #kind: StreamKind;
  readonly #messages = new MessageEncoder();
  /** Term and index of the last append that was sent. */
  #term = 0;
  #index = 0;

  constructor(kind: StreamKind) {
    this.#kind = kind;
  }

  heartbeat(): void {
    const { output } = this;
    const frame = linkHeartbeats[this.#kind];
    output.reserve(frame.length).set(frame, output.end);
    output.end += frame.length;
  }

  /** Encodes a message. A relayed one is always complete, because its sender or recipient is not the stream's. */
  add(m: WireMessage, isRelayed = false): void {
    const { output } = this;
    const into = output.reserve(1 + 2 * numberBytes + messageBytesMax(m));
    if (this.#kind === StreamKind.Message) {
      output.end = this.#writeMessage(m, into, output.end);
      return;
    }
    const continues = !isRelayed && m.index === this.#index && m.logTerm === this.#term && m.logTerm === m.term;
    this.#term = m.term;
    this.#index = lastIndexOf(m);
    into[output.end] = continues ? Frame.AppEntries : Frame.MsgApp;
    output.end = continues ? this.#writeEntries(m, into, output.end + 1) : this.#writeMessage(m, into, output.end + 1);
  }

  #writeMessage(m: WireMessage, into: Uint8Array, at: number): number {
    const end = this.#messages.write(m, into, at + numberBytes);
    writeNumber(end - at - numberBytes, into, at);
    return end;
  }

  #writeEntries({ entries, index, commit }: WireMessage, into: Uint8Array, at: number): number {
    at = writeNumber(this.#index - index, into, at);
    for (let b = 0; b < entries.length; b++) {
      const batch = entries[b]!;
      for (let i = 0; i < batch.ends.length; i++) {
        const end = writeEntry(batch, i, into, at + numberBytes);
        writeNumber(end - at - numberBytes, into, at);
        at = end;
      }
    }
    return writeNumber(commit, into, at);
  }
}

/** The sender and recipient of a stream. They are needed to rebuild a MsgApp from a frame that carries only entries. */
interface StreamEnds {
  readonly from: bigint;
  readonly to: bigint;
}

/** Decodes messages from a stream that arrives in arbitrary chunks. After an exception it must not be used again. */
export class StreamDecoder {
  readonly #kind: StreamKind;
  readonly #ends: StreamEnds;
  readonly #onMessage: (m: WireMessage) => void;
  readonly #messages = new MessageDecoder();
  #term = 0;
  #index = 0;
  /** The start of a frame whose rest has not arrived yet. */
  readonly #partial = new GrowableBuffer(0);
  #partialLength = 0;
  /**
   * Progress of scanning a partly received frame of entries: the number of entries scanned, and their end offset
   * relative to the frame's start.
   */
  #scannedEntries = 0;
  #scannedBytes = 0;

  constructor(kind: StreamKind, ends: StreamEnds, onMessage: (m: WireMessage) => void) {
    this.#kind = kind;
    this.#ends = ends;
    this.#onMessage = onMessage;
  }

  /** Decodes `bytes[start, end)`, and passes on each message that is now complete. */
  read(bytes: Uint8Array, start: number, end: number): void {
    if (this.#partialLength === 0) {
      const rest = this.#readFrames(bytes, start, end);
      if (rest < end) this.#keep(bytes.subarray(rest, end));
      return;
    }
    this.#keep(bytes.subarray(start, end));
    const rest = this.#readFrames(this.#partial.bytes, 0, this.#partialLength);
    if (rest > 0) this.#partial.bytes.copyWithin(0, rest, this.#partialLength);
    this.#partialLength -= rest;
    if (this.#partialLength === 0) this.#partial.trim();
  }

  #keep(bytes: Uint8Array): void {
    const length = this.#partialLength + bytes.length;
    this.#partial.reserve(length, this.#partialLength).set(bytes, this.#partialLength);
    this.#partialLength = length;
  }

  /** Decodes the complete frames in `bytes[at, end)`, and returns the offset after them. */
  #readFrames(bytes: Uint8Array, at: number, end: number): number {
    try {
      while (at < end) {
        const next = this.#readFrame(bytes, at, end);
        if (next === incomplete) break;
        at = next;
      }
      return at;
    } catch (error) {
      throw error instanceof ProtoError ? new StreamError(error.message) : error;
    }
  }

  /** Decodes the frame at `at` and returns its end offset, or returns `incomplete`. */
  #readFrame(bytes: Uint8Array, at: number, end: number): number {
    if (this.#kind === StreamKind.Message) return this.#readMessage(bytes, at, end);
    switch (bytes[at]) {
      case Frame.AppEntries:
        return this.#readEntries(bytes, at + 1, end);
      case Frame.MsgApp:
        return this.#readMessage(bytes, at + 1, end);
      case Frame.LinkHeartbeat:
        return at + 1;
      default:
        throw new StreamError(`failed to parse type ${bytes[at]} in msgappv2 stream`);
    }
  }

  #readMessage(bytes: Uint8Array, at: number, end: number): number {
    const next = endOfDelimited(bytes, at, end);
    if (next === incomplete) return incomplete;
    const m = this.#messages.read(bytes, at + numberBytes, next);
    if (this.#kind === StreamKind.MsgApp) {
      this.#term = m.term;
      this.#index = lastIndexOf(m);
    }
    const isLinkHeartbeat = m.type === MessageType.Heartbeat && m.from === none && m.to === none;
    if (!isLinkHeartbeat) this.#onMessage(m);
    return next;
  }

  #readEntries(bytes: Uint8Array, start: number, end: number): number {
    const commitAt = this.#scanEntries(bytes, start, end);
    if (commitAt === incomplete || commitAt + numberBytes > end) return incomplete;
    const collector = this.#messages.entries;
    for (let at = start + numberBytes; at < commitAt;) {
      const next = at + numberBytes + numberAt(bytes, at);
      collector.read(bytes, at + numberBytes, next);
      at = next;
    }
    const m = blankMessage(MessageType.App, this.#ends.from, this.#ends.to, this.#term);
    m.logTerm = this.#term;
    m.index = this.#index;
    m.entries = collector.takeBatches(bytes) ?? m.entries;
    m.commit = numberAt(bytes, commitAt);
    this.#index += this.#scannedEntries;
    this.#scannedEntries = 0;
    this.#scannedBytes = 0;
    this.#onMessage(m);
    return commitAt + numberBytes;
  }

  /** Returns the end offset of the entries whose count is at `start`, or `incomplete`. */
  #scanEntries(bytes: Uint8Array, start: number, end: number): number {
    const first = start + numberBytes;
    if (first > end) return incomplete;
    for (const count = lengthAt(bytes, start); this.#scannedEntries < count; this.#scannedEntries++) {
      const next = endOfDelimited(bytes, first + this.#scannedBytes, end);
      if (next === incomplete) return incomplete;
      this.#scannedBytes = next - first;
      if (this.#scannedBytes > frameBytesMax) throw new StreamError("error limit exceeded");
    }
    return first + this.#scannedBytes;
  }
}

/** Returns the end offset of the length-prefixed bytes at `at`, or `incomplete` if they extend beyond `end`. */
function endOfDelimited(bytes: Uint8Array, at: number, end: number): number {
  if (at + numberBytes > end) return incomplete;
  const next = at + numberBytes + lengthAt(bytes, at);
  return next > end ? incomplete : next;
}
