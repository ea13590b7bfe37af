/**
 * Adapts a WebSocket of the `ws` package to the subset of the uWebSockets.js interface that `web-socket.ts` uses.
 * Thread: HTTP.
 */
import type { WebSocket } from "ws";
import type { UwsWebSocket, UwsWebSocketBehavior } from "./uws.js";
import type { SocketData } from "./web-socket.js";

/** A larger message is sent in fragments, one at a time, so that the client's progress can be measured. */
const fragmentBytesMax = 256 << 10;

export class NodeWebSocket implements UwsWebSocket<SocketData> {
  readonly #socket: WebSocket;
  readonly #data: SocketData;
  readonly #behavior: UwsWebSocketBehavior<SocketData>;
  readonly #waiting: { readonly bytes: Uint8Array; readonly binary: boolean; readonly fin: boolean }[] = [];
  #waitingBytes = 0;
  /** Size of the fragments whose write has not completed. */
  #writingBytes = 0;

  constructor(socket: WebSocket, data: SocketData, behavior: UwsWebSocketBehavior<SocketData>) {
    this.#socket = socket;
    this.#data = data;
    this.#behavior = behavior;
    // With the default `binaryType`, each message is a single Buffer.
    socket.on("message", (message, isBinary) => {
      behavior.message(this, new Uint8Array(message as Buffer).buffer, isBinary);
    });
    // After an invalid or oversized frame, the socket closes by itself.
    socket.on("error", () => {});
    socket.on("close", (code) => behavior.close(this, code, new ArrayBuffer(0)));
    behavior.open(this);
  }

  getUserData(): SocketData {
    return this.#data;
  }

  send(message: string | Uint8Array, binary = false): number {
    const bytes = typeof message === "string" ? Buffer.from(message) : message;
    for (let at = 0, fin = false; !fin; at += fragmentBytesMax) {
      fin = at + fragmentBytesMax >= bytes.length;
      this.#waiting.push({ bytes: bytes.subarray(at, at + fragmentBytesMax), binary, fin });
    }
    this.#waitingBytes += bytes.length;
    this.#pump();
    return this.getBufferedAmount() > 0 ? 0 : 1;
  }

  getBufferedAmount(): number {
    return this.#socket.bufferedAmount + this.#waitingBytes;
  }

  #pump(): void {
    while (this.#waiting.length > 0 && this.#writingBytes < fragmentBytesMax) {
      const { bytes, ...options } = this.#waiting.shift()!;
      this.#waitingBytes -= bytes.length;
      this.#writingBytes += bytes.length;
      this.#socket.send(bytes, options, (error) => {
        if (error) return;
        this.#writingBytes -= bytes.length;
        this.#pump();
        this.#behavior.drain(this);
      });
    }
  }

  close(): void {
    this.#socket.terminate();
  }
}
