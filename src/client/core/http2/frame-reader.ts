/** Splits the bytes from a server into HTTP/2 frames, and joins and decodes header blocks. */
import { Flag, frameHeaderBytes, FrameType, payloadBytesMax } from "./frames.js";
import { HeaderDecoder, type ResponseStatus } from "./hpack.js";

export interface FrameHandler {
  /** `windowBytes` is what the frame counts against flow control, which includes its padding. */
  handleData(streamId: number, data: Buffer, windowBytes: number, isLast: boolean): void;
  handleHeaders(streamId: number, status: ResponseStatus, isLast: boolean): void;
  /** Handles every other type of frame. */
  handleControl(type: number, flags: number, streamId: number, payload: Buffer): void;
}

const headerBlockBytesMax = 1 << 20;

export class FrameReader {
  readonly #handler: FrameHandler;
  readonly #decoder = new HeaderDecoder();
  /** The start of a frame that is not complete yet. */
  #rest: Buffer | null = null;
  /** A header block that awaits CONTINUATION frames. */
  #block: { bytes: Buffer; readonly isLast: boolean } | null = null;

  constructor(handler: FrameHandler) {
    this.#handler = handler;
  }

  /** Throws if the server violates the protocol. */
  read(chunk: Buffer): void {
    const bytes = this.#rest === null ? chunk : Buffer.concat([this.#rest, chunk]);
    let at = 0;
    while (at + frameHeaderBytes <= bytes.length) {
      const length = bytes.readUIntBE(at, 3);
      if (length > payloadBytesMax) throw new Error("http2: frame too large");
      const end = at + frameHeaderBytes + length;
      if (end > bytes.length) break;
      this.#readFrame(bytes, at, end);
      at = end;
    }
    this.#rest = at === bytes.length ? null : bytes.subarray(at);
  }

  #readFrame(bytes: Buffer, at: number, end: number): void {
    const type = bytes[at + 3]!;
    const flags = bytes[at + 4]!;
    const streamId = bytes.readUInt32BE(at + 5) & 0x7fffffff;
    let start = at + frameHeaderBytes;
    if ((type === FrameType.Continuation) !== (this.#block !== null)) throw new Error("http2: misplaced CONTINUATION");
    if (type === FrameType.Continuation) return this.#continueBlock(streamId, flags, bytes.subarray(start, end));
    if (type > FrameType.Headers) return this.#handler.handleControl(type, flags, streamId, bytes.subarray(start, end));
    const length = end - start;
    if ((flags & Flag.Padded) !== 0) end -= bytes[start++] ?? 0;
    if (type === FrameType.Headers && (flags & Flag.Priority) !== 0) start += 5;
    if (start > end) throw new Error("http2: invalid padding");
    const isLast = (flags & Flag.EndStream) !== 0;
    if (type === FrameType.Data) this.#handler.handleData(streamId, bytes.subarray(start, end), length, isLast);
    else if ((flags & Flag.EndHeaders) === 0) this.#block = { bytes: bytes.subarray(start, end), isLast };
    else this.#handler.handleHeaders(streamId, this.#decoder.decode(bytes, start, end), isLast);
  }

  #continueBlock(streamId: number, flags: number, payload: Buffer): void {
    const block = this.#block!;
    block.bytes = Buffer.concat([block.bytes, payload]);
    if (block.bytes.length > headerBlockBytesMax) throw new Error("http2: header block too large");
    if ((flags & Flag.EndHeaders) === 0) return;
    this.#block = null;
    this.#handler.handleHeaders(streamId, this.#decoder.decode(block.bytes, 0, block.bytes.length), block.isLast);
  }
}
