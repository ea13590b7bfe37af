/**
 * The production `PeerNetwork`. It speaks etcd's rafthttp protocol, so etcd-ts and etcd members can form one cluster.
 * It reaches each peer by its peer URLs, and delivers incoming messages to the attached member.
 */
import type { Logger } from "../platform/base/index.js";
import { memberIdText, type Member } from "../state/membership/index.js";
import type { Registry } from "../platform/metrics/index.js";
import { PeerSockets, type WalHandle } from "../platform/native/index.js";
import type { Acknowledgment, Message } from "../raft/index.js";
import type { TlsFiles } from "../platform/tls/index.js";
import { CallerCheck } from "./caller-check.js";
import { OwnRequests } from "./caller-proof.js";
import { PeerMetrics } from "./metrics.js";
import type { PeerHandler, PeerNetwork, SnapshotBytes } from "./network.js";
import { identityHeaders, extensionHeaders, relayToHeader, type LocalMember } from "./peer-client.js";
import type { PeerAddress } from "./peer-address.js";
import { PeerAgent, PeerDialer } from "./peer-dialer.js";
import { PeerServer, type PeerStreams } from "./peer-server.js";
import { PeerTls } from "./peer-tls.js";
import { callPeer, confirmAt, type PeerRpcOptions } from "./peer-rpc-client.js";
import type { MemberView, PeerRpcCallback, PeerRpcRequest, PeerRpcResponse, PeerTopic } from "./peer-rpc.js";
import { RemotePeer } from "./remote-peer.js";
import { fetchStore } from "./store-download.js";
import type { StreamKind } from "./stream-codec.js";
import { keepAlivesPerTimeout } from "./stream-reader.js";
import type { StreamRequest } from "./stream-writer.js";

interface HttpNetworkOptions {
  /** This member's advertised peer URLs. */
  readonly peerUrls: readonly string[];
  /**
   * Timeouts of peer RPCs: the default, and a longer one for RPCs that hash the store or wait for Raft. See
   * `PeerRpcOptions`.
   */
  readonly timeoutMs: number;
  readonly workTimeoutMs: number;
  /** The value of --raft-read-timeout. */
  readonly idleTimeoutMs: number;
  /** Time without a heartbeat response after which a leader looks for a relay. */
  readonly silenceMs: number;
  readonly logger: Logger;
  readonly registry: Registry;
  /** TLS certificates for https:// URLs. */
  readonly tls?: TlsFiles | null;
  /** Source address for outgoing connections. By default the OS chooses. */
  readonly localAddress?: string | undefined;
  /** Sets SO_REUSEPORT on the listeners. */
  readonly reusePort?: boolean;
}

/**
 * Maximum number of non-member peers (etcd's "remotes"). These are new members that this member must be able to reach
 * before it has applied their addition.
 */
const nonMembersMax = 16;
/** Maximum number of connections to one peer for requests other than Raft messages. */
const requestConnectionsMax = 128;
/** The peer RPCs that follow the route of Raft messages. A follower needs them to serve its clients. */
const relayedTopics: ReadonlySet<PeerTopic> = new Set(["renewLease", "leaseTimeToLive"]);

export class HttpNetwork implements PeerNetwork, PeerStreams {
  readonly #options: HttpNetworkOptions;
  readonly #metrics: PeerMetrics;
  readonly #server: PeerServer;
  readonly #tls: PeerTls;
  readonly #dialer: PeerDialer;
  readonly #agent: PeerAgent;
  readonly #ownRequests = new OwnRequests();
  readonly #sockets = new PeerSockets(() => this.#deliver());
  readonly #keepAliveTimer: NodeJS.Timeout;
  readonly #peers = new Map<bigint, RemotePeer>();
  readonly #unflushed: RemotePeer[] = [];
  #member: PeerHandler | null = null;
  #local: LocalMember | null = null;
  /** Messages from the streams that have not been delivered yet. */
  #received: Message[] = [];
  #followsWal = false;
  #isClosed = false;
  requiresTenants = false;
  requiresReplacement = false;

