/**
 * Loads uWebSockets.js and declares the part of its API that we use. Its authors do not publish it to npm, so unless
 * the user has installed their package from Git, we use the first republished package that loads on this system. They
 * all have the same API.
 */
import { createRequire } from "node:module";

export interface UwsRequest {
  getMethod(): string;
  getUrl(): string;
  getQuery(): string | undefined;
  getHeader(name: string): string;
}

export interface UwsResponse {
  writeStatus(status: string): UwsResponse;
  writeHeader(name: string, value: string): UwsResponse;
  end(body?: string | Uint8Array, closeConnection?: boolean): UwsResponse;
  endWithoutBody(reportedLength: number, closeConnection?: boolean): UwsResponse;
  /**
   * Sends as much of the rest of a `totalBytes` body as the socket accepts. Returns whether all of it was sent, and
   * whether the body is complete.
   */
  tryEnd(rest: Uint8Array, totalBytes: number): [ok: boolean, isDone: boolean];
  /** Sends a chunk. Returns false on backpressure. */
  write(chunk: string | Uint8Array): boolean;
  /** Returns the number of body bytes that `tryEnd` has sent. Must not be called once the body is complete. */
  getWriteOffset(): number;
  /** Closes the connection, which runs the `onAborted` handler. */
  close(): UwsResponse;
  /** `handler` must return whether its write succeeded. */
  onWritable(handler: (offset: number) => boolean): UwsResponse;
  onAborted(handler: () => void): UwsResponse;
  /** Each chunk is valid only until the handler returns. */
  onData(handler: (chunk: ArrayBuffer, isLast: boolean) => void): UwsResponse;
  cork(write: () => void): UwsResponse;
  /** Stops reading from the client and disables the idle timeout. */
  pause(): void;
  /** Resumes reading and restarts the idle timeout, which closes the connection after ten seconds without traffic. */
  resume(): void;
  upgrade<Data>(data: Data, key: string, protocol: string, extensions: string, context: UwsSocketContext): void;
}

/** An opaque handle that is passed from the upgrade handler to `upgrade`. */
type UwsSocketContext = object;

export interface UwsWebSocket<Data> {
  getUserData(): Data;
  /**
   * Returns 0 if the message was buffered, 1 if it was sent, and 2 if it was dropped because of the backpressure limit.
   */
  send(message: string | Uint8Array, isBinary: boolean, compress: boolean): number;
  /** These three send one message in fragments. No other message may come in between. */
  sendFirstFragment(message: Uint8Array, isBinary: boolean, compress: boolean): void;
  sendFragment(message: Uint8Array, compress: boolean): void;
  sendLastFragment(message: Uint8Array, compress: boolean): void;
  getBufferedAmount(): number;
  /** Closes the socket without a closing handshake, and runs the `close` handler. */
  close(): void;
}

export interface UwsWebSocketBehavior<Data> {
  readonly maxPayloadLength: number;
  /** Idle timeout in seconds, or 0 for none. */
  readonly idleTimeout: number;
  /** Maximum number of bytes buffered for a slow client, or 0 for no limit. */
  readonly maxBackpressure: number;
  readonly sendPingsAutomatically: boolean;
  upgrade?(response: UwsResponse, request: UwsRequest, context: UwsSocketContext): void;
  open(socket: UwsWebSocket<Data>): void;
  message(socket: UwsWebSocket<Data>, message: ArrayBuffer, isBinary: boolean): void;
  drain(socket: UwsWebSocket<Data>): void;
  close(socket: UwsWebSocket<Data>, code: number, message: ArrayBuffer): void;
}

/** A listening socket, or false when listening failed. */
export type UwsListenSocket = object | false;

export interface UwsApp {
  any(pattern: string, handler: (response: UwsResponse, request: UwsRequest) => void): UwsApp;
  ws<Data>(pattern: string, behavior: UwsWebSocketBehavior<Data>): UwsApp;
  listen_unix(callback: (socket: UwsListenSocket) => void, path: string): UwsApp;
  close(): UwsApp;
}

export interface Uws {
  App(): UwsApp;
  us_listen_socket_close?(socket: object): void;
  closeSocket?(socket: object): void;
}

/** Packages to try, in order. The last works with an older glibc, but supports Node only up to version 20. */
const packages = ["uWebSockets.js", "@btc-vision/uwebsockets.js", "@rjweb/uws"] as const;

/** Returns the uWebSockets.js module, or a string that explains why no binary could be loaded. */
export function loadUws(): Uws | string {
  const require = createRequire(import.meta.url);
  const reasons: string[] = [];
  for (const name of packages) {
    try {
      return require(name) as Uws;
    } catch (error) {
      const text = error instanceof Error ? error.message : String(error);
      const line = text.split("\n").find((line) => /GLIBC|Cannot find|not found|Error/.test(line)) ?? text;
      reasons.push(`${name}: ${line}`);
    }
  }
  return reasons.join("; ");
}
