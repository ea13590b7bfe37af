/**
 * The request and response types that HTTP handlers use. They are independent of any HTTP server, so that handlers can
 * be tested without one.
 */

/** An HTTP request, whose body is either fully buffered or streamed in chunks. */
export interface HttpRequest {
  /** The HTTP method, in upper case. */
  readonly method: string;
  /** The path as sent: still percent-encoded, and without the query. */
  readonly path: string;
  /** The query string as sent, without the question mark. */
  readonly query: string;
  /** Returns the value of the header with this lower-case name, or "" if it is absent. */
  header(name: string): string;
  /** The buffered body. Empty if the body is streamed. */
  readonly body: Uint8Array;
  /** Length of the body if it was discarded for being too large, otherwise undefined. */
  readonly droppedBytes?: number | undefined;
  /** Subscribes to the chunks of the body. Each chunk is valid only until `handler` returns. */
  onBody(handler: (chunk: Uint8Array, isLast: boolean) => void): void;
  /** Runs `callback` when the client disconnects, after which no response is needed. */
  onDisconnect(callback: () => void): void;
}

/** How a handler consumes a request's body: not at all, fully buffered, or in chunks as they arrive. */
export type BodyUse = "none" | "whole" | "pieces";

/** The destination of a streamed response body. */
export interface BodySink {
  /**
   * Writes a message, buffering it if the client is slow, and takes ownership of its `ArrayBuffer`. Returns false if the
   * writer should wait for `onDrain`.
   */
  write(message: Uint8Array): boolean;
  /** Runs `callback` each time the client has consumed the buffered data. */
  onDrain(callback: () => void): void;
  end(): void;
}

/** Writes a body message by message. Called once the headers have been written, unless the client has disconnected. */
export type StreamBody = (sink: BodySink) => void;

/**
 * Returns the length prefix that the HTTP server sends before each message of a stream. It lets the server split its
 * output into chunks freely. The edge reassembles the messages and sends each to the client as one complete chunk, or
 * without chunking to an HTTP/1.0 client (native/core/src/edge/http1/response.rs).
 */
export function lengthPrefix(messageBytes: number): Uint8Array {
  const head = Buffer.allocUnsafe(4);
  head.writeUInt32BE(messageBytes);
  return head;
}

/** An HTTP response. The server adds Content-Length and Date. */
export interface HttpResponse {
  readonly status: number;
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** The server takes ownership of the `ArrayBuffer`, and frees a large one once it has been sent. */
  readonly body: Uint8Array | string | StreamBody;
}

/** Handles a request. Returns undefined if the client has disconnected. */
export type Handler = (request: HttpRequest) => HttpResponse | undefined | Promise<HttpResponse | undefined>;

/** The interface through which an HTTP server dispatches its requests. */
export interface HttpHandlers {
  handle(request: HttpRequest): ReturnType<Handler>;
  bodyOf(request: Pick<HttpRequest, "method" | "path">): BodyUse;
  /** Returns true if this request may be upgraded to a WebSocket. */
  acceptsWebSocket(request: HttpRequest): boolean;
}

export const textType = ["Content-Type", "text/plain; charset=utf-8"] as const;
export const jsonType = ["Content-Type", "application/json"] as const;

/** Returns an error response in the format of Go's http.Error. */
export function plainError(status: number, text: string, ...headers: readonly [string, string][]): HttpResponse {
  return { status, headers: [...headers, textType, ["X-Content-Type-Options", "nosniff"]], body: `${text}\n` };
}

export function notFound(): HttpResponse {
  return plainError(404, "404 page not found");
}

/** Returns the 405 response for a path that supports only GET. */
export function methodNotAllowed(): HttpResponse {
  return plainError(405, "Method Not Allowed", ["Allow", "GET"]);
}

/** Reason phrases for status lines. */
export const statusTexts: Readonly<Record<number, string>> = {
  200: "OK",
  307: "Temporary Redirect",
  400: "Bad Request",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  409: "Conflict",
  413: "Request Entity Too Large",
  421: "Misdirected Request",
  429: "Too Many Requests",
  499: "status code 499",
  500: "Internal Server Error",
  501: "Not Implemented",
  503: "Service Unavailable",
  504: "Gateway Timeout",
};
