/**
 * The sockets that carry Raft messages between members. This thread reads and writes them directly, including TLS,
 * without Node's streams. See `native/core/src/peer/`.
 *
 * Thread: the one that created the `PeerSockets`.
 */
import type { Socket } from "node:net";
import { addon } from "./addon.js";
import { socketErrorOf } from "./socket-error.js";
import type { WalHandle } from "./wal.js";

/** As declared in native/addon/src/peer_sockets.rs. */
export interface PeerSocketHandle {
  readonly id: number;
  connectFd(fd: number): void;
  write(bytes: Uint8Array, length: number): number;
  writeWhenDurable(bytes: Uint8Array, length: number, token: number): number;
  unsentBytes(): number;
  failure(): { readonly errno: number; readonly error: string } | null;
  hasLostBytes(): boolean;
  close(): void;
}
interface PeerSocketsHandle {
  open(): PeerSocketHandle;
  receive(into: Uint8Array): number;
  followWal(wal: WalHandle): void;
  close(): void;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { PeerSocketsHandle: new (onReady: () => void) => PeerSocketsHandle };

const receiveBytes = 256 << 10;
/** Size of the header of each received record: the socket's ID and the length of the data. */
const recordHeaderBytes = 8;

export interface PeerSocketListener {
  /** Receives `bytes[start, end)`. The buffer is reused, so they must be consumed synchronously. */
  received(bytes: Uint8Array, start: number, end: number): void;
  /**
   * Called once, never synchronously. `error` is null after an orderly close. `hasLostBytes` tells whether written
   * bytes were discarded.
   */
  closed(error: NodeJS.ErrnoException | null, hasLostBytes: boolean): void;
}

/** One connection. It buffers writes until it is connected. */
export class PeerSocket {
  readonly handle: PeerSocketHandle;
  readonly listener: PeerSocketListener;
  /** The open sockets of the set, by ID. */
  readonly #open: Map<number, PeerSocket>;
  /** Node's socket while it is connecting. */
  #connecting: Socket | null = null;
  /** The result of the last write. The kernel may have accepted more since. */
  #unsentBytes = 0;

  constructor(handle: PeerSocketHandle, listener: PeerSocketListener, open: Map<number, PeerSocket>) {
    this.handle = handle;
    this.listener = listener;
    this.#open = open;
    open.set(handle.id, this);
  }

  /** Number of written bytes that the kernel has not accepted yet. */
  get unsentBytes(): number {
    if (this.#unsentBytes > 0) this.#unsentBytes = this.handle.unsentBytes();
    return this.#unsentBytes;
  }

  /** Takes over the connection of a plaintext Node.js socket, once it is connected, and destroys that socket. */
  adopt(socket: Socket): void {
    socket.on("error", (error) => this.destroy(error));
    if (!socket.connecting) return this.#takeConnection(socket);
    this.#connecting = socket;
    socket.once("connect", () => this.#takeConnection(socket));
  }

  #takeConnection(socket: Socket): void {
    this.#connecting = null;
    // Node.js has no public accessor for the descriptor. The handle is missing if the socket has been destroyed.
    const { _handle } = socket as unknown as { _handle: { readonly fd: number } | null };
    if (_handle === null) return this.destroy();
    this.handle.connectFd(_handle.fd);
    socket.destroy();
  }

  /** Sends a copy of `bytes[0, length)`. */
  write(bytes: Uint8Array, length: number): void {
    this.#unsentBytes = this.handle.write(bytes, length);
  }

  /** Sends a copy of `bytes[0, length)` once the WAL has made `token` durable. Requires `PeerSockets.followWal`. */
  writeWhenDurable(bytes: Uint8Array, length: number, token: number): void {
    this.#unsentBytes = this.handle.writeWhenDurable(bytes, length, token);
  }

  /** Closes the connection, and then reports that to the listener. Later calls do nothing. */
  destroy(error: Error | null = null): void {
    if (!this.#open.delete(this.handle.id)) return;
    this.#connecting?.destroy();
    this.handle.close();
    const hasLostBytes = this.handle.hasLostBytes();
    process.nextTick(() => this.listener.closed(error, hasLostBytes));
  }
}

export class PeerSockets {
  readonly #native = new native.PeerSocketsHandle(() => this.#receive());
  readonly #open = new Map<number, PeerSocket>();
  readonly #bytes = new Uint8Array(receiveBytes);
  readonly #words = new Uint32Array(this.#bytes.buffer);
  readonly #afterReceive: () => void;

  /** `afterReceive` is called after the listeners have received the data of one event loop iteration. */
  constructor(afterReceive: () => void) {
    this.#afterReceive = afterReceive;
  }

  /** Returns a socket that is not connected yet. */
  open(listener: PeerSocketListener): PeerSocket {
    return new PeerSocket(this.#native.open(), listener, this.#open);
  }

  /** Lets this WAL's thread perform the writes of `PeerSocket.writeWhenDurable`. */
  followWal(wal: WalHandle): void {
    this.#native.followWal(wal);
  }

  close(): void {
    for (const socket of this.#open.values()) socket.destroy();
    this.#native.close();
  }

  #receive(): void {
    const bytes = this.#bytes;
    const words = this.#words;
    const length = this.#native.receive(bytes);
    for (let at = 0; at < length;) {
      const socket = this.#open.get(words[at >> 2]!);
      const start = at + recordHeaderBytes;
      const end = start + words[(at >> 2) + 1]!;
      at = (end + 3) & ~3;
      if (socket === undefined) continue;
      if (end > start) socket.listener.received(bytes, start, end);
      else socket.destroy(failureOf(socket));
    }
    this.#afterReceive();
  }
}

function failureOf({ handle }: PeerSocket): NodeJS.ErrnoException | null {
  const failure = handle.failure();
  return failure && socketErrorOf(failure);
}
