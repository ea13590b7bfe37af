/**
 * One HTTP request of Node's own server, and the way to answer it.
 * Thread: the HTTP worker's.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import { type BodySink, type HttpRequest, type HttpResponse, lengthPrefix, statusTexts } from "./exchange.js";
import { errorResponse } from "./gateway-status.js";
import type { Exchange } from "./http-listener.js";
import type { PendingResponse, UnsentBytes } from "./unsent-bytes.js";

const noBody = new Uint8Array(0);
/** A longer body counts as kept until the client has taken it. */
const smallBodyBytesMax = 8 << 10;
/** Of a long piece so much is given to the socket at once, so that it is seen how much the client takes. */
const partBytesMax = 64 << 10;

/** Carries the Upgrade field of a request that is read a second time; no client's field of this name gets here. */
export const renamedUpgradeHeader = "upgrade-again";

/** A request as its head has it, without its body and its end. */
export function headOf(request: IncomingMessage): HttpRequest {
  const url = utf8Of(request.url ?? "");
  const queryAt = url.indexOf("?");
  const fields = request.headersDistinct;
  return {
    method: request.method ?? "",
    path: queryAt < 0 ? url : url.slice(0, queryAt),
    query: queryAt < 0 ? "" : url.slice(queryAt + 1),
    header: (name) => (fields[name] ?? (name === "upgrade" ? fields[renamedUpgradeHeader] : undefined))?.[0] ?? "",
    body: noBody,
    onBody: () => {},
    onDisconnect: () => {},
  };
}

/** What exchanges share. */
interface NodeExchangeShared {
  /** Those whose client takes the answer as it likes. */
  readonly pending: Set<PendingResponse>;
  readonly unsent: UnsentBytes;
}

export class NodeExchange implements Exchange {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  body: Uint8Array = noBody;
  droppedBytes: number | undefined;
  readonly header: HttpRequest["header"];
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #shared: NodeExchangeShared;
  readonly #disconnectCallbacks: (() => void)[] = [];
  #isDisconnected = false;
  #stream: NodeStream | undefined;

