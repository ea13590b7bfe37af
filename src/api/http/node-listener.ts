/**
 * The listener for the edge's channels, and the fallback for when no uWebSockets.js binary loads: Node's HTTP server,
 * with WebSockets from the `ws` package. Both are imported at the first use, so that they use no memory otherwise.
 * Thread: HTTP.
 */
import type { IncomingMessage, Server, ServerOptions } from "node:http";
import type { Duplex } from "node:stream";
import type { WebSocketServer } from "ws";
import type { HttpListener, ListenerOptions } from "./http-listener.js";
import { headOf, NodeExchange, nodeServerOptions, renamedUpgradeHeader } from "./node-exchange.js";
import { NodeWebSocket } from "./node-web-socket.js";
import { type SocketData, webSocketBehavior } from "./web-socket.js";

export class NodeListener implements HttpListener {
  readonly #options: ListenerOptions;
  #server: Promise<Server> | undefined;
  readonly #behavior: ReturnType<typeof webSocketBehavior>;
  #webSockets: WebSocketServer | undefined;
  /** Upgraded connections, which the HTTP server no longer tracks. */
  readonly #upgraded = new Set<Duplex>();

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#behavior = webSocketBehavior(options);
  }

  async listen(path: string): Promise<void> {
    const server = await (this.#server ??= this.#createServer());
    await new Promise<void>((resolve, reject) => {
      const fail = (cause: Error): void => reject(new Error(`cannot listen for HTTP on ${path}`, { cause }));
      server.once("error", fail).listen(path, () => {
        server.off("error", fail);
        resolve();
      });
    });
  }

  /** Serves a connection that does not come from the listening socket. */
  async serve(connection: Duplex): Promise<void> {
    const server = await (this.#server ??= this.#createServer());
    if (!connection.destroyed) server.emit("connection", connection);
  }

  async #createServer(): Promise<Server> {
    const [{ createServer }, { WebSocketServer }] = await Promise.all([import("node:http"), import("ws")]);
    this.#webSockets ??= webSocketServer(WebSocketServer, this.#behavior.maxPayloadLength);
    const { accept, handlers, unsent } = this.#options;
    // Node 24.9 and later call this. Older versions emit "upgrade" unconditionally, so those requests are parsed again.
    const shouldUpgradeCallback = (request: IncomingMessage): boolean => handlers.acceptsWebSocket(headOf(request));
    const server = createServer(
      { ...nodeServerOptions, shouldUpgradeCallback } as ServerOptions,
      (request, response) => {
        accept(new NodeExchange(request, response, unsent));
      },
    );
    server.on("upgrade", (request, socket, rest) => {
      if (!this.#upgrade(request, socket, rest)) reparseAsHttp(server, request, socket, rest);
    });
    return server;
  }

  close(): void {
    void this.#server?.then((server) => server.close().closeAllConnections());
    for (const socket of this.#upgraded) socket.destroy();
  }

  /** Upgrades the connection to a WebSocket if the request qualifies, and returns whether it did. */
  #upgrade(request: IncomingMessage, socket: Duplex, rest: Buffer): boolean {
    const { handlers } = this.#options;
    const head = headOf(request);
    if (!handlers.acceptsWebSocket(head)) return false;
    // `ws` parses these headers more strictly than Go does. They have already been validated.
    Object.assign(request.headers, { upgrade: "websocket", "sec-websocket-version": "13" });
    delete request.headers["sec-websocket-protocol"];
    this.#upgraded.add(socket);
    socket.once("close", () => this.#upgraded.delete(socket));
    this.#webSockets?.handleUpgrade(request, socket, rest, (webSocket) => {
      const data: SocketData = { head, bodyUse: handlers.bodyOf({ method: "POST", path: head.path }) };
      new NodeWebSocket(webSocket, data, this.#behavior);
    });
    return true;
  }
}

function webSocketServer(Server: typeof WebSocketServer, maxPayload: number): WebSocketServer {
  const server = new Server({ noServer: true, clientTracking: false, maxPayload });
  server.on("headers", (lines: string[], request) => {
    const protocol = request.headersDistinct["sec-websocket-protocol"]?.[0] ?? "";
    if (protocol.startsWith("Bearer")) lines.push("Sec-WebSocket-Protocol: Bearer");
  });
  return server;
}

/**
 * Feeds a request back to the server with its Upgrade header renamed. Older Node versions stop parsing HTTP at every
 * request with that header, including one that only offers HTTP/2 (`curl --http2`) and has a body.
 */
function reparseAsHttp(server: Server, request: IncomingMessage, socket: Duplex, rest: Buffer): void {
  const { method, url, httpVersion, rawHeaders } = request;
  let head = `${method} ${url} HTTP/${httpVersion}\r\n`;
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i]!;
    head += `${name.toLowerCase() === "upgrade" ? renamedUpgradeHeader : name}: ${rawHeaders[i + 1]}\r\n`;
  }
  socket.unshift(Buffer.concat([Buffer.from(`${head}\r\n`, "latin1"), rest]));
  server.emit("connection", socket);
}
