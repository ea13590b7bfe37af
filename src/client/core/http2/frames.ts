/** HTTP/2 frame constants (RFC 9113), and a writer that sends all frames of one event loop turn together. */
import type { Socket } from "node:net";

export const FrameType = {
  Data: 0,
  Headers: 1,
  Priority: 2,
  Reset: 3,
  Settings: 4,
  PushPromise: 5,
  Ping: 6,
  GoAway: 7,
  WindowUpdate: 8,
  Continuation: 9,
} as const;
export const Flag = { EndStream: 1, Ack: 1, EndHeaders: 4, Padded: 8, Priority: 32 } as const;
export const Setting = {
  HeaderTableSize: 1,
  EnablePush: 2,
  MaxConcurrentStreams: 3,
  InitialWindowSize: 4,
  MaxFrameSize: 5,
  EnableConnectProtocol: 8,
} as const;
export const ResetCode = {
  Protocol: 1,
  FlowControl: 3,
  FrameSize: 6,
  RefusedStream: 7,
  Cancel: 8,
  Compression: 9,
} as const;

/** A violation of the protocol that ends the connection (RFC 9113, section 5.4.1). */
export class ProtocolError extends Error {
  readonly resetCode: number;

  constructor(message: string, resetCode: number = ResetCode.Protocol) {
    super(`http2: ${message}`);
    this.resetCode = resetCode;
  }
}

export const settingBytes = 6;
export const pingBytes = 8;
export const windowBytesMax = 2 ** 31 - 1;
export const frameHeaderBytes = 9;
/** The default maximum payload of a frame. This client neither raises it nor uses a server's higher limit. */
export const payloadBytesMax = 16_384;
export const defaultWindowBytes = 65_535;
export const connectionPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const slabBytes = 64 << 10;

/** The HPACK instruction that sets the size of the dynamic table to 0. */
const emptyTable = Uint8Array.of(0x20);

export class FrameWriter {
  /** Set when the server limits its header table. The next header block must confirm that (RFC 7541, section 4.2). */
  owesTableSize = false;
  readonly #socket: Socket;
  #slab = Buffer.allocUnsafe(slabBytes);
  /** `#slab[#start, #end)` has not been passed to the socket yet. The socket may still be sending the part before it. */
  #start = 0;
  #end = 0;
  #isFlushScheduled = false;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Starts a frame. The caller must then append exactly `length` bytes, which is at most `payloadBytesMax`. */
  begin(type: number, flags: number, streamId: number, length: number): void {
    if (this.#end + frameHeaderBytes + length > slabBytes) {
      this.flush();
      this.#slab = Buffer.allocUnsafe(slabBytes);
      this.#start = this.#end = 0;
    }
    this.#slab.writeUInt32BE(length * 256 + type, this.#end);
    this.#slab[this.#end + 4] = flags;
    this.#slab.writeUInt32BE(streamId, this.#end + 5);
    this.#end += frameHeaderBytes;
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    process.nextTick(this.#flushScheduled);
  }

  append(bytes: Uint8Array): void {
    this.#slab.set(bytes, this.#end);
    this.#end += bytes.length;
  }

  frame(type: number, flags: number, streamId: number, payload: Uint8Array): void {
    this.begin(type, flags, streamId, payload.length);
    this.append(payload);
  }

  /** Writes a frame whose payload is one 32-bit number: WINDOW_UPDATE or RST_STREAM. */
  numberFrame(type: number, streamId: number, value: number): void {
    this.begin(type, 0, streamId, 4);
    this.#end = this.#slab.writeUInt32BE(value, this.#end);
  }

  /** Writes a HEADERS frame, followed by CONTINUATION frames if the block is large. */
  headers(streamId: number, block: Uint8Array): void {
    if (this.owesTableSize) block = Buffer.concat([emptyTable, block]);
    this.owesTableSize = false;
    if (block.length <= payloadBytesMax) return this.frame(FrameType.Headers, Flag.EndHeaders, streamId, block);
    for (let at = 0; at < block.length; at += payloadBytesMax) {
      const type = at === 0 ? FrameType.Headers : FrameType.Continuation;
      const flags = at + payloadBytesMax >= block.length ? Flag.EndHeaders : 0;
      this.frame(type, flags, streamId, block.subarray(at, at + payloadBytesMax));
    }
  }

  flush(): void {
    if (this.#end > this.#start && !this.#socket.destroyed)
      this.#socket.write(this.#slab.subarray(this.#start, this.#end));
    this.#start = this.#end;
  }

  readonly #flushScheduled = (): void => {
    this.#isFlushScheduled = false;
    this.flush();
  };
}
