/**
 * The HTTP/1.1 server. It buffers each request's body, or streams it if the handler wants that, and runs the handler.
 * Connections are managed by a listener: uWebSockets.js, or Node's HTTP server if that cannot be loaded.
 * Invariants: a body larger than `bodyBytesMax` is discarded. An aborted request gets no response.
 * Thread: HTTP.
 */
import type { Duplex } from "node:stream";
import { copyOf, type Logger } from "../../platform/base/index.js";
import { type HttpHandlers, type HttpRequest, type HttpResponse, plainError } from "./exchange.js";
import type { Exchange, HttpListener, ListenerOptions } from "./http-listener.js";
import { NodeListener } from "./node-listener.js";
import type { UnsentBytes } from "./unsent-bytes.js";
import { UwsListener } from "./uws-listener.js";
import type { Uws } from "./uws.js";

interface HttpServerOptions {
  /** Undefined to use Node's HTTP server instead. */
  readonly uws: Uws | undefined;
  readonly handlers: HttpHandlers;
  readonly logger: Logger;
  /** Maximum body size. It exceeds the message size limit, because JSON is larger than protobuf. */
  readonly bodyBytesMax: number;
  /** Accounts for the response data buffered for slow clients, across all of the member's HTTP servers. */
  readonly unsent: UnsentBytes;
}

const slowClientCheckMs = 4000;

export class HttpServer {
  readonly #options: HttpServerOptions;
  readonly #listener: HttpListener;
  /** Serves the edge's channels, which uWebSockets.js cannot. Without that, it is also `#listener`. */
  readonly #nodeListener: NodeListener;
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
    this.#nodeListener = new NodeListener(listenerOptions);
    this.#listener = uws === undefined ? this.#nodeListener : new UwsListener(uws, listenerOptions);
  }

  async listen(path: string): Promise<void> {
    await this.#listener.listen(path);
    const checkSlowClients = (): void => this.#options.unsent.check(performance.now());
    this.#timer ??= setInterval(checkSlowClients, slowClientCheckMs).unref();
  }

  /** Serves a connection that the edge has opened as a channel. The caller must close it. */
  serve(connection: Duplex): void {
    void this.#nodeListener.serve(connection);
  }

  close(): void {
    clearInterval(this.#timer);
    for (const listener of new Set([this.#listener, this.#nodeListener])) listener.close();
  }

  #accept(exchange: Exchange): void {
    if (this.#options.handlers.bodyOf(exchange) === "pieces") return void this.#respond(exchange);
    const chunks: Uint8Array[] = [];
    let length = 0;
    exchange.onBody((chunk, isLast) => {
      length += chunk.length;
      if (length > this.#options.bodyBytesMax) {
        // Read and discard the rest of the body. Otherwise a client that is still sending would see a broken connection
        // instead of the response.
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

  /** Runs the handler. An exception is a bug in the server and yields status 500. */
  async #handle(request: HttpRequest): Promise<HttpResponse | undefined> {
    try {
      return await this.#options.handlers.handle(request);
    } catch (error) {
      this.#options.logger.error("HTTP handler failed", { path: request.path, error });
      return plainError(500, "Internal Server Error");
    }
  }
}
