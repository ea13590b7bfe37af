/**
 * Adapts a WebSocket of the `ws` package to the subset of the uWebSockets.js interface that `web-socket.ts` uses.
 * Thread: HTTP.
 */
import type { WebSocket } from "ws";
import type { UwsWebSocket, UwsWebSocketBehavior } from "./uws.js";
import type { SocketData } from "./web-socket.js";

export class NodeWebSocket implements UwsWebSocket<SocketData> {
  readonly #socket: WebSocket;
  readonly #data: SocketData;
  readonly #behavior: UwsWebSocketBehavior<SocketData>;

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

  send(message: string | Uint8Array, binary: boolean): number {
    this.#write(message, { binary, fin: true });
    return this.getBufferedAmount() > 0 ? 0 : 1;
  }

  sendFirstFragment(message: Uint8Array, binary: boolean): void {
    this.#write(message, { binary, fin: false });
  }

  sendFragment(message: Uint8Array): void {
    this.#write(message, { fin: false });
  }

  sendLastFragment(message: Uint8Array): void {
    this.#write(message, { fin: true });
  }

  getBufferedAmount(): number {
    return this.#socket.bufferedAmount;
  }

  #write(message: string | Uint8Array, options: { readonly binary?: boolean; readonly fin: boolean }): void {
    this.#socket.send(message, options, (error) => {
      if (!error) this.#behavior.drain(this);
    });
  }

  close(): void {
    this.#socket.terminate();
  }
}
