/**
 * HTTP/1.1: takes requests with their whole body, or in pieces where the handler wants that, and has them answered.
 * Connections are the business of a listener: uWebSockets.js's, or Node's own where no binary of that loads.
 * Invariants: a body longer than `bodyBytesMax` is not kept; an aborted request is answered by nobody.
 * Thread: the HTTP worker's.
 */
import { copyOf, type Logger } from "../../platform/base/index.js";
import { type HttpHandlers, type HttpRequest, type HttpResponse, plainError } from "./exchange.js";
import type { Exchange, HttpListener, ListenerOptions } from "./http-listener.js";
import { NodeListener } from "./node-listener.js";
import type { UnsentBytes } from "./unsent-bytes.js";
import { UwsListener } from "./uws-listener.js";
import type { Uws } from "./uws.js";

interface HttpServerOptions {
  /** Undefined: Node's own HTTP takes its place. */
  readonly uws: Uws | undefined;
  readonly handlers: HttpHandlers;
  readonly logger: Logger;
  /** Longest body; JSON needs more room than the message that it stands for. */
  readonly bodyBytesMax: number;
  /** What all servers of the member keep for slow clients. */
  readonly unsent: UnsentBytes;
}

const slowClientCheckMs = 4000;

export class HttpServer {
  readonly #options: HttpServerOptions;
  readonly #listener: HttpListener;
  #timer: NodeJS.Timeout | undefined;

  constructor(options: HttpServerOptions) {
    this.#options = options;
    const { uws, handlers, bodyBytesMax, unsent } = options;
    const listenerOptions: ListenerOptions = {
      accept: (exchange) => this.#accept(exchange),
      handle: (request) => this.#handle(request),
      handlers,
      bodyBytesMax,
      unsent,
    };
    this.#listener = uws === undefined ? new NodeListener(listenerOptions) : new UwsListener(uws, listenerOptions);
  }

  async listen(path: string): Promise<void> {
    await this.#listener.listen(path);
    const checkSlowClients = (): void => this.#options.unsent.check(this.#listener.pending, performance.now());
    this.#timer ??= setInterval(checkSlowClients, slowClientCheckMs).unref();
  }

  close(): void {
    clearInterval(this.#timer);
    this.#listener.close();
  }

  #accept(exchange: Exchange): void {
    if (this.#options.handlers.bodyOf(exchange) === "pieces") return void this.#respond(exchange);
    const chunks: Uint8Array[] = [];
    let length = 0;
    exchange.onBody((chunk, isLast) => {
      length += chunk.length;
      if (length > this.#options.bodyBytesMax) {
        // Read to its end and dropped: a client that still sends would not see an answer, only a broken connection.
        chunks.length = 0;
        if (isLast) exchange.droppedBytes = length;
      } else if (chunk.length > 0) chunks.push(copyOf(chunk));
      if (!isLast) return;
      exchange.body = chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks);
      void this.#respond(exchange);
    });
  }

  async #respond(exchange: Exchange): Promise<void> {
    const response = await this.#handle(exchange);
    if (response) exchange.respond(response, response.status === 500);
  }

  /** What the handler answers; a handler that fails is our own fault. */
  async #handle(request: HttpRequest): Promise<HttpResponse | undefined> {
    try {
      return await this.#options.handlers.handle(request);
    } catch (error) {
      this.#options.logger.error("HTTP handler failed", { path: request.path, error });
      return plainError(500, "Internal Server Error");
    }
  }
}
