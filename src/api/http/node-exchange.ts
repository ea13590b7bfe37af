/**
 * Adapts a request and response of Node's HTTP server to the `Exchange` interface.
 * Thread: HTTP, or main for health probes.
 */
import type { IncomingMessage, ServerOptions, ServerResponse } from "node:http";
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import { type BodySink, type HttpRequest, type HttpResponse, lengthPrefix, statusTexts } from "./exchange.js";
import { errorResponse } from "./gateway-status.js";
import type { Exchange } from "./http-listener.js";
import type { UnsentBytes } from "./unsent-bytes.js";
import { UnsentMessages } from "./unsent-messages.js";

const noBody = new Uint8Array(0);
/** A larger response body counts as unsent data until the client has consumed it. */
const smallBodyBytesMax = 8 << 10;
/** Maximum size of one write to the socket, so that the client's progress can be measured. */
const partBytesMax = 64 << 10;

/**
 * Name under which the Upgrade header is passed when a request is parsed again (see `reparseAsHttp`). A client's header
 * of this name never reaches this server.
 */
export const renamedUpgradeHeader = "upgrade-again";

/** The edge already limits the size of the headers and the time to send them. Nothing else has a timeout. */
export const nodeServerOptions: ServerOptions = {
  maxHeaderSize: 2 << 20,
  headersTimeout: 0,
  requestTimeout: 0,
  keepAliveTimeout: 0,
  requireHostHeader: false,
};

/** Returns an `HttpRequest` with only the request line and headers. It has no body and reports no disconnect. */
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

export class NodeExchange implements Exchange {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  body: Uint8Array = noBody;
  droppedBytes: number | undefined;
  readonly header: HttpRequest["header"];
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #unsent: UnsentBytes;
  readonly #disconnectCallbacks: (() => void)[] = [];
  #isDisconnected = false;
  #stream: NodeStream | undefined;

  constructor(request: IncomingMessage, response: ServerResponse, unsent: UnsentBytes) {
    this.#request = request;
    this.#response = response;
    this.#unsent = unsent;
    const { method, path, query, header } = headOf(request);
    this.method = method;
    this.path = path;
    this.query = query;
    this.header = header;
    response.on("close", () => this.#closed());
  }

  /** The body is not read until this is called. */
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
      // A stream may be silent for a long time, so send the headers immediately.
      this.#response.flushHeaders();
      return body(this.#startStream());
    }
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    const isLong = this.method !== "HEAD" && bytes.length > smallBodyBytesMax;
    if (isLong && !this.#unsent.hasCapacity) return this.respond(errorResponse(new ErrTooManyRequests()));
    this.#writeHead(status, [...fields, ["Content-Length", `${bytes.length}`]]);
    if (!isLong) {
      this.#response.end(bytes);
      return;
    }
    const stream = this.#startStream();
    stream.send(bytes);
    stream.end();
  }

  #writeHead(status: number, headers: HttpResponse["headers"]): void {
    // Otherwise Node adds keep-alive headers, which Go does not send to HTTP/1.1 clients.
    this.#response.removeHeader("Connection");
    const fields = headers.flatMap(([name, value]) => [name, latin1Of(value)]);
    this.#response.writeHead(status, statusTexts[status] ?? "Unknown", fields);
  }

  #startStream(): NodeStream {
    const messages = new UnsentMessages(this.#unsent, () => this.#response.destroy());
    return (this.#stream = new NodeStream(this.#response, messages));
  }

  /** Called when the response has been sent or the client has disconnected. */
  #closed(): void {
    this.#stream?.abandon();
    if (this.#response.writableFinished) return;
    this.#isDisconnected = true;
    for (const callback of this.#disconnectCallbacks.splice(0)) callback();
  }
}

/** A response body that is written at the pace at which the client reads it. */
class NodeStream implements BodySink {
  readonly #response: ServerResponse;
  readonly #unsent: UnsentMessages;
  readonly #waiting: Uint8Array[] = [];
  /** True while the socket is applying backpressure. */
  #isFull = false;
  #endRequested = false;
  #isClosed = false;
  #onDrain: () => void = () => {};

  constructor(response: ServerResponse, unsent: UnsentMessages) {
    this.#response = response;
    this.#unsent = unsent;
    response.on("drain", () => this.#drained());
  }

  write(message: Uint8Array): boolean {
    this.send(lengthPrefix(message.length));
    return this.send(message);
  }

  /** Writes bytes without a length prefix. */
  send(bytes: Uint8Array): boolean {
    if (this.#isClosed) return true;
    for (let at = 0; at < bytes.length; at += partBytesMax) this.#waiting.push(bytes.subarray(at, at + partBytesMax));
    this.#unsent.add(bytes);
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

  /** Discards the buffered data, because nothing more can be written. */
  abandon(): void {
    this.#isClosed = true;
    this.#waiting.length = 0;
    this.#unsent.abandon();
  }

  #pump(): void {
    let count = 0;
    while (!this.#isFull && count < this.#waiting.length) {
      const part = this.#waiting[count++]!;
      this.#isFull = !this.#response.write(part, () => this.#unsent.sent(part.length));
    }
    this.#waiting.splice(0, count);
    if (this.#waiting.length > 0 || !this.#endRequested || this.#isClosed) return;
    this.#isClosed = true;
    this.#response.end();
  }

  #drained(): void {
    this.#isFull = false;
    this.#pump();
    if (!this.#isFull && !this.#isClosed) this.#onDrain();
  }
}

/** Reinterprets Node's Latin-1 string as UTF-8. Handlers see the request target as UTF-8, but headers as Latin-1. */
function utf8Of(latin1: string): string {
  return /[\x80-\xff]/.test(latin1) ? Buffer.from(latin1, "latin1").toString() : latin1;
}

/** Encodes a header value as UTF-8, in the Latin-1 string that Node writes byte for byte. */
function latin1Of(text: string): string {
  return /[^\0-\x7f]/.test(text) ? Buffer.from(text).toString("latin1") : text;
}
