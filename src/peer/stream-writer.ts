/**
 * The near end of a stream to another member, who has asked for it: Raft's messages go out as the body of an answer that
 * never ends. What is added in one turn leaves in one write.
 * Bound: `waitingBytesMax` for what the other has not taken; beyond it messages are dropped, and Raft hears of it.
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
  /** The connection is gone. `unsent`: messages were lost with it. */
  readonly lost: (unsent: boolean) => void;
  readonly sent: (bytes: number) => void;
}

export class StreamWriter {
  readonly #kind: StreamKind;
  readonly #encoded: EncodedEntries;
  readonly #hooks: StreamWriterHooks;
  readonly #heartbeat: NodeJS.Timeout;
  /** Its answer is under way: chunks are written here, without the objects that each would cost there. */
  #socket: Socket | null = null;
  #encoder: StreamEncoder;
  /** False for an HTTP/1.0 request, as nginx sends by default: that body ends when the connection closes. */
  #isChunked = true;

  constructor(kind: StreamKind, encoded: EncodedEntries, heartbeatMs: number, hooks: StreamWriterHooks) {
    this.#kind = kind;
    this.#encoded = encoded;
    this.#hooks = hooks;
    this.#encoder = new StreamEncoder(kind, encoded);
    this.#heartbeat = setInterval(() => this.#sendHeartbeat(), heartbeatMs);
    this.#heartbeat.unref();
  }

  /** There is a connection: messages may be added. */
  get isOpen(): boolean {
    return this.#socket !== null;
  }

  /** Messages go by this answer from now on, whose head has been sent; the one before ends. */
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

  /** False: the other takes too little, and the message is dropped. */
  add(message: Message): boolean {
    if (this.#socket === null || this.#socket.writableLength + this.#encoder.length > waitingBytesMax) return false;
    this.#encoder.add(message);
    return true;
  }

  /** Writes what was added. */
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
