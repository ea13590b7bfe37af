/**
 * What travels on the two long-lived streams between members.
 *
 *   message      8 bytes length, Message; …
 *   msgapp v2    0                                                           a sign of life
 *                1, 8 bytes count, (8 bytes length, Entry)…, 8 bytes commit   entries that follow on what was sent last
 *                2, 8 bytes length, Message                                  a whole MsgApp
 *
 * Both ends of a msgapp stream keep the term and index sent last, so that a run of appends carries entries alone.
 * Numbers are in network order. Throws StreamError for what is no such stream.
 */
import { ProtoError } from "../proto/index.js";
import { message, MessageType, type Message } from "../raft/index.js";
import { ChunkBuffer } from "./chunk-buffer.js";
import { EntryCollector, type EncodedEntries } from "./entry-codec.js";
import { decodeMessage, encodeMessage } from "./message-codec.js";

export const StreamKind = { MsgApp: "msgapp", Message: "message" } as const;
export type StreamKind = (typeof StreamKind)[keyof typeof StreamKind];

/** As etcd names them in its log. */
export const streamNames: Readonly<Record<StreamKind, string>> = {
  msgapp: "stream MsgApp v2",
  message: "stream Message",
};

export class StreamError extends Error {
  override readonly name = "StreamError";
}

/** A message that is longer ends the stream, as in etcd. */
const messageBytesMax = 512 << 20;
const numberBytes = 8;
/** More held memory than this is given up when a long frame has ended. */
const reusedBytesMax = 1 << 20;
const Frame = { LinkHeartbeat: 0, AppEntries: 1, MsgApp: 2 } as const;
/** A message of type MsgHeartbeat from nobody to nobody. */
const linkHeartbeat = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 2, 8, 8);

/** Puts messages into the form of one stream. What has gathered is taken once a turn. */
export class StreamEncoder {
  readonly #kind: StreamKind;
  readonly #encoded: EncodedEntries;
  readonly #output = new ChunkBuffer();
  /** Term and index of what was sent last. */
  #term = 0;
  #index = 0;

  constructor(kind: StreamKind, encoded: EncodedEntries) {
    this.#kind = kind;
    this.#encoded = encoded;
  }

  /** Bytes that wait to be taken. */
  get length(): number {
    return this.#output.length;
  }

