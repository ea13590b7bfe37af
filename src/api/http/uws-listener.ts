/**
 * The listener that uses uWebSockets.js. It accepts HTTP requests, and passes WebSockets to `web-socket.ts`.
 * Invariant: a response object is used only while its client is connected.
 * Thread: HTTP.
 */
import type { HttpListener, ListenerOptions } from "./http-listener.js";
import { UwsExchange } from "./uws-exchange.js";
import type { Uws, UwsApp, UwsListenSocket, UwsRequest, UwsResponse } from "./uws.js";
import { type SocketData, webSocketBehavior } from "./web-socket.js";

/**
 * Interval at which idle timeouts are reset. uWebSockets.js closes connections after ten idle seconds, but Go's server
 * does not.
 */
const idleResetIntervalMs = 4000;

export class UwsListener implements HttpListener {
  /**
   * The exchanges whose client is still sending its request or reading the response. uWebSockets.js does not report
   * when the client has received everything.
   */
  readonly #pending = new Set<UwsExchange>();
  readonly #uws: Uws;
  readonly #options: ListenerOptions;
  readonly #app: UwsApp;
  readonly #sockets: object[] = [];
  #timer: NodeJS.Timeout | undefined;

  constructor(uws: Uws, options: ListenerOptions) {
    this.#uws = uws;
    this.#options = options;
    this.#app = uws.App();
    const { handlers } = options;
    this.#app.ws("/*", {
      ...webSocketBehavior(options),
      upgrade: (response, request, context) => {
        const exchange = this.#exchange(response, request);
        if (!handlers.acceptsWebSocket(exchange)) return this.#accept(response, exchange);
        const protocol = exchange.header("sec-websocket-protocol").startsWith("Bearer") ? "Bearer" : "";
        const data: SocketData = { head: exchange, bodyUse: handlers.bodyOf({ method: "POST", path: exchange.path }) };
        response.upgrade(data, exchange.header("sec-websocket-key"), protocol, "", context);
      },
    });
    this.#app.any("/*", (response, request) => this.#accept(response, this.#exchange(response, request)));
  }

  async listen(path: string): Promise<void> {
    const socket = await new Promise<UwsListenSocket>((done) => this.#app.listen_unix(done, path));
    if (!socket) throw new Error(`cannot listen for HTTP on ${path}`);
    this.#sockets.push(socket);
    this.#timer ??= setInterval(() => {
      for (const exchange of this.#pending) exchange.resetIdleTimeout();
    }, idleResetIntervalMs).unref();
  }

  close(): void {
    clearInterval(this.#timer);
    const closeSocket = this.#uws.us_listen_socket_close ?? this.#uws.closeSocket;
    for (const socket of this.#sockets.splice(0)) closeSocket?.(socket);
    this.#app.close();
  }

  #exchange(response: UwsResponse, request: UwsRequest): UwsExchange {
    const { bodyBytesMax, unsent } = this.#options;
    return new UwsExchange(response, request, { pending: this.#pending, unsent, bodyBytesMax });
  }

  #accept(response: UwsResponse, exchange: UwsExchange): void {
    exchange.bodyStarted();
    response.onData((chunk, isLast) => {
      if (isLast) exchange.bodyEnded();
      exchange.feed(new Uint8Array(chunk), isLast);
    });
    this.#options.accept(exchange);
  }
}