  constructor(options: HttpNetworkOptions) {
    const { logger, registry, idleTimeoutMs, tls = null, localAddress } = options;
    this.#options = options;
    this.#metrics = new PeerMetrics(registry);
    this.#tls = new PeerTls(tls, logger);
    this.#dialer = new PeerDialer(this.#tls, localAddress);
    // Idle connections time out, because one to a host that has vanished would never be closed.
    this.#agent = new PeerAgent({ keepAlive: true, maxSockets: requestConnectionsMax, timeout: idleTimeoutMs });
    const callers = new CallerCheck((peerUrls, claim) => confirmAt(peerUrls, claim, this.#rpcOptions), logger);
    this.#server = new PeerServer({
      streams: this,
      logger,
      metrics: this.#metrics,
      idleTimeoutMs,
      tls: this.#tls,
      ownRequests: this.#ownRequests,
      callers,
      sockets: this.#sockets,
    });
    this.#keepAliveTimer = setInterval(() => {
      for (const peer of this.#peers.values()) peer.keepAlive();
    }, idleTimeoutMs / keepAlivesPerTimeout).unref();
  }

  /** Resolves with the bound port. Rejects with the OS error. */
  listen(address: PeerAddress, isSecure = false): Promise<number> {
    return this.#server.listen(address, { isSecure, reusePort: this.#options.reusePort ?? false });
  }

  attach(member: PeerHandler): void {
    const { memberId, clusterId, guard } = member;
    this.#member = member;
    this.#local = {
      memberId,
      clusterId,
      peerUrls: this.#options.peerUrls,
      requiresEtcdTs: this.requiresTenants || this.requiresReplacement,
      guard,
    };
    this.#server.attach(member);
  }

  announce(view: MemberView): void {
    this.#server.announce(view);
  }

  setMembers(peers: readonly Member[]): void {
    const ids = new Set(peers.map(({ id }) => id));
    for (const [id, peer] of this.#peers) if (!peer.isNonMember && !ids.has(id)) this.#remove(id, peer);
    for (const { id, peerURLs } of peers) {
      const known = this.#peers.get(id);
      if (known?.isNonMember === false) known.setUrls(peerURLs);
      else this.#add(id, peerURLs, false);
    }
  }

  send(message: Message): void {
    const peer = this.#peers.get(message.to);
    if (peer === undefined) return;
    peer.send(message);
    if (!this.#unflushed.includes(peer)) this.#unflushed.push(peer);
  }

  flush(): void {
    while (this.#unflushed.length > 0) this.#unflushed.shift()!.flush();
  }

  hasRoom(id: bigint): boolean {
    return this.#peers.get(id)?.hasRoom === true;
  }

  followWal(wal: WalHandle): void {
    this.#sockets.followWal(wal);
    this.#followsWal = true;
  }

  acknowledgeWhenDurable(acknowledgment: Acknowledgment, walToken: number): boolean {
    const peer = this.#peers.get(acknowledgment.to);
    return this.#followsWal && peer !== undefined && peer.acknowledgeWhenDurable(acknowledgment, walToken);
  }

  sendSnapshot(message: Message, file: SnapshotBytes, done: (error: Error | null) => void): void {
    void callWhenResolved(this.#trySendSnapshot(message, file), done);
  }

  sendRequest<T extends PeerTopic>(member: Member, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    const peer = relayedTopics.has(request.topic) ? this.#peers.get(member.id) : undefined;
    if (peer === undefined) return void callWhenResolved(callPeer(member.peerURLs, request, this.#rpcOptions), done);
    const relay = peer.relay === null ? undefined : this.#peers.get(peer.relay);
    const options = this.#rpcOptions;
    const headers = { ...options.headers, ...(relay && { [relayToHeader]: memberIdText(member.id) }) };
    const finish = (response: PeerRpcResponse<T>): void => {
      // A slow leader looks like a broken link, so its response on the previous path must still count.
      if (peer.pathListeners.delete(retry) || response !== null) done(response);
    };
    const retry = (): void => finish(null);
    peer.pathListeners.add(retry);
    void callWhenResolved(callPeer(relay?.urls ?? member.peerURLs, request, { ...options, headers }), finish);
  }

  relayRequest<T extends PeerTopic>(to: bigint, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    void callWhenResolved(callPeer(this.#peers.get(to)?.urls ?? [], request, this.#rpcOptions), done);
  }

  posted(message: Message): void {
    const sender = this.#peers.get(message.from);
    if (sender === undefined) this.#queue(message);
    else sender.receive(message);
    this.#deliver();
  }

  fetchStore({ peerURLs }: Member, localId: bigint): Promise<SnapshotBytes | null> {
    const headers = { ...extensionHeaders, "X-Server-From": memberIdText(localId) };
    return fetchStore(peerURLs, { ...this.#rpcOptions, headers, idleTimeoutMs: this.#options.idleTimeoutMs });
  }

  requireTenants(isRequired: boolean): void {
    this.requiresTenants = isRequired;
    if (this.#local !== null) this.#local.requiresEtcdTs = isRequired || this.requiresReplacement;
  }

  requireReplacement(isRequired: boolean): void {
    this.requiresReplacement = isRequired;
    if (this.#local !== null) this.#local.requiresEtcdTs = isRequired || this.requiresTenants;
    if (isRequired) for (const peer of this.#peers.values()) if (peer.runsEtcdTs === false) peer.closeStreams();
  }

  runsEtcdTs(id: bigint): boolean | null {
    return this.#peers.get(id)?.runsEtcdTs ?? null;
  }

  acceptsLmdb(id: bigint): boolean {
    return this.#peers.get(id)?.acceptsLmdb === true;
  }

  activeSince(id: bigint): number | null {
    const peer = this.#peers.get(id);
    return peer?.isNonMember === false ? peer.activeSince : null;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const peer of this.#peers.values()) peer.stop();
    this.#peers.clear();
    clearInterval(this.#keepAliveTimer);
    this.#agent.destroy();
    await this.#server.close();
    this.#tls.close();
    this.#sockets.close();
  }

  isPeer(id: bigint): boolean {
    return this.#peers.get(id)?.isNonMember === false;
  }

  notePeerUrls(id: bigint, peerUrls: readonly string[]): void {
    if (this.#peers.has(id)) return;
    const nonMembers = [...this.#peers].filter(([, peer]) => peer.isNonMember);
    if (nonMembers.length >= nonMembersMax) this.#remove(...nonMembers[0]!);
    this.#add(id, peerUrls, true);
  }

  get #rpcOptions(): PeerRpcOptions {
    const headers = this.#local === null ? extensionHeaders : identityHeaders(this.#local);
    const { timeoutMs, workTimeoutMs } = this.#options;
    return {
      timeoutMs,
      workTimeoutMs,
      headers,
      dialer: this.#dialer,
      agent: this.#agent,
      ownRequests: this.#ownRequests,
    };
  }

  /** Sends a snapshot. Resolves with null if the peer has accepted the message and the file, or with the error. */
  async #trySendSnapshot(message: Message, file: SnapshotBytes): Promise<Error | null> {
    const peer = this.#peers.get(message.to);
    if (peer === undefined) return new Error("member not found");
    try {
      await peer.sendSnapshot(message, file);
      return null;
    } catch (error) {
      return error as Error;
    }
  }

  #queue(message: Message): void {
    // Raft would replace its log with a snapshot whose file has not arrived, and the member could not start again.
    if (message.kind !== "snapshot") this.#received.push(message);
  }

  #deliver(): void {
    const messages = this.#received;
    if (messages.length === 0) return;
    this.#received = [];
    this.#member!.receive(messages);
  }

  attachStream(from: bigint, kind: StreamKind, request: StreamRequest): void {
    this.#peers.get(from)!.attach(kind, request);
  }

  #add(id: bigint, peerUrls: readonly string[], isNonMember: boolean): void {
    // A membership change may still be applied during shutdown.
    if (this.#isClosed) return;
    const { logger, idleTimeoutMs, silenceMs, workTimeoutMs } = this.#options;
    const local = this.#local!;
    this.#peers.get(id)?.stop();
    const fields = {
      "local-member-id": memberIdText(local.memberId),
      "remote-peer-id": memberIdText(id),
      "remote-peer-urls": peerUrls,
    };
    const peer = new RemotePeer({
      local,
      id,
      peerUrls,
      handler: this.#member!,
      peers: this.#peers,
      onMessage: (message) => this.#queue(message),
      sockets: this.#sockets,
      dialer: this.#dialer,
      agent: this.#agent,
      logger,
      metrics: this.#metrics,
      idleTimeoutMs,
      silenceMs,
      workTimeoutMs,
      isNonMember,
    });
    this.#peers.set(id, peer);
    logger.info(isNonMember ? "added new remote peer" : "added remote peer", fields);
  }

  #remove(id: bigint, peer: RemotePeer): void {
    peer.stop();
    this.#peers.delete(id);
    if (peer.isNonMember) return;
    this.#options.logger.info("removed remote peer", {
      "local-member-id": memberIdText(this.#local!.memberId),
      "removed-remote-peer-id": memberIdText(id),
    });
  }
}

/**
 * Calls `done` with the promise's result. It runs outside that promise, so an exception from `done` is not mistaken for
 * a failed request.
 */
async function callWhenResolved<T>(promise: Promise<T>, done: (value: T) => void): Promise<void> {
  done(await promise);
}
