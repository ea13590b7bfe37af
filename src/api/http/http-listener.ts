/**
 * The interface between `HttpServer` and its listener. There are two listeners: one uses uWebSockets.js, and the other
 * uses Node's HTTP server as a fallback if no uWebSockets.js binary can be loaded.
 */
import type { HttpHandlers, HttpRequest, HttpResponse } from "./exchange.js";
import type { UnsentBytes } from "./unsent-bytes.js";

/** A request that a listener has received, with the method to respond to it. */
export interface Exchange extends HttpRequest {
  body: Uint8Array;
  droppedBytes: number | undefined;
  respond(response: HttpResponse, closesConnection?: boolean): void;
}

/** The callbacks and limits with which a listener dispatches requests. */
export interface ListenerOptions {
  /** Called for each request as soon as its headers have been read. */
  readonly accept: (exchange: Exchange) => void;
  /** Handles a request made over a WebSocket. */
  readonly handle: (request: HttpRequest) => Promise<HttpResponse | undefined>;
  readonly handlers: Pick<HttpHandlers, "bodyOf" | "acceptsWebSocket">;
  readonly bodyBytesMax: number;
  readonly unsent: UnsentBytes;
}

/** Reads requests from connections and writes the responses to them. */
export interface HttpListener {
  /** Listens on a Unix socket. Rejects if that fails. */
  listen(path: string): Promise<void>;
  /** Stops listening and closes all connections. */
  close(): void;
}