  constructor(request: IncomingMessage, response: ServerResponse, shared: NodeExchangeShared) {
    this.#request = request;
    this.#response = response;
    this.#shared = shared;
    const { method, path, query, header } = headOf(request);
    this.method = method;
    this.path = path;
    this.query = query;
    this.header = header;
    response.on("close", () => this.#closed());
  }

  /** Nothing of the body is read before somebody asks for it. */
  onBody(handler: (chunk: Uint8Array, isLast: boolean) => void): void {
    this.#request.on("data", (chunk: Buffer) => handler(chunk, false));
    this.#request.on("end", () => handler(noBody, true));
  }

  onDisconnect(callback: () => void): void {
    if (this.#isDisconnected) callback();
    else this.#disconnectCallbacks.push(callback);
  }

  respond({ status, headers, body }: HttpResponse, closesConnection = false): void {
    if (this.#isDisconnected) return;
    const fields = closesConnection ? [...headers, ["Connection", "close"] as const] : headers;
    if (typeof body === "function") {
      this.#writeHead(status, fields);
      // An endless body may have nothing to say for long; its status is wanted at once.
      this.#response.flushHeaders();
      return body(this.#startStream());
    }
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    const isLong = this.method !== "HEAD" && bytes.length > smallBodyBytesMax;
    if (isLong && !this.#shared.unsent.hasCapacity(bytes.length))
      return this.respond(errorResponse(new ErrTooManyRequests()));
    this.#writeHead(status, [...fields, ["Content-Length", `${bytes.length}`]]);
    if (!isLong) {
      this.#response.end(bytes);
      return;
    }
    const stream = this.#startStream();
    stream.send(bytes);
    stream.end();
  }

  pollSentBytes(): number {
    return this.#stream?.pollSentBytes() ?? Number.POSITIVE_INFINITY;
  }

  disconnect(): void {
    this.#response.destroy();
  }

  #writeHead(status: number, headers: HttpResponse["headers"]): void {
    // Otherwise Node speaks of keep-alive, of which HTTP/1.1 clients hear nothing from Go.
    this.#response.removeHeader("Connection");
    const fields = headers.flatMap(([name, value]) => [name, latin1Of(value)]);
    this.#response.writeHead(status, statusTexts[status] ?? "Unknown", fields);
  }

  #startStream(): NodeStream {
    const { pending, unsent } = this.#shared;
    pending.add(this);
    return (this.#stream = new NodeStream(this.#response, (bytes) => unsent.change(bytes)));
  }

  /** The answer is with the client, or that has gone. */
  #closed(): void {
    this.#shared.pending.delete(this);
    this.#stream?.abandon();
    if (this.#response.writableFinished) return;
    this.#isDisconnected = true;
    for (const callback of this.#disconnectCallbacks.splice(0)) callback();
  }
}

/** A body that is written as the client takes it. */
class NodeStream implements BodySink {
  readonly #response: ServerResponse;
  /** More is kept for the client, or, below zero, less. */
  readonly #onBufferedChange: (bytes: number) => void;
  readonly #waiting: Uint8Array[] = [];
  #bufferedBytes = 0;
  #sentBytes = 0;
  /** The socket has enough. */
  #isFull = false;
  #endRequested = false;
  #isClosed = false;
  #onDrain: () => void = () => {};

  constructor(response: ServerResponse, onBufferedChange: (bytes: number) => void) {
    this.#response = response;
    this.#onBufferedChange = onBufferedChange;
    response.on("drain", () => this.#drained());
  }

  write(message: Uint8Array): boolean {
    this.send(lengthPrefix(message.length));
    return this.send(message);
  }

  /** Writes bytes as they are. */
  send(bytes: Uint8Array): boolean {
    if (this.#isClosed) return true;
    for (let at = 0; at < bytes.length; at += partBytesMax) this.#waiting.push(bytes.subarray(at, at + partBytesMax));
    this.#addBuffered(bytes.length);
    this.#pump();
    return !this.#isFull;
  }

  onDrain(callback: () => void): void {
    this.#onDrain = callback;
  }

  end(): void {
    this.#endRequested = true;
    this.#pump();
  }

  /** Nothing more can be written. */
  abandon(): void {
    this.#isClosed = true;
    this.#waiting.length = 0;
    this.#addBuffered(-this.#bufferedBytes);
  }

  /** Bytes that the client has taken since this was last asked; who is owed nothing is no slow reader. */
  pollSentBytes(): number {
    const sent = this.#sentBytes;
    this.#sentBytes = 0;
    return this.#bufferedBytes === 0 ? Number.POSITIVE_INFINITY : sent;
  }

  #addBuffered(bytes: number): void {
    this.#bufferedBytes += bytes;
    this.#onBufferedChange(bytes);
  }

  #pump(): void {
    let count = 0;
    while (!this.#isFull && count < this.#waiting.length) {
      const part = this.#waiting[count++]!;
      this.#isFull = !this.#response.write(part, () => this.#onSent(part.length));
    }
    this.#waiting.splice(0, count);
    if (this.#waiting.length > 0 || !this.#endRequested || this.#isClosed) return;
    this.#isClosed = true;
    this.#response.end();
  }

  #onSent(bytes: number): void {
    // Nothing of what was abandoned is kept any more.
    if (this.#bufferedBytes === 0) return;
    this.#sentBytes += bytes;
    this.#addBuffered(-bytes);
  }

  #drained(): void {
    this.#isFull = false;
    this.#pump();
    if (!this.#isFull && !this.#isClosed) this.#onDrain();
  }
}

/** A target is UTF-8 to handlers; a field's bytes are Latin-1 to them, as to Node. */
function utf8Of(latin1: string): string {
  return /[\x80-\xff]/.test(latin1) ? Buffer.from(latin1, "latin1").toString() : latin1;
}

/** What is sent is UTF-8, of which Node is given byte by byte. */
function latin1Of(text: string): string {
  return /[^\0-\x7f]/.test(text) ? Buffer.from(text).toString("latin1") : text;
}
