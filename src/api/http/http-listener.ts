/**
 * What an HTTP server and its listener know of each other. There are two listeners: uWebSockets.js's, and Node's own
 * HTTP for where no binary of that loads.
 */
import type { HttpHandlers, HttpRequest, HttpResponse } from "./exchange.js";
import type { PendingResponse, UnsentBytes } from "./unsent-bytes.js";

/** A request as a listener has read it, and the way to answer it. */
export interface Exchange extends HttpRequest, PendingResponse {
  body: Uint8Array;
  droppedBytes: number | undefined;
  respond(response: HttpResponse, closesConnection?: boolean): void;
}

/** What a listener's requests are given to. */
export interface ListenerOptions {
  /** Has a request answered, of which the head is there. */
  readonly accept: (exchange: Exchange) => void;
  /** Answers what is asked over a WebSocket. */
  readonly handle: (request: HttpRequest) => Promise<HttpResponse | undefined>;
  readonly handlers: Pick<HttpHandlers, "bodyOf" | "acceptsWebSocket">;
  readonly bodyBytesMax: number;
  readonly unsent: UnsentBytes;
}

/** Reads requests from connections and writes the answers into them. */
export interface HttpListener {
  /** Answers that are on their way to clients. */
  readonly pending: Iterable<PendingResponse>;
  /** Listens on a Unix socket; rejects when that fails. */
  listen(path: string): Promise<void>;
  /** Stops listening and closes all connections. */
  close(): void;
}
