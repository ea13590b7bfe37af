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
import { ProtoError } from "../proto/index.js";
import { message, MessageType, type Message } from "../raft/index.js";
import { ChunkBuffer } from "./chunk-buffer.js";
import { EntryCollector, type EncodedEntries } from "./entry-codec.js";
import { decodeMessage, encodeMessage } from "./message-codec.js";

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

/** Maximum message size. As in etcd, a larger message closes the stream. */
const messageBytesMax = 512 << 20;
const numberBytes = 8;
/** Maximum size of the reassembly buffer that is kept after a large frame has been decoded. */
const reusedBytesMax = 1 << 20;
const Frame = { LinkHeartbeat: 0, AppEntries: 1, MsgApp: 2 } as const;
/** The link heartbeat of a message stream: a MsgHeartbeat without sender or recipient. */
const linkHeartbeat = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 2, 8, 8);

/** Encodes the messages of one stream. The accumulated output is collected once per event loop turn. */
export class StreamEncoder {
  readonly #kind: StreamKind;
  readonly #encoded: EncodedEntries;
  readonly #output = new ChunkBuffer();
  /** Term and index of the last append that was sent. */
  #term = 0;
  #index = 0;

  constructor(kind: StreamKind, encoded: EncodedEntries) {
    this.#kind = kind;
    this.#encoded = encoded;
  }

  /** Number of buffered bytes. */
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

  /** Returns all buffered output as one HTTP/1.1 chunk, which stays valid until it is passed to `recycle`. */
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

/** The sender and recipient of a stream. They are needed to rebuild a MsgApp from a frame that carries only entries. */
interface StreamEnds {
  readonly from: bigint;
  readonly to: bigint;
}

/** Buffers the start of a frame until the rest of it arrives. */
class PartialFrame {
  #bytes: Buffer = Buffer.alloc(0);
  #length = 0;
  /** Minimum number of buffered bytes at which the frame could be complete. */
  #needed = 0;

  /** Appends `chunk` and returns all buffered bytes, or null if they are known to be too few for a frame. */
  append(chunk: Uint8Array): Buffer | null {
    if (this.#length === 0) return Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    this.#reserve(chunk.length);
    this.#bytes.set(chunk, this.#length);
    this.#length += chunk.length;
    return this.#length < this.#needed ? null : this.#bytes.subarray(0, this.#length);
  }

  /** Retains `rest`, the start of a frame that is at least `needed` bytes long. */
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

/** Reads a length or a count. Throws StreamError if it exceeds the limit. */
function numberAt(bytes: Buffer, at: number): number {
  const value = bytes.readUInt32BE(at) * 2 ** 32 + bytes.readUInt32BE(at + 4);
  if (value > messageBytesMax) throw new StreamError("error limit exceeded");
  return value;
}

/** The end offset of a frame. If the frame is incomplete, `isComplete` is false and `end` is a lower bound. */
interface Extent {
  readonly end: number;
  readonly isComplete: boolean;
}

/** Decodes messages from a stream that arrives in arbitrary chunks. */
export class StreamDecoder {
  readonly #kind: StreamKind;
  readonly #ends: StreamEnds;
  readonly #partial = new PartialFrame();
  readonly #collected = new EntryCollector();
  #term = 0;
  #index = 0;
  /**
   * Progress of scanning a partly received msgapp frame of Raft entries: the number of entries scanned, and their end
   * offset relative to the frame's start.
   */
  #scanned = { entries: 0, bytes: 0 };

  constructor(kind: StreamKind, ends: StreamEnds) {
    this.#kind = kind;
    this.#ends = ends;
  }

  /** Calls `onMessage` for each message that is now complete. Keeps no reference to `chunk`. */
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
