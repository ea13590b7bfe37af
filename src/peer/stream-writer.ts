/**
 * The sending end of a stream that a peer has opened. Raft messages are written as the body of an HTTP response that
 * never ends. Small messages added before a `flush` are sent with one write.
 *
 * At most `waitingBytesMax` unsent bytes are buffered. Beyond that, messages are dropped.
 */
import { bufferBytes } from "../platform/base/index.js";
import type { PeerSocket, PeerSocketListener } from "../platform/native/index.js";
import type { Message } from "../raft/index.js";
import { chunkHeadBytes } from "./chunk-buffer.js";
import { StreamEncoder, type StreamKind } from "./stream-codec.js";
import { toWire } from "./wire-message.js";

/** Maximum unsent bytes. Under a small memory limit, this equals the backlog of entries that Raft allows. */
const waitingBytesMax = Math.min(32 << 20, bufferBytes("peerStream"));
/** The same for relayed messages. It is lower, so that they never displace this peer's own. */
const relayedBytesMax = waitingBytesMax / 4;
/**
 * Size at which messages are written without waiting for `flush`. A follower's backlog would otherwise make the encoder
 * allocate and copy ever larger buffers, which delays the leader's heartbeats.
 */
const earlyWriteBytes = 512 << 10;

/** A peer's request to open a stream, which has passed all checks. */
export interface StreamRequest {
  /** Takes over the connection and sends the response headers. */
  readonly accept: (listener: PeerSocketListener) => PeerSocket;
  /**
   * Whether the response uses chunked transfer encoding. False for an HTTP/1.0 request, as nginx sends by default: that
   * body ends when the connection closes.
   */
  readonly isChunked: boolean;
  readonly runsEtcdTs: boolean;
}

interface StreamWriterHooks {
  readonly established: () => void;
  /** Called when the connection closes. `unsent` is true if buffered messages were lost with it. */
  readonly lost: (unsent: boolean) => void;
  readonly sent: (bytes: number) => void;
}

export class StreamWriter {
  readonly #kind: StreamKind;
  readonly #hooks: StreamWriterHooks;
  #socket: PeerSocket | null = null;
  #encoder: StreamEncoder;
  #isChunked = true;
  /** Whether anything was written since the last `keepAlive`. */
  #hasWritten = false;
  /** Bytes written since the last `flush`. Limits the work of one turn, even if the peer reads them at once. */
  #earlyBytes = 0;

  constructor(kind: StreamKind, hooks: StreamWriterHooks) {
    this.#kind = kind;
    this.#hooks = hooks;
    this.#encoder = new StreamEncoder(kind);
  }

  /** Whether a connection is attached, so that messages can be added. */
  get isOpen(): boolean {
    return this.#socket !== null;
  }

  /** Switches the stream to a new connection, and closes the previous one. */
  attach({ accept, isChunked }: StreamRequest): void {
    this.#socket?.destroy();
    const socket = accept({
      // The peer sends nothing after its request.
      received: () => {},
      closed: (_error, hasLostBytes) => {
        if (this.#socket !== socket) return;
        this.#socket = null;
        this.#hooks.lost(hasLostBytes);
      },
    });
    this.#socket = socket;
    this.#isChunked = isChunked;
    this.#encoder = new StreamEncoder(this.#kind);
    this.#hooks.established();
  }

  /** Returns whether Raft may add an append. Half of the buffer stays free for other messages. */
  hasRoom(isRelayed = false): boolean {
    return 2 * Math.max(this.#waitingBytes, this.#earlyBytes) <= (isRelayed ? relayedBytesMax : waitingBytesMax);
  }

  /** Buffers a message. Returns false, and drops it, if there is no connection or the peer is reading too slowly. */
  add(message: Message, isRelayed = false): boolean {
    if (this.#waitingBytes > (isRelayed ? relayedBytesMax : waitingBytesMax)) return false;
    const { length } = this.#encoder.output;
    if (length >= earlyWriteBytes) {
      this.#earlyBytes += length;
      this.#write();
    }
    this.#encoder.add(toWire(message), isRelayed);
    return true;
  }

  get #waitingBytes(): number {
    return this.#socket === null ? Infinity : this.#socket.unsentBytes + this.#encoder.output.length;
  }

  /** Writes the buffered messages. With a `walToken`, the WAL's thread writes them once that token is durable. */
  flush(walToken?: number): void {
    this.#earlyBytes = 0;
    this.#write(walToken);
  }

  #write(walToken?: number): void {
    const socket = this.#socket;
    const { output } = this.#encoder;
    if (socket === null || output.length === 0) return;
    const bytes = this.#isChunked ? output.bytes : output.bytes.subarray(chunkHeadBytes);
    const length = this.#isChunked ? output.frame() : output.length;
    if (walToken === undefined) {
      socket.write(bytes, length);
      this.#hasWritten = true;
    } else socket.writeWhenDurable(bytes, length, walToken);
    output.clear();
    this.#hooks.sent(length);
  }

  /** Sends a link heartbeat if nothing was written since the last call. */
  keepAlive(): void {
    if (!this.#hasWritten && this.#socket?.unsentBytes === 0) {
      this.#encoder.heartbeat();
      this.flush();
    }
    this.#hasWritten = false;
  }

  stop(): void {
    this.#socket?.destroy();
    this.#socket = null;
  }
}
