/**
 * The HTTP server on the peer port, which serves Raft messages, streams, snapshots and peer RPCs. It listens from the
 * start, so that a port conflict is reported immediately. Requests are queued until `attach` supplies the local member
 * that handles them.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { pipeline } from "node:stream/promises";
import type { Logger } from "../platform/base/index.js";
import { listenTcp, type PeerSockets } from "../platform/native/index.js";
import { compareMajorMinor, memberIdText, parseVersion, serverVersionText } from "../state/membership/index.js";
import { ProtoError } from "../proto/index.js";
import type { Message } from "../raft/index.js";
import type { CallerCheck } from "./caller-check.js";
import { confirmPath, type OwnRequests } from "./caller-proof.js";
import { decodeMessage } from "./message-codec.js";
import { fromWire, type WireMessage } from "./wire-message.js";
import { fromLabel, type PeerMetrics } from "./metrics.js";
import type { PeerHandler } from "./network.js";
import type { PeerAddress } from "./peer-address.js";
import {
  historyHeader,
  historyHeaders,
  httpHead,
  relayToHeader,
  idOf,
  minClusterVersion,
  minClusterVersionOfEtcdTs,
  extensionHeaders,
  pathOf,
  isFromEtcdTs,
  wholeBody,
} from "./peer-client.js";
import {
  errorResponse,
  viewResponse,
  handlePeerRpc,
  methodNotAllowed,
  pathNotFound,
  unconfirmedCaller,
  type PeerResponse,
  type RpcHandler,
} from "./peer-routes.js";
import { viewPath, type MemberView, type PeerRpcCallback, type PeerRpcRequest, type PeerTopic } from "./peer-rpc.js";
import type { PeerTls } from "./peer-tls.js";
import {
  clusterMismatch,
  historyMismatch,
  incompatibleVersion,
  removedSender,
  wrongReceiver,
} from "./peer-error-texts.js";
import { SnapshotBody } from "./snapshot-body.js";
import type { StreamKind } from "./stream-codec.js";
import type { StreamRequest } from "./stream-writer.js";

/** Same as etcd's ReadTimeout for the peer port. */
const requestMsMax = 5 * 60_000;
/** A snapshot may take longer than `requestMsMax`, as long as this many bytes arrive in each such period. */
const snapshotBytesMin = 64 << 20;
const headersMsMax = 60_000;
const messageBytesMax = 512 << 20;
/** Maximum number of concurrent database downloads by peers that have lost their own. */
const storesMax = 4;
const claimBytesMax = 1024;

/** The server's interface to the set of peers, which receives the incoming streams. */
export interface PeerStreams {
  isPeer(id: bigint): boolean;
  /**
   * Whether peers must support tenant settings (etcd-ts's quotas and rate limits). See `PeerNetwork.requireTenants`.
   */
  readonly requiresTenants: boolean;
  /** See `PeerNetwork.requireReplacement`. */
  readonly requiresReplacement: boolean;
  /** Called when a peer opens a stream to receive this member's messages. */
  attachStream(from: bigint, kind: StreamKind, request: StreamRequest): void;
  /** Called with a Raft message for this member that has arrived in a POST request. */
  posted(message: Message): void;
  /** Passes a peer's request on to member `to`, which that peer cannot reach. */
  relayRequest<T extends PeerTopic>(to: bigint, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void;
  /** Called when a sender, which may not be a known member yet, advertises its peer URLs. */
  notePeerUrls(from: bigint, peerUrls: readonly string[]): void;
}

interface PeerServerOptions {
  readonly streams: PeerStreams;
  readonly logger: Logger;
  readonly metrics: PeerMetrics;
  /** The value of --raft-read-timeout, after which an idle connection is closed. */
  readonly idleTimeoutMs: number;
  readonly tls: PeerTls;
  readonly ownRequests: OwnRequests;
  readonly callers: CallerCheck;
  readonly sockets: PeerSockets;
}

export class PeerServer {
  readonly #options: PeerServerOptions;
  readonly #servers: Server[] = [];
  #member: PeerHandler | null = null;
  /** The response to GET /members/view until `attach`. */
  #announced: MemberView | null = null;
  readonly #waiting = new Set<() => void>();
  readonly #snapshotBodies = new WeakMap<IncomingMessage, SnapshotBody>();
  #stores = 0;