  heartbeat(): void {
    if (this.#kind === StreamKind.MsgApp) this.#output.byte(Frame.LinkHeartbeat);
    else this.#output.bytes(linkHeartbeat);
  }

  add(m: Message): void {
    if (this.#kind === StreamKind.Message) return this.#writeMessage(m);
    if (m.index === this.#index && m.logTerm === this.#term && m.logTerm === m.term) return this.#writeEntries(m);
    this.#output.byte(Frame.MsgApp);
    this.#writeMessage(m);
    this.#term = m.term;
    this.#index = m.entries.at(-1)?.lastIndex ?? m.index;
  }

  /** All that waits, as one chunk of an HTTP/1.1 body, until it is given back. */
  takeChunk(): Uint8Array {
    return this.#output.takeChunk();
  }

  recycle(chunk: Uint8Array): void {
    this.#output.recycle(chunk);
  }

  #writeMessage(m: Message): void {
    const bytes = encodeMessage(m, this.#encoded);
    this.#output.number(bytes.length);
    this.#output.bytes(bytes);
  }

  #writeEntries(m: Message): void {
    const lastIndex = m.entries.at(-1)?.lastIndex ?? m.index;
    this.#output.byte(Frame.AppEntries);
    this.#output.number(lastIndex - m.index);
    for (const batch of m.entries) this.#output.bytes(this.#encoded.of(batch));
    this.#output.number(m.commit);
    this.#index = lastIndex;
  }
}

/** Who is at the two ends; a msgapp stream does not say it again. */
interface StreamEnds {
  readonly from: bigint;
  readonly to: bigint;
}

/** The beginning of a frame whose end has not come yet. */
class PartialFrame {
  #bytes: Buffer = Buffer.alloc(0);
  #length = 0;
  /** Bytes without which there is no sense in looking again. */
  #needed = 0;

  /** What is held and `piece`, in one; null while it is known not to be enough. */
  append(chunk: Uint8Array): Buffer | null {
    if (this.#length === 0) return Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    this.#reserve(chunk.length);
    this.#bytes.set(chunk, this.#length);
    this.#length += chunk.length;
    return this.#length < this.#needed ? null : this.#bytes.subarray(0, this.#length);
  }

  /** Keeps `rest`, of which at least `needed` bytes make the next frame. */
  keep(rest: Uint8Array, needed: number): void {
    this.#needed = needed;
    if (rest.length === 0) {
      this.#length = 0;
      if (this.#bytes.length > reusedBytesMax) this.#bytes = Buffer.alloc(0);
      return;
    }
    if (rest.buffer === this.#bytes.buffer) {
      if (rest.byteOffset > 0) this.#bytes.copyWithin(0, rest.byteOffset, rest.byteOffset + rest.length);
    } else {
      this.#length = 0;
      this.#reserve(rest.length);
      this.#bytes.set(rest);
    }
    this.#length = rest.length;
  }

  #reserve(bytes: number): void {
    const size = this.#length + bytes;
    if (size <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(size, 2 * this.#bytes.length));
    larger.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = larger;
  }
}

/** A length or a count. Throws StreamError for one that no member sends. */
function numberAt(bytes: Buffer, at: number): number {
  const value = bytes.readUInt32BE(at) * 2 ** 32 + bytes.readUInt32BE(at + 4);
  if (value > messageBytesMax) throw new StreamError("error limit exceeded");
  return value;
}

/** Where a frame ends; `isWhole` is false, and `end` a lower bound, when not all of it is there. */
interface Extent {
  readonly end: number;
  readonly isComplete: boolean;
}

/** Reads messages out of a stream, in whatever pieces it comes. */
export class StreamDecoder {
  readonly #kind: StreamKind;
  readonly #ends: StreamEnds;
  readonly #partial = new PartialFrame();
  readonly #collected = new EntryCollector();
  #term = 0;
  #index = 0;
  /** How far the lengths of a frame of entries have been followed: entries passed, and bytes behind its start. */
  #scanned = { entries: 0, bytes: 0 };

  constructor(kind: StreamKind, ends: StreamEnds) {
    this.#kind = kind;
    this.#ends = ends;
  }

  /** Gives each message that is whole by now to `take`. Nothing is kept of `piece`. */
  read(chunk: Uint8Array, onMessage: (m: Message) => void): void {
    const bytes = this.#partial.append(chunk);
    if (bytes === null) return;
    let at = 0;
    let needed = 0;
    while (at < bytes.length) {
      const { end, isComplete } = this.#extent(bytes, at);
      if (!isComplete) {
        needed = end - at;
        break;
      }
      this.#readFrame(bytes, at, end, onMessage);
      at = end;
      this.#scanned = { entries: 0, bytes: 0 };
    }
    this.#partial.keep(bytes.subarray(at), needed);
  }

  #extent(bytes: Buffer, at: number): Extent {
    if (this.#kind === StreamKind.Message) return this.#lengthThenBytes(bytes, at);
    switch (bytes[at]) {
      case Frame.LinkHeartbeat:
        return { end: at + 1, isComplete: true };
      case Frame.AppEntries:
        return this.#entriesExtent(bytes, at);
      case Frame.MsgApp:
        return this.#lengthThenBytes(bytes, at + 1);
      default:
        throw new StreamError(`failed to parse type ${bytes[at]} in msgappv2 stream`);
    }
  }

  #lengthThenBytes(bytes: Buffer, at: number): Extent {
    const start = at + numberBytes;
    if (start > bytes.length) return { end: start, isComplete: false };
    const end = start + numberAt(bytes, at);
    return { end, isComplete: end <= bytes.length };
  }

  #entriesExtent(bytes: Buffer, frame: number): Extent {
    const start = frame + 1 + numberBytes;
    if (start > bytes.length) return { end: start, isComplete: false };
    const count = numberAt(bytes, frame + 1);
    let { entries, bytes: passed } = this.#scanned;
    let at = Math.max(start, frame + passed);
    let extent: Extent = { end: at, isComplete: true };
    for (; entries < count; entries++) {
      extent = this.#lengthThenBytes(bytes, at);
      if (!extent.isComplete) break;
      at = extent.end;
    }
    passed = at - frame;
    this.#scanned = { entries, bytes: passed };
    if (passed > messageBytesMax) throw new StreamError("error limit exceeded");
    if (!extent.isComplete) return extent;
    return { end: at + numberBytes, isComplete: at + numberBytes <= bytes.length };
  }

  #readFrame(bytes: Buffer, at: number, end: number, onMessage: (m: Message) => void): void {
    try {
      if (this.#kind === StreamKind.Message) return this.#readMessage(bytes, at, end, onMessage);
      if (bytes[at] === Frame.MsgApp) return this.#readMessage(bytes, at + 1, end, onMessage);
      if (bytes[at] === Frame.AppEntries) this.#readEntries(bytes, at + 1, end, onMessage);
    } catch (error) {
      if (error instanceof ProtoError) throw new StreamError(error.message);
      throw error;
    }
  }

  #readMessage(bytes: Buffer, at: number, end: number, onMessage: (m: Message) => void): void {
    const m = decodeMessage(bytes, at + numberBytes, end, this.#collected);
    if (this.#kind === StreamKind.MsgApp) {
      this.#term = m.term;
      this.#index = m.entries.at(-1)?.lastIndex ?? m.index;
    }
    const isLinkHeartbeat = m.type === MessageType.Heartbeat && m.from === 0n && m.to === 0n;
    if (!isLinkHeartbeat) onMessage(m);
  }

  #readEntries(bytes: Buffer, at: number, end: number, onMessage: (m: Message) => void): void {
    const count = numberAt(bytes, at);
    at += numberBytes;
    for (let i = 0; i < count; i++) {
      const next = at + numberBytes + numberAt(bytes, at);
      this.#collected.read(bytes, at + numberBytes, next);
      at = next;
    }
    const term = this.#term;
    const index = this.#index;
    this.#index += count;
    const commit = bytes.readUInt32BE(end - 8) * 2 ** 32 + bytes.readUInt32BE(end - 4);
    const { from, to } = this.#ends;
    onMessage(
      message({
        type: MessageType.App,
        from,
        to,
        term,
        logTerm: term,
        index,
        entries: this.#collected.takeBatches(),
        commit,
      }),
    );
  }
}
