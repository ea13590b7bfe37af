/**
 * Connections of Node's own HTTP server, and WebSockets of the package `ws`: for where no binary of uWebSockets.js
 * loads. Both are loaded at the first `listen`, since the memory that they take is wasted elsewhere.
 * Thread: the HTTP worker's.
 */
import type { IncomingMessage, Server, ServerOptions } from "node:http";
import type { Duplex } from "node:stream";
import type { WebSocketServer } from "ws";
import type { HttpListener, ListenerOptions } from "./http-listener.js";
import { headOf, NodeExchange, renamedUpgradeHeader } from "./node-exchange.js";
import { NodeWebSocket } from "./node-web-socket.js";
import type { PendingResponse } from "./unsent-bytes.js";
import { type SocketData, webSocketBehavior } from "./web-socket.js";

/** The edge has seen to it that heads are neither too long nor too late; all else may take as long as it likes. */
const serverOptions: ServerOptions = {
  maxHeaderSize: 2 << 20,
  headersTimeout: 0,
  requestTimeout: 0,
  keepAliveTimeout: 0,
  requireHostHeader: false,
};

export class NodeListener implements HttpListener {
  readonly pending = new Set<PendingResponse>();
  readonly #options: ListenerOptions;
  readonly #servers: Server[] = [];
  readonly #behavior: ReturnType<typeof webSocketBehavior>;
  #webSockets: WebSocketServer | undefined;
  /** The HTTP server forgets a connection that has become a WebSocket's. */
  readonly #upgraded = new Set<Duplex>();

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#behavior = webSocketBehavior(options);
  }

  async listen(path: string): Promise<void> {
    const [{ createServer }, { WebSocketServer }] = await Promise.all([import("node:http"), import("ws")]);
    this.#webSockets ??= webSocketServer(WebSocketServer, this.#behavior.maxPayloadLength);
    const { accept, handlers, unsent } = this.#options;
    // Node 24.9 and later ask this; what older ones hand over unasked is read again.
    const shouldUpgradeCallback = (request: IncomingMessage): boolean => handlers.acceptsWebSocket(headOf(request));
    const server = createServer({ ...serverOptions, shouldUpgradeCallback } as ServerOptions, (request, response) => {
      accept(new NodeExchange(request, response, { pending: this.pending, unsent }));
    });
    server.on("upgrade", (request, socket, rest) => {
      if (!this.#upgrade(request, socket, rest)) reparseAsHttp(server, request, socket, rest);
    });
    this.#servers.push(server);
    await new Promise<void>((resolve, reject) => {
      const fail = (cause: Error): void => reject(new Error(`cannot listen for HTTP on ${path}`, { cause }));
      server.once("error", fail).listen(path, () => {
        server.off("error", fail);
        resolve();
      });
    });
  }

  close(): void {
    for (const server of this.#servers.splice(0)) {
      server.close();
      server.closeAllConnections();
    }
    for (const socket of this.#upgraded) socket.destroy();
  }

  /** Whether the connection is a WebSocket's now. */
  #upgrade(request: IncomingMessage, socket: Duplex, rest: Buffer): boolean {
    const { handlers } = this.#options;
    const head = headOf(request);
    if (!handlers.acceptsWebSocket(head)) return false;
    // `ws` reads these fields more strictly than Go does; they have been looked at.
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
 * Older Nodes take each request that names another protocol out of HTTP, also one that offers HTTP/2 (`curl --http2`)
 * and has a body. They get it once more, with that field under another name.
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
