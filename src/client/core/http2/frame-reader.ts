/** Splits the bytes from a server into HTTP/2 frames, and joins and decodes header blocks. */
import {
  Flag,
  frameHeaderBytes,
  FrameType,
  payloadBytesMax,
  pingBytes,
  ProtocolError,
  ResetCode,
  settingBytes,
} from "./frames.js";
import { HeaderDecoder, type ResponseStatus } from "./hpack.js";

export interface FrameHandler {
  /** Returns whether the client has ever opened this stream. */
  hasOpened(streamId: number): boolean;
  /** `windowBytes` is what the frame counts against flow control, which includes its padding. */
  handleData(streamId: number, data: Buffer, windowBytes: number, isLast: boolean): void;
  handleHeaders(streamId: number, status: ResponseStatus, isLast: boolean): void;
  /** Handles every other type of frame. */
  handleControl(type: number, flags: number, streamId: number, payload: Buffer): void;
}

const headerBlockBytesMax = 1 << 20;

/** Whether each known type of frame belongs to a stream, and its valid lengths (RFC 9113, section 6). */
const shapes: Readonly<Record<number, { hasStream?: boolean; allows?(length: number, flags: number): boolean }>> = {
  [FrameType.Data]: { hasStream: true },
  [FrameType.Headers]: { hasStream: true },
  [FrameType.Priority]: { hasStream: true, allows: (length) => length === 5 },
  [FrameType.Reset]: { hasStream: true, allows: (length) => length === 4 },
  [FrameType.Settings]: {
    hasStream: false,
    allows: (length, flags) => ((flags & Flag.Ack) === 0 ? length % settingBytes : length) === 0,
  },
  [FrameType.Ping]: { hasStream: false, allows: (length) => length === pingBytes },
  [FrameType.GoAway]: { hasStream: false, allows: (length) => length >= 8 },
  [FrameType.WindowUpdate]: { allows: (length) => length === 4 },
};

export class FrameReader {
  readonly #handler: FrameHandler;
  readonly #decoder = new HeaderDecoder();
  /** The start of a frame that is not complete yet. */
  #rest: Buffer | null = null;
  /** A header block that awaits CONTINUATION frames. */
  #block: { bytes: Buffer; readonly streamId: number; readonly isLast: boolean } | null = null;
  #hasPreface = false;

  constructor(handler: FrameHandler) {
    this.#handler = handler;
  }

  /** Throws if the server violates the protocol. */
  read(chunk: Buffer): void {
    const bytes = this.#rest === null ? chunk : Buffer.concat([this.#rest, chunk]);
    let at = 0;
    while (at + frameHeaderBytes <= bytes.length) {
      const length = bytes.readUIntBE(at, 3);
      if (length > payloadBytesMax) throw new ProtocolError("frame too large", ResetCode.FrameSize);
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
    this.#validate(type, flags, streamId, end - start);
    if (type === FrameType.Continuation) return this.#continueBlock(streamId, flags, bytes.subarray(start, end));
    if (type > FrameType.Headers) return this.#handler.handleControl(type, flags, streamId, bytes.subarray(start, end));
    const length = end - start;
    if ((flags & Flag.Padded) !== 0) end -= bytes[start++] ?? 0;
    if (type === FrameType.Headers && (flags & Flag.Priority) !== 0) start += 5;
    if (start > end) throw new ProtocolError("invalid padding");
    const isLast = (flags & Flag.EndStream) !== 0;
    if (type === FrameType.Data) this.#handler.handleData(streamId, bytes.subarray(start, end), length, isLast);
    else if ((flags & Flag.EndHeaders) === 0) this.#block = { bytes: bytes.subarray(start, end), streamId, isLast };
    else this.#handler.handleHeaders(streamId, this.#decoder.decode(bytes, start, end), isLast);
  }

  #validate(type: number, flags: number, streamId: number, length: number): void {
    this.#hasPreface ||= type === FrameType.Settings && (flags & Flag.Ack) === 0;
    if (!this.#hasPreface) throw new ProtocolError("the first frame is not SETTINGS");
    if (type === FrameType.Continuation ? this.#block?.streamId !== streamId : this.#block !== null)
      throw new ProtocolError("misplaced CONTINUATION");
    const shape = shapes[type];
    if (shape === undefined) return;
    const isIdle = streamId !== 0 && type !== FrameType.Priority && !this.#handler.hasOpened(streamId);
    if (isIdle || shape.hasStream === (streamId === 0))
      throw new ProtocolError(`frame of type ${type} on stream ${streamId}`);
    if (shape.allows?.(length, flags) === false)
      throw new ProtocolError(`frame of type ${type} with length ${length}`, ResetCode.FrameSize);
  }

  #continueBlock(streamId: number, flags: number, payload: Buffer): void {
    const block = this.#block!;
    block.bytes = Buffer.concat([block.bytes, payload]);
    if (block.bytes.length > headerBlockBytesMax) throw new ProtocolError("header block too large");
    if ((flags & Flag.EndHeaders) === 0) return;
    this.#block = null;
    this.#handler.handleHeaders(streamId, this.#decoder.decode(block.bytes, 0, block.bytes.length), block.isLast);
  }
}
