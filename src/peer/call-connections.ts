/**
 * Opens and accepts the connections on which a member forwards its clients' calls. Each begins with a CONNECT request
 * on the peer port, which must come from a member (see caller-proof.ts) because it gives access to the client API.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { memberIdText } from "../state/membership/index.js";
import type { CallerCheck } from "./caller-check.js";
import type { PeerHandler } from "./network.js";
import { advertisesTenants, extensionHeaders, PeerUrls } from "./peer-client.js";
import type { PeerRpcOptions } from "./peer-rpc-client.js";

/** The request target, which must have the form of a host and a port. That domain never resolves. */
const target = "calls.etcd-ts.invalid:1";

interface Acceptor {
  /** Null until the member has started. */
  readonly member: PeerHandler | null;
  readonly callers: CallerCheck;
  readonly idleTimeoutMs: number;
}

export class CallConnections {
  readonly #open = new Set<Duplex>();
  #isClosed = false;

  /** Tries each URL in turn. Resolves with null if none accepts the connection. */
  async open(peerUrls: readonly string[], options: PeerRpcOptions): Promise<Duplex | null> {
    for (const url of peerUrls) {
      const connection = await options.ownRequests
        .withProof(target, (proof) => connectTo(url, { ...options, headers: { ...options.headers, ...proof } }))
        .catch(() => null);
      if (connection !== null) return this.#track(connection) ? connection : null;
    }
    return null;
  }

  async accept(request: IncomingMessage, socket: Duplex, { member, callers, idleTimeoutMs }: Acceptor): Promise<void> {
    if (!this.#track(socket)) return;
    const timer = setTimeout(() => socket.destroy(), idleTimeoutMs);
    socket.once("close", () => clearTimeout(timer));
    if (member?.serveForwarded === undefined || request.url !== target) return refuse(socket, "404 Not Found");
    const isOfCluster = request.headers["x-etcd-cluster-id"] === memberIdText(member.clusterId);
    if (!isOfCluster || !(await callers.isMember(member, request))) {
      callers.logRejection(request);
      return refuse(socket, "401 Unauthorized");
    }
    if (socket.destroyed) return;
    const fields = Object.entries(extensionHeaders).map(([name, value]) => `${name}: ${String(value)}\r\n`);
    socket.write(`HTTP/1.1 200 OK\r\n${fields.join("")}\r\n`);
    member.serveForwarded(socket);
    socket.on("data", () => timer.refresh());
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#open) connection.destroy();
  }

  /** Returns false, and destroys the connection, if the network has been closed. */
  #track(connection: Duplex): boolean {
    this.#open.add(connection);
    connection.on("error", () => {}).once("close", () => this.#open.delete(connection));
    if (this.#isClosed) connection.destroy();
    return !connection.destroyed;
  }
}

function refuse(socket: Duplex, status: string): void {
  socket.end(`HTTP/1.1 ${status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n`);
  socket.resume();
}

function connectTo(url: string, { dialer, headers, timeoutMs }: PeerRpcOptions): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const request = new PeerUrls([url], dialer).request({ method: "CONNECT", path: target, headers });
    const timer = setTimeout(() => request.destroy(new Error("timed out")), timeoutMs);
    request.once("close", () => clearTimeout(timer));
    request.on("error", reject);
    request.once("connect", (response, socket) => {
      clearTimeout(timer);
      if (response.statusCode === 200 && advertisesTenants(response.headers)) return resolve(socket);
      socket.destroy();
      reject(new Error(`refused with status ${response.statusCode}`));
    });
    request.end();
  });
}
