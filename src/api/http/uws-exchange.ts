/**
 * Adapts a request and response of uWebSockets.js to the `Exchange` interface. A response is sent at once, or in parts
 * at the client's pace.
 * Invariant: the response object is used only while its client is connected and the response is incomplete.
 * Thread: HTTP.
 */
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import { BodyChunks, type ChunkHandler } from "./body-chunks.js";
import { type HttpRequest, type HttpResponse, statusTexts, type StreamBody } from "./exchange.js";
import { errorResponse } from "./gateway-status.js";
import { PacedStream, sendPaced } from "./paced-body.js";
import type { UnsentBytes } from "./unsent-bytes.js";
import { UnsentMessages } from "./unsent-messages.js";
import type { UwsRequest, UwsResponse } from "./uws.js";

/**
 * The headers that handlers use. They are copied, because a request's headers are invalid once its callback has
 * returned.
 */
const headerNames = [
  "host",
  "origin",
  "cookie",
  "upgrade",
  "authorization",
  "accept-encoding",
  "user-agent",
  "grpc-timeout",
  "grpc-metadata-token",
  "grpc-metadata-hasleader",
  "grpc-metadata-client-api-version",
  // Set by the edge: whether the request used TLS, and the client's address.
  "tls",
  "remote",
] as const;
/** Further headers that handlers use only if the request has an Upgrade header. */
const upgradeHeaderNames = ["connection", "sec-websocket-key", "sec-websocket-protocol", "sec-websocket-version"];

const noBody = new Uint8Array(0);
/** A larger response body is sent in parts at the client's pace. */
const smallBodyBytesMax = 8 << 10;
/** Upper bound on the header bytes that uWebSockets.js adds by itself. */
const otherHeadBytes = 128;

/** State shared by all exchanges of a listener. */
interface ExchangeShared {
  /**
   * The exchanges whose client is still sending its request or reading the response. uWebSockets.js does not report
   * when the client has received everything.
   */
  readonly pending: Set<UwsExchange>;
  readonly unsent: UnsentBytes;
  /** Maximum number of bytes of a streamed body that are buffered until the handler reads them. */
  readonly bodyBytesMax: number;
}

/** One uWebSockets.js request and its response. */
export class UwsExchange implements HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  body: Uint8Array = noBody;
  droppedBytes: number | undefined;
  /** True once a response has been started or the client has disconnected. */
  isSettled = false;
  readonly #headers = new Map<string, string>();
  readonly #response: UwsResponse;
  readonly #pending: Set<UwsExchange>;
  readonly #unsent: UnsentBytes;
  /** Set once the response is being sent at the client's pace. */
  #messages: UnsentMessages | undefined;
  readonly #disconnectCallbacks: (() => void)[] = [];
  #isDisconnected = false;
  readonly #chunks: BodyChunks;

  constructor(response: UwsResponse, request: UwsRequest, { pending, unsent, bodyBytesMax }: ExchangeShared) {
    this.#response = response;
    this.#pending = pending;
    this.#unsent = unsent;
    this.#chunks = new BodyChunks(bodyBytesMax);
    this.method = request.getMethod().toUpperCase();
    this.path = request.getUrl();
    this.query = request.getQuery() ?? "";
    this.#copyHeaders(request, headerNames);
    if (this.#headers.has("upgrade")) this.#copyHeaders(request, upgradeHeaderNames);
    response.onAborted(() => {
      this.isSettled = true;
      this.#isDisconnected = true;
      this.#chunks.discardIfUnread();
      for (const callback of this.#disconnectCallbacks.splice(0)) callback();
      this.#release();
    });
  }

  #copyHeaders(request: UwsRequest, names: readonly string[]): void {
    for (const name of names) {
      const value = request.getHeader(name);
      if (value !== "") this.#headers.set(name, value);
    }
  }

  header(name: string): string {
    return this.#headers.get(name) ?? "";
  }

  onDisconnect(callback: () => void): void {
    if (this.#isDisconnected) callback();
    else this.#disconnectCallbacks.push(callback);
  }

  onBody(handler: ChunkHandler): void {
    this.#chunks.onChunk(handler);
  }

  /** Called for each chunk of the request body. */
  feed(chunk: Uint8Array, isLast: boolean): void {
    if (!this.#chunks.push(chunk, isLast)) this.disconnect();
  }

  /** Called when the server starts waiting for the request body. */
  bodyStarted(): void {
    this.#pending.add(this);
  }

  /** Called when the whole request body has arrived. */
  bodyEnded(): void {
    if (this.#messages === undefined) this.#pending.delete(this);
  }

  /** Resets uWebSockets.js's idle timeout for this connection. */
  resetIdleTimeout(): void {
    this.#response.pause();
    this.#response.resume();
  }

  respond({ status, headers, body }: HttpResponse, closesConnection = false): void {
    if (this.isSettled) return;
    this.isSettled = true;
    if (typeof body === "function") {
      this.#stream(body, this.#writeHead(status, headers));
      return this.#chunks.discardIfUnread();
    }
    this.#chunks.discardIfUnread();
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    const response = this.#response;
    const isHead = this.method === "HEAD";
    if (!isHead && bytes.length > smallBodyBytesMax) {
      if (this.#unsent.hasCapacity) {
        this.#writeHead(status, headers);
        return this.#sendLong(bytes);
      }
      this.isSettled = false;
      return this.respond(errorResponse(new ErrTooManyRequests()));
    }
    this.#release();
    response.cork(() => {
      writeCorkedHead(response, statusLineOf(status), headers);
      if (isHead) response.endWithoutBody(bytes.length, closesConnection);
      else response.end(bytes, closesConnection);
    });
  }

  disconnect(): void {
    this.#response.close();
  }

  /** Stops tracking the response, which is complete or aborted. */
  #release(): void {
    this.#pending.delete(this);
    this.#messages?.abandon();
  }

  #startSending(): UnsentMessages {
    this.#pending.add(this);
    return (this.#messages = new UnsentMessages(this.#unsent, () => this.disconnect()));
  }

  /** Writes the status line and headers, and returns their approximate size in bytes. */
  #writeHead(status: number, headers: HttpResponse["headers"]): number {
    const line = statusLineOf(status);
    this.#response.cork(() => writeCorkedHead(this.#response, line, headers));
    return headers.reduce((sum, [name, value]) => sum + name.length + value.length + 4, line.length + otherHeadBytes);
  }

  #sendLong(body: Uint8Array): void {
    const messages = this.#startSending();
    messages.add(body);
    sendPaced(this.#response, body, (bytes) => {
      messages.sent(bytes);
      if (messages.bytes === 0) this.#release();
    });
  }

  #stream(body: StreamBody, headBytes: number): void {
    const stream = new PacedStream(this.#response, {
      headBytes,
      ended: () => this.#release(),
      unsent: this.#startSending(),
    });
    this.onDisconnect(() => stream.abandon());
    body(stream);
  }
}

function statusLineOf(status: number): string {
  return `${status} ${statusTexts[status] ?? "Unknown"}`;
}

/** Must be called within `response.cork`. */
function writeCorkedHead(response: UwsResponse, statusLine: string, headers: HttpResponse["headers"]): void {
  response.writeStatus(statusLine);
  for (const [name, value] of headers) response.writeHeader(name, value);
}