  constructor(options: PeerServerOptions) {
    this.#options = options;
  }

  /** Resolves with the bound port, or 0 for a Unix socket. Rejects with the OS error if the address cannot be bound. */
  async listen(
    address: PeerAddress,
    { isSecure, reusePort }: { isSecure: boolean; reusePort: boolean },
  ): Promise<number> {
    // Node's request timeout cannot be extended for a snapshot.
    const options = { requestTimeout: 0, headersTimeout: headersMsMax, noDelay: true };
    const server = createServer(options, (request, httpResponse) => {
      this.#limitDuration(request);
      // Only a web page sends this header.
      if (request.headers.origin !== undefined) return void httpResponse.writeHead(403).end();
      // Peers call back here to verify that this member sent a request (see caller-proof.ts). Respond without waiting
      // for `attach`, because a member that is being repaired or is rejoining sends such requests before then.
      if (request.method === "POST" && pathOf(request) === confirmPath) void this.#confirm(request, httpResponse);
      else if (this.#announced !== null && pathOf(request) === viewPath)
        respond(httpResponse, viewResponse(this.#announced), this.#announced);
      else this.#handleWhenAttached(request, httpResponse);
    });
    server.keepAliveTimeout = this.#options.idleTimeoutMs;
    this.#servers.push(server);
    if (isSecure && "host" in address) {
      const port = this.#options.tls.listen(address, reusePort, (socket) => server.emit("connection", socket));
      // Node starts enforcing the headers timeout only after this event.
      server.emit("listening");
      return port;
    }
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen("path" in address ? address : listenTcp(address, reusePort), () => {
        server.off("error", reject);
        resolve();
      });
    });
    return "path" in address ? 0 : (server.address() as AddressInfo).port;
  }

  attach(member: PeerHandler): void {
    this.#member = member;
    this.#announced = null;
    // The member sets its peers next. Until then, their streams would be rejected.
    for (const handle of this.#waiting) queueMicrotask(handle);
    this.#waiting.clear();
  }

  /** See `PeerNetwork.announce`. */
  announce(view: MemberView): void {
    this.#announced = view;
  }

  async close(): Promise<void> {
    const closed = this.#servers.map((server) => new Promise((resolve) => server.close(resolve)));
    for (const server of this.#servers) server.closeAllConnections();
    await Promise.all(closed);
  }

  /** Closes the connection of a request whose body arrives too slowly. */
  #limitDuration(request: IncomingMessage): void {
    let checkedBytes = 0;
    const timer = setInterval(() => {
      const bytes = this.#snapshotBodies.get(request)?.bytes ?? 0;
      const isProgressing = bytes - checkedBytes >= snapshotBytesMin;
      checkedBytes = bytes;
      if (isProgressing) return;
      clearInterval(timer);
      if (!request.complete) request.destroy(new Error("i/o timeout"));
    }, requestMsMax).unref();
    request.on("error", () => {}).once("close", () => clearInterval(timer));
  }

  async #confirm(request: IncomingMessage, httpResponse: ServerResponse): Promise<void> {
    const claim = await wholeBody(request, claimBytesMax).catch(() => "");
    httpResponse.writeHead(this.#options.ownRequests.confirm(claim.toString()) ? 204 : 404, extensionHeaders).end();
  }

  #handleWhenAttached(request: IncomingMessage, httpResponse: ServerResponse): void {
    const handle = (): void => void this.#handle(request, httpResponse);
    if (this.#member !== null) return handle();
    this.#waiting.add(handle);
    // A member may wait for its peers indefinitely, while they retry their requests.
    httpResponse.once("close", () => this.#waiting.delete(handle));
  }

  async #handle(request: IncomingMessage, httpResponse: ServerResponse): Promise<void> {
    const member = this.#member!;
    const path = pathOf(request);
    try {
      const response =
        path === "/raft/probing"
          ? probeResponse(member, request)
          : path === "/raft" || path.startsWith("/raft/")
            ? await this.#raft(member, path, request, httpResponse)
            : path === "/members/snapshot" && isFromEtcdTs(request.headers)
              ? await this.#sendStore(member, request, httpResponse)
              : await handlePeerRpc(member, request, this.#options.callers, this.#leaseHandler(member, request));
      if (response !== null) respond(httpResponse, response, member);
    } catch (error) {
      // The peer disconnected in the middle of its request.
      this.#options.logger.warn("failed to read Raft message", { error: (error as Error).message });
      httpResponse.destroy();
    }
  }

  /** Returns the handler of a lease request: this member, or the leader to which the sender wants it relayed. */
  #leaseHandler(member: PeerHandler, { headers }: IncomingMessage): RpcHandler {
    const to = idOf(headers[relayToHeader]);
    if (to === null) return member;
    return { handleRequest: (request, done) => this.#options.streams.relayRequest(to, request, done) };
  }

  /** Handles a request under /raft. Returns null if the response has already been started, as for a stream. */
  async #raft(
    member: PeerHandler,
    path: string,
    request: IncomingMessage,
    httpResponse: ServerResponse,
  ): Promise<PeerResponse | null> {
    const isStream = path.startsWith("/raft/stream/");
    const method = isStream ? "GET" : "POST";
    if (!isStream && path !== "/raft" && path !== "/raft/snapshot") return pathNotFound;
    if (request.method !== method) return methodNotAllowed(method);
    const mismatch = this.#mismatch(member, request);
    if (mismatch !== null) return errorResponse(412, mismatch);
    if (isOfOtherHistory(member, request))
      return { ...errorResponse(412, historyMismatch), headers: historyHeaders(member) };
    if (isStream) return this.#stream(member, path, request, httpResponse);
    this.#recordPeerUrls(request);
    return path === "/raft" ? this.#message(member, request) : this.#snapshot(member, request);
  }

  /** Returns the reason why the sender cannot be in the same cluster as this member, or null if it can. */
  #mismatch(member: PeerHandler, { headers }: IncomingMessage): string | null {
    const versionOf = (name: string) => parseVersion(String(headers[name] ?? "2.0.0")) ?? parseVersion("2.0.0")!;
    const [server, minCluster] = [versionOf("x-server-version"), versionOf("x-min-cluster-version")];
    const clusterId = headers["x-etcd-cluster-id"];
    const fields = {
      "local-member-id": memberIdText(member.memberId),
      "local-member-cluster-id": memberIdText(member.clusterId),
      "local-member-server-version": serverVersionText,
      "local-member-server-minimum-cluster-version": minClusterVersion,
      "remote-peer-server-name": headers["x-server-from"],
      "remote-peer-server-version": headers["x-server-version"],
      "remote-peer-server-minimum-cluster-version": headers["x-min-cluster-version"],
    };
    const { requiresTenants, requiresReplacement } = this.#options.streams;
    if (requiresTenants && !isFromEtcdTs(headers)) {
      this.#options.logger.warn("rejected a peer that does not support this cluster's tenant settings", fields);
      return incompatibleVersion;
    }
    if (requiresReplacement && !isFromEtcdTs(headers)) {
      this.#options.logger.warn("rejected a peer that does not support the replacement of a member", fields);
      return incompatibleVersion;
    }
    const isTooOld = compareMajorMinor(server, parseVersion(minClusterVersion)!) < 0;
    const isTooNew = compareMajorMinor(minCluster, parseVersion(serverVersionText)!) > 0;
    const isExtension = minCluster.major === parseVersion(minClusterVersionOfEtcdTs)!.major;
    if (isTooOld || (isTooNew && !isExtension)) {
      this.#options.logger.warn("failed version compatibility check", fields);
      return incompatibleVersion;
    }
    if (clusterId === memberIdText(member.clusterId)) return null;
    this.#options.logger.warn("request cluster ID mismatch", { ...fields, "remote-peer-cluster-id": clusterId });
    return clusterMismatch;
  }

  #stream(
    member: PeerHandler,
    path: string,
    request: IncomingMessage,
    httpResponse: ServerResponse,
  ): PeerResponse | null {
    const [, kind, name] = /^\/raft\/stream\/(msgapp|message)\/([^/]*)$/.exec(path) ?? [];
    if (kind === undefined) return errorResponse(404, "invalid path");
    const from = idOf(name);
    if (from === null) return errorResponse(404, "invalid from");
    const { logger, streams } = this.#options;
    const fields = {
      "local-member-id": memberIdText(member.memberId),
      "remote-peer-id-from": memberIdText(from),
      "cluster-id": memberIdText(member.clusterId),
    };
    if (member.isRemoved(from)) {
      logger.warn("rejected stream from remote peer because it was removed", fields);
      return errorResponse(410, "removed member");
    }
    if (!streams.isPeer(from)) {
      // The sender belongs to another cluster, or this member has not yet applied its addition.
      this.#recordPeerUrls(request, from);
      logger.warn("failed to find remote peer in cluster", fields);
      return errorResponse(404, "error sender not found");
    }
    const to = request.headers["x-raft-to"];
    if (to !== memberIdText(member.memberId)) {
      logger.warn("ignored streaming request; ID mismatch", { ...fields, "remote-peer-id-header": to });
      return errorResponse(412, "to field mismatch");
    }
    const { socket } = httpResponse;
    // The response has no socket while an earlier one on the same connection is unfinished.
    if (socket === null) return errorResponse(400, "a stream request cannot be pipelined");
    streams.attachStream(from, kind as StreamKind, this.#streamRequestOf(member, request, socket));
    return null;
  }

  #streamRequestOf(member: PeerHandler, { httpVersion, headers }: IncomingMessage, socket: Socket): StreamRequest {
    const { sockets, tls } = this.#options;
    const isChunked = httpVersion !== "1.0";
    const framing = isChunked ? { "Transfer-Encoding": "chunked" } : { Connection: "close" };
    const head = httpHead("HTTP/1.1 200 OK", { ...streamHeaders(member), Date: new Date().toUTCString(), ...framing });
    return {
      isChunked,
      runsEtcdTs: isFromEtcdTs(headers),
      accept: (listener) => {
        const stream = sockets.open(listener);
        stream.write(head, head.length);
        tls.handOver(socket, stream);
        return stream;
      },
    };
  }

