/**
 * One HTTP request of uWebSockets.js, and the way to answer it: at once, or in parts as the client takes them.
 * Invariant: the response object is touched only while its client is there and its answer not all given away.
 * Thread: the HTTP worker's.
 */
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import { BodyChunks, type ChunkHandler } from "./body-chunks.js";
import { type HttpRequest, type HttpResponse, statusTexts, type StreamBody } from "./exchange.js";
import { errorResponse } from "./gateway-status.js";
import { PacedStream, sendPaced } from "./paced-body.js";
import type { PendingResponse, UnsentBytes } from "./unsent-bytes.js";
import type { UwsRequest, UwsResponse } from "./uws.js";

/** Headers that handlers look at; a request's headers are gone once its callback has returned. */
const headerNames = [
  "host",
  "origin",
  "cookie",
  "connection",
  "upgrade",
  "authorization",
  "accept-encoding",
  "grpc-timeout",
  "grpc-metadata-token",
  "grpc-metadata-hasleader",
  "grpc-metadata-client-api-version",
  "sec-websocket-key",
  "sec-websocket-protocol",
  "sec-websocket-version",
  // The edge's own: how the request came, and from where.
  "tls",
  "remote",
] as const;

const noBody = new Uint8Array(0);
/** A longer body is sent in parts as the client takes it. */
const smallBodyBytesMax = 8 << 10;
/** What uWebSockets.js writes of a head by itself, at most. */
const otherHeadBytes = 128;

/** What exchanges share. */
interface ExchangeShared {
  /** Those whose client still sends, or takes the answer as it likes: whether it has all of it, nobody tells. */
  readonly pending: Set<UwsExchange>;
  readonly unsent: UnsentBytes;
  /** Of a body that comes in pieces, what waits for its handler. */
  readonly bodyBytesMax: number;
}

/** One request and the way to answer it. */
export class UwsExchange implements HttpRequest, PendingResponse {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  body: Uint8Array = noBody;
  droppedBytes: number | undefined;
  /** Answered, or the client has gone. */
  isSettled = false;
  readonly #headers: ReadonlyMap<string, string>;
  readonly #response: UwsResponse;
  readonly #pending: Set<UwsExchange>;
  readonly #unsent: UnsentBytes;
  /** Of its answer, what is counted in `#unsent`. */
  #unsentBytes = 0;
  #sentBytes = 0;
  readonly #disconnectCallbacks: (() => void)[] = [];
  #isDisconnected = false;
  /** Its answer is sent as the client takes it. */
  #isSending = false;
  readonly #chunks: BodyChunks;

  constructor(response: UwsResponse, request: UwsRequest, { pending, unsent, bodyBytesMax }: ExchangeShared) {
    this.#response = response;
    this.#pending = pending;
    this.#unsent = unsent;
    this.#chunks = new BodyChunks(bodyBytesMax);
    this.method = request.getMethod().toUpperCase();
    this.path = request.getUrl();
    this.query = request.getQuery() ?? "";
    this.#headers = new Map(headerNames.map((name) => [name, request.getHeader(name)]));
    response.onAborted(() => {
      this.isSettled = true;
      this.#isDisconnected = true;
      this.#chunks.discardIfUnread();
      for (const callback of this.#disconnectCallbacks.splice(0)) callback();
      this.#release();
    });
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

  /** A piece of the body has come. */
  feed(chunk: Uint8Array, isLast: boolean): void {
    if (!this.#chunks.push(chunk, isLast)) this.disconnect();
  }

  /** Its body is waited for. */
  bodyStarted(): void {
    this.#pending.add(this);
  }

  /** The whole body is there. */
  bodyEnded(): void {
    if (!this.#isSending) this.#pending.delete(this);
  }

  /** Grants the client more time. */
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
      if (this.#unsent.hasCapacity(bytes.length)) {
        this.#writeHead(status, headers);
        return this.#sendLong(bytes);
      }
      this.isSettled = false;
      return this.respond(errorResponse(new ErrTooManyRequests()));
    }
    this.#release();
    response.cork(() => {
      this.#writeHead(status, headers);
      if (isHead) response.endWithoutBody(bytes.length, closesConnection);
      else response.end(bytes, closesConnection);
    });
  }

  pollSentBytes(): number {
    const sent = this.#sentBytes;
    this.#sentBytes = 0;
    // Who is owed nothing is no slow reader.
    return this.#unsentBytes === 0 ? Number.POSITIVE_INFINITY : sent;
  }

  disconnect(): void {
    this.#response.close();
  }

  #addUnsent(bytes: number): void {
    this.#unsentBytes += bytes;
    this.#unsent.change(bytes);
    if (bytes < 0) this.#sentBytes -= bytes;
  }

  /** There is nothing more to do with the response. */
  #release(): void {
    this.#pending.delete(this);
    this.#addUnsent(-this.#unsentBytes);
  }

  #markSending(): void {
    this.#isSending = true;
    this.#pending.add(this);
  }

  /** Bytes of it, about. */
  #writeHead(status: number, headers: HttpResponse["headers"]): number {
    const response = this.#response;
    const line = `${status} ${statusTexts[status] ?? "Unknown"}`;
    response.cork(() => {
      response.writeStatus(line);
      for (const [name, value] of headers) response.writeHeader(name, value);
    });
    return headers.reduce((sum, [name, value]) => sum + name.length + value.length + 4, line.length + otherHeadBytes);
  }

  #sendLong(body: Uint8Array): void {
    this.#markSending();
    this.#addUnsent(body.length);
    sendPaced(this.#response, body, (bytes) => {
      this.#addUnsent(-bytes);
      if (this.#unsentBytes === 0) this.#release();
    });
  }

  #stream(body: StreamBody, headBytes: number): void {
    const stream = new PacedStream(this.#response, {
      headBytes,
      ended: () => this.#release(),
      changed: (bytes) => this.#addUnsent(bytes),
    });
    this.#markSending();
    this.onDisconnect(() => stream.abandon());
    body(stream);
  }
}
