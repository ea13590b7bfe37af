/**
 * The sending end of a stream that a peer has opened. Raft messages are written as the body of an HTTP response that
 * never ends. All messages added in one event loop turn are sent with one write.
 *
 * At most `waitingBytesMax` unsent bytes are buffered. Beyond that, messages are dropped and Raft is notified.
 */
import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Message } from "../raft/index.js";
import { chunkData } from "./chunk-buffer.js";
import type { EncodedEntries } from "./entry-codec.js";
import { StreamEncoder, type StreamKind } from "./stream-codec.js";

const waitingBytesMax = 32 << 20;

interface StreamWriterHooks {
  readonly established: () => void;
  /** Called when the connection closes. `unsent` is true if buffered messages were lost with it. */
  readonly lost: (unsent: boolean) => void;
  readonly sent: (bytes: number) => void;
}

export class StreamWriter {
  readonly #kind: StreamKind;
  readonly #encoded: EncodedEntries;
  readonly #hooks: StreamWriterHooks;
  readonly #heartbeat: NodeJS.Timeout;
  /**
   * The socket of the open response. Chunks are written to it directly, which avoids ServerResponse's allocations per
   * write.
   */
  #socket: Socket | null = null;
  #encoder: StreamEncoder;
  /**
   * Whether the response uses chunked transfer encoding. False for an HTTP/1.0 request, as nginx sends by default: that
   * body ends when the connection closes.
   */
  #isChunked = true;

  constructor(kind: StreamKind, encoded: EncodedEntries, heartbeatMs: number, hooks: StreamWriterHooks) {
    this.#kind = kind;
    this.#encoded = encoded;
    this.#hooks = hooks;
    this.#encoder = new StreamEncoder(kind, encoded);
    this.#heartbeat = setInterval(() => this.#sendHeartbeat(), heartbeatMs);
    this.#heartbeat.unref();
  }

  /** Whether a connection is attached, so that messages can be added. */
  get isOpen(): boolean {
    return this.#socket !== null;
  }

  /** Switches the stream to this response, whose headers have already been sent, and closes the previous connection. */
  attach({ socket, chunkedEncoding }: ServerResponse): void {
    if (socket === null) return;
    this.#isChunked = chunkedEncoding;
    const previous = this.#socket;
    this.#socket = socket;
    this.#encoder = new StreamEncoder(this.#kind, this.#encoded);
    previous?.destroy();
    socket.on("close", () => {
      if (this.#socket !== socket) return;
      this.#socket = null;
      this.#hooks.lost(socket.writableLength + this.#encoder.length > 0);
    });
    this.#hooks.established();
  }

  /** Buffers a message. Returns false, and drops it, if there is no connection or the peer is reading too slowly. */
  add(message: Message): boolean {
    if (this.#socket === null || this.#socket.writableLength + this.#encoder.length > waitingBytesMax) return false;
    this.#encoder.add(message);
    return true;
  }

  /** Writes the buffered messages. */
  flush(): void {
    if (this.#socket === null || this.#encoder.length === 0) return;
    const encoder = this.#encoder;
    const chunk = encoder.takeChunk();
    this.#socket.write(this.#isChunked ? chunk : chunkData(chunk), () => encoder.recycle(chunk));
    this.#hooks.sent(chunk.length);
  }

  stop(): void {
    clearInterval(this.#heartbeat);
    const socket = this.#socket;
    this.#socket = null;
    socket?.destroy();
  }

  #sendHeartbeat(): void {
    if (this.#socket === null || this.#socket.writableNeedDrain) return;
    this.#encoder.heartbeat();
    this.flush();
  }
}