  async #sendStore(
    member: PeerHandler,
    request: IncomingMessage,
    httpResponse: ServerResponse,
  ): Promise<PeerResponse | null> {
    if (request.method !== "GET") return methodNotAllowed("GET");
    const { callers } = this.#options;
    if (!(await callers.isMember(member, request))) return unconfirmedCaller(callers, request);
    if (this.#stores >= storesMax) return errorResponse(503, "too many concurrent database downloads");
    this.#stores++;
    try {
      const store = await member.openStore();
      httpResponse.writeHead(200, { "Content-Type": "application/octet-stream" });
      await pipeline(store, httpResponse);
      return null;
    } catch (error) {
      this.#options.logger.warn("failed to send the database to a peer", { error: (error as Error).message });
      httpResponse.destroy();
      return null;
    } finally {
      this.#stores--;
    }
  }

  #recordPeerUrls({ headers }: IncomingMessage, from = idOf(headers["x-server-from"])): void {
    const urls = headers["x-peerurls"];
    if (from !== null && typeof urls === "string" && urls !== "")
      this.#options.streams.notePeerUrls(from, urls.split(","));
  }

  async #message(member: PeerHandler, request: IncomingMessage): Promise<PeerResponse> {
    const body = await wholeBody(request, messageBytesMax);
    const wire = decoded(body);
    const { metrics } = this.#options;
    if (wire === null) {
      metrics.receivedFailures.with({ From: request.socket.remoteAddress ?? "" }).inc();
      return errorResponse(400, "error unmarshalling raft message");
    }
    metrics.receivedBytes.with(fromLabel(wire.from)).inc(body.length);
    const rejection = this.#checkAddressing(member, wire);
    if (rejection !== null) return rejection;
    const message = fromWire(wire);
    if (message !== null) this.#options.streams.posted(message);
    return { status: 204, body: "" };
  }

  /**
   * Returns an error response if the sender was removed or the message is addressed to another member. Only the first
   * case may use status 403, because etcd members interpret any 403 as their own removal.
   */
  #checkAddressing(member: PeerHandler, { from, to }: WireMessage): PeerResponse | null {
    const type = "application/json";
    if (member.isRemoved(from)) return { status: 403, type, body: removedSender };
    return to === member.memberId ? null : { status: 412, type, body: wrongReceiver };
  }

  async #snapshot(member: PeerHandler, request: IncomingMessage): Promise<PeerResponse> {
    const { metrics } = this.#options;
    const startMs = performance.now();
    const body = new SnapshotBody(request);
    this.#snapshotBodies.set(request, body);
    const head = decoded(await body.head());
    if (head === null) return errorResponse(400, "failed to decode raft message");
    const from = fromLabel(head.from);
    const message = fromWire(head);
    if (message?.kind !== "snapshot") return errorResponse(400, "wrong raft message type");
    const rejection = this.#checkAddressing(member, head);
    if (rejection !== null) return rejection;
    metrics.snapshotsReceiving.with(from).inc();
    try {
      await member.receiveSnapshot(message, body.file());
      metrics.receivedBytes.with(from).inc(body.bytes);
      metrics.snapshotsReceived.with(from).inc();
      metrics.snapshotReceiveSeconds.with(from).observe((performance.now() - startMs) / 1000);
      return { status: 204, body: "" };
    } catch (error) {
      metrics.snapshotsNotReceived.with(from).inc();
      return errorResponse(500, `failed to save KV snapshot (${(error as Error).message})`);
    } finally {
      metrics.snapshotsReceiving.with(from).dec();
    }
  }
}

function probeResponse({ guard, isOffline }: PeerHandler, { headers }: IncomingMessage): PeerResponse {
  const report = { ...(isFromEtcdTs(headers) && guard?.report()), ...(isOffline === true && { offline: true }) };
  return { status: 200, body: `${JSON.stringify({ OK: true, Now: new Date().toISOString(), ...report })}\n` };
}

/** Returns whether the guard rejects a Raft request. A member that this cluster has removed is told so instead. */
function isOfOtherHistory(member: PeerHandler, { headers }: IncomingMessage): boolean {
  const isRemoved = member.isRemoved(idOf(headers["x-server-from"]) ?? 0n);
  return member.guard?.admits(headers[historyHeader]?.toString(), { isRemoved }) === false;
}

const streamHeaders = ({ clusterId, guard }: PeerHandler) => ({
  "X-Server-Version": serverVersionText,
  "X-Etcd-Cluster-Id": memberIdText(clusterId),
  ...extensionHeaders,
  ...historyHeaders({ guard }),
  // Without this header, nginx would hold messages back until its buffer is full.
  "X-Accel-Buffering": "no",
});

function decoded(bytes: Uint8Array): WireMessage | null {
  try {
    return decodeMessage(bytes);
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}

function respond(httpResponse: ServerResponse, response: PeerResponse, member: Pick<PeerHandler, "clusterId">): void {
  const { status, type, body, allow } = response;
  const headers = {
    "X-Etcd-Cluster-Id": memberIdText(member.clusterId),
    ...extensionHeaders,
    ...(status !== 204 && { "Content-Type": type ?? "text/plain; charset=utf-8" }),
    ...(status >= 400 && type === undefined && { "X-Content-Type-Options": "nosniff" }),
    ...(allow !== undefined && { Allow: allow }),
    ...response.headers,
  };
  httpResponse.writeHead(status, headers);
  httpResponse.end(body);
}
