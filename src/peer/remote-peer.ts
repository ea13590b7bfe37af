/**
 * The connections to one peer: the streams, and the pipeline for when no stream is open. Each side dials the streams on
 * which it receives. There are two in each direction, one for MsgApp and one for all other messages. While these
 * connections are broken, messages may take the streams of another peer instead (route.ts).
 */
import { randomInt } from "node:crypto";
import type { Agent } from "node:http";
import type { Logger } from "../platform/base/index.js";
import type { PeerSockets } from "../platform/native/index.js";
import { memberIdText } from "../state/membership/index.js";
import type { Acknowledgment, Heartbeat, Message } from "../raft/index.js";
import { fromLabel, toLabel, type PeerMetrics } from "./metrics.js";
import type { PeerHandler, SnapshotBytes } from "./network.js";
import { isFromEtcdTs, identityHeaders, PeerUrls, type LocalMember } from "./peer-client.js";
import { ProposalFilter, ProposalSender } from "./numbered-proposals.js";
import type { PeerDialer } from "./peer-dialer.js";
import { historyMismatch } from "./peer-error-texts.js";
import { PeerStatus } from "./peer-status.js";
import { Pipeline, RemovedError } from "./pipeline.js";
import { Prober } from "./prober.js";
import { Route, type Path } from "./route.js";
import { StreamKind, streamNames } from "./stream-codec.js";
import { StreamReader } from "./stream-reader.js";
import { StreamWriter, type StreamRequest } from "./stream-writer.js";
import { messageName } from "./wire-message.js";

interface RemotePeerOptions {
  readonly local: LocalMember;
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  readonly handler: PeerHandler;
  /** All peers by ID, including this one. */
  readonly peers: ReadonlyMap<bigint, RemotePeer>;
  /** Receives the messages for this member. */
  readonly onMessage: (message: Message) => void;
  readonly sockets: PeerSockets;
  readonly dialer: PeerDialer;
  /** The pool of connections for requests other than Raft messages. */
  readonly agent: Agent;
  readonly logger: Logger;
  readonly metrics: PeerMetrics;
  /** The value of --raft-read-timeout: the inactivity after which a connection is considered dead. */
  readonly idleTimeoutMs: number;
  /** Time without a heartbeat response after which a leader looks for a relay. */
  readonly silenceMs: number;
  /** Time after which no call waits for a proposal any longer. */
  readonly workTimeoutMs: number;
  /**
   * Whether the peer is not a known member yet. Such a peer is reachable through the pipeline only, without streams or
   * probes.
   */
  readonly isNonMember: boolean;
}

/**
 * Time for which ECONNREFUSED counts as evidence that the peer has exited. The streams from the peer are redialed twice
 * within this time.
 */
const connRefusedValidMs = 200;

export class RemotePeer {
  readonly #options: RemotePeerOptions;
  readonly #urls: PeerUrls;
  readonly #status: PeerStatus;
  readonly #pipeline: Pipeline;
  /** The stream for MsgApp, and the one for all other messages. A non-member's are never opened. */
  readonly #appends: StreamWriter;
  readonly #others: StreamWriter;
  readonly #readers: readonly StreamReader[];
  readonly #prober: Prober | null;
  readonly #route: Route;
  /** The result of `Route.path` when it was last acted on. */
  #path: Path = null;
  /** Callbacks of the requests that must be retried if the path changes. */
  readonly pathListeners = new Set<() => void>();
  readonly #proposals: ProposalSender;
  readonly #proposalFilter = new ProposalFilter(randomInt(1, 2 ** 48));
  /** Whether proposals may have been lost with a connection, so that the next heartbeat must cause a resend. */
  #mustResend = false;
  #resentMs = -Infinity;
  /** See `PeerNetwork.runsEtcdTs`. */
  runsEtcdTs: boolean | null = null;
  /**
   * Whether the peer runs etcd-ts, and a stream from it has opened since the last call of `PeerHandler.peerExited`. An
   * etcd member is never reported, because a report can be false. An etcd leader that has only lost its peers confirms
   * lease renewals for up to two election timeouts, and a successor that was elected early would expire those leases.
   */
  #mayReportExit = false;
  /** Time of the last ECONNREFUSED from the peer's port. */
  #refusedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: RemotePeerOptions) {
    const { id, local, logger, metrics, peerUrls, dialer, idleTimeoutMs, isNonMember } = options;
    this.#options = options;
    this.#urls = new PeerUrls(peerUrls, dialer);
    this.#route = new Route({
      silenceMs: options.silenceMs,
      candidates: () =>
        [...options.peers].filter(([, peer]) => peer !== this && peer.#canRelay).map(([other]) => other),
      nowMs: () => performance.now(),
    });
    this.#proposals = new ProposalSender(options.workTimeoutMs);
    this.#status = new PeerStatus({
      localId: local.memberId,
      id,
      logger,
      metrics,
      nowMs: () => performance.now(),
    });
    this.#pipeline = new Pipeline({
      local,
      id,
      urls: this.#urls,
      idleTimeoutMs,
      done: (message, bytes, error) => this.#posted(message, bytes, error),
    });
    const kinds = isNonMember ? [] : Object.values(StreamKind);
    this.#appends = this.#writer(StreamKind.MsgApp);
    this.#others = this.#writer(StreamKind.Message);
    this.#readers = kinds.map((kind) => this.#reader(kind));
    this.#prober = isNonMember ? null : this.#newProber();
    for (const reader of this.#readers) reader.start();
  }

  get isNonMember(): boolean {
    return this.#options.isNonMember;
  }
  get activeSince(): number | null {
    return this.#isExcluded ? null : this.#status.activeSince;
  }

  /** The ID of the member through which this peer is reached, or null if it is reached directly. */
  get relay(): Path {
    return this.#path;
  }
  get urls(): readonly string[] {
    return this.#urls.all;
  }

  setUrls(urls: readonly string[]): void {
    this.#urls.set(urls);
  }

  /**
   * Whether the peer accepts an LMDB file as a snapshot, instead of a bbolt file. False once its streams have closed,
   * because it may have restarted as another program, such as etcd.
   */
  get acceptsLmdb(): boolean {
    return this.runsEtcdTs === true && (this.#appends.isOpen || this.#others.isOpen);
  }

  /** Called when the peer opens a stream to receive this member's messages. */
  attach(kind: StreamKind, request: StreamRequest): void {
    this.runsEtcdTs = request.runsEtcdTs;
    this.#pipeline.snapshotTimeouts.peerMayHaveReset();
    if (kind === StreamKind.Message && this.#path === null) {
      this.#mustResend = true;
      this.#proposals.noteReconnect();
    }
    (kind === StreamKind.MsgApp ? this.#appends : this.#others).attach(request);
  }

  /** Closes the streams on which this member sends. The peer must open new ones. */
  closeStreams(): void {
    this.#appends.stop();
    this.#others.stop();
  }

  /** Whether an append would be accepted on the current path. */
  get hasRoom(): boolean {
    const path = this.#openPath;
    if (path === null) return this.#transportFor("append").hasRoom();
    return this.#options.peers.get(path)!.#appends.hasRoom(true);
  }

  /** Queues a message for the next `flush`. */
  send(message: Message): void {
    if (message.kind === "heartbeat") this.#sendHeartbeat(message);
    else if (message.kind === "heartbeatResponse")
      for (const path of this.#route.responsePaths()) this.#transmit(message, path);
    else if (message.kind === "proposal" && message.from === this.#options.local.memberId)
      this.#transmit(this.#proposals.number(message, performance.now()));
    else this.#transmit(message);
  }

  #sendHeartbeat(heartbeat: Heartbeat): void {
    const paths = this.#route.heartbeatPaths();
    this.#followRoute();
    const message = this.#proposalFilter.confirmIn(heartbeat, this.#route.isLinkBroken);
    // A direct heartbeat may reach an etcd member.
    for (const path of paths) this.#transmit(path !== null || this.runsEtcdTs === true ? message : heartbeat, path);
  }

  /** Handles a message that has arrived on a connection with this peer. */
  receive(message: Message): void {
    if (this.#isExcluded) return;
    const { id, local, peers } = this.#options;
    const { from, to } = message;
    if (to !== local.memberId) return void peers.get(to)?.forward(message);
    // Raft itself forwards some messages under their original sender's ID, even back to that sender.
    if (from === id || from === local.memberId) return this.#accept(message, null);
    const sender = peers.get(from);
    if (sender !== undefined && !sender.#isExcluded) sender.#accept(message, id);
  }

  /** Handles a message for this member that this peer has sent on `path`. */
  #accept(message: Message, path: Path): void {
    const { kind } = message;
    if (kind === "append" || kind === "heartbeat") this.#proposals.noteTerm(message.term);
    if (kind === "heartbeat") this.#proposals.noteHeartbeat(message, performance.now());
    if (kind === "heartbeat" || kind === "heartbeatResponse") {
      this.#route.received(message, path);
      this.#followRoute();
    }
    if (kind === "heartbeat") this.#resendProposalsIfDue();
    const accepted = kind === "proposal" ? this.#proposalFilter.accept(message) : message;
    if (accepted !== null && this.#route.admits(accepted, path)) this.#options.onMessage(accepted);
  }

  /** Adopts the route's current path. Whatever was sent on the previous one may be lost. */
  #followRoute(): void {
    const { path } = this.#route;
    if (path === this.#path) return;
    const { id, logger, metrics, handler } = this.#options;
    const fields = { "remote-peer-id": memberIdText(id) };
    if (path === null) logger.info("stopped relaying messages to a peer", fields);
    else logger.warn("cannot reach a peer directly; relaying messages", { ...fields, "relay-id": memberIdText(path) });
    metrics.relayed.with(toLabel(id)).set(path === null ? 0 : 1);
    this.#path = path;
    this.#mustResend = true;
    // Raft may be in the middle of sending.
    queueMicrotask(() => {
      handler.unreachable(id);
      for (const retry of this.pathListeners) retry();
    });
  }

  #resendProposalsIfDue(): void {
    const now = performance.now();
    // A relay drops what it cannot pass on, without telling the sender.
    const isOverdue = now - Math.max(this.#proposals.oldestSentMs, this.#resentMs) > this.#options.silenceMs;
    if (!this.#mustResend && !(this.#path !== null && isOverdue)) return;
    this.#mustResend = false;
    this.#resentMs = now;
    for (const proposal of this.#proposals.unconfirmed) if (!this.#transmit(proposal)) break;
    this.flush();
  }

  get #canRelay(): boolean {
    return this.runsEtcdTs === true && this.#others.isOpen && !this.#isExcluded;
  }

  /**
   * Sends this peer a message that is for, or from, a third member. Returns false, and drops the message, if the peer
   * does not support that or cannot take it now.
   */
  forward(message: Message): boolean {
    const stream = message.kind === "append" ? this.#appends : this.#others;
    if (!this.#canRelay || !stream.add(message, true)) return false;
    stream.flush();
    return true;
  }

  /** See `PeerNetwork.acknowledgeWhenDurable`. */
  acknowledgeWhenDurable(acknowledgment: Acknowledgment, walToken: number): boolean {
    if (this.#path !== null) return false;
    // Other messages must not wait with it.
    this.#others.flush();
    if (!this.#others.add(acknowledgment)) return false;
    this.#others.flush(walToken);
    return true;
  }

  /**
   * The current path, or the direct link if the stream to the relay has closed. After a pause or a partition, old
   * heartbeats can select a relay just before their connection closes.
   */
  get #openPath(): Path {
    const relay = this.#path === null ? undefined : this.#options.peers.get(this.#path);
    return relay !== undefined && relay.#canRelay ? this.#path : null;
  }

  /** Queues a message on a path. Returns false if it was dropped. */
  #transmit(message: Message, path = this.#openPath): boolean {
    if (this.#isExcluded) return false;
    const transport = this.#transportFor(message.kind);
    const isSent = path === null ? transport.add(message) : this.#options.peers.get(path)?.forward(message) === true;
    // The other paths only carry heartbeats that test them.
    if (!isSent && path === this.#openPath) this.#dropped(message);
    return isSent;
  }

  #transportFor(kind: Message["kind"]): StreamWriter | Pipeline {
    if (kind === "append" && this.#appends.isOpen) return this.#appends;
    return this.#others.isOpen ? this.#others : this.#pipeline;
  }

  flush(): void {
    this.#appends.flush();
    this.#others.flush();
  }

  /** Sends link heartbeats and closes silent streams. Must be called `keepAlivesPerTimeout` times per read timeout. */
  keepAlive(): void {
    this.#followRoute();
    this.#appends.keepAlive();
    this.#others.keepAlive();
    for (const reader of this.#readers) reader.keepAlive();
  }

  async sendSnapshot(message: Message, file: SnapshotBytes): Promise<void> {
    const { id, metrics, handler } = this.#options;
    const to = toLabel(id);
    const startMs = performance.now();
    metrics.snapshotsSending.with(to).inc();
    try {
      if (this.#isExcluded || this.#options.local.guard?.isDisputed === true) throw new Error(historyMismatch);
      metrics.sentBytes.with(to).inc(await this.#pipeline.sendSnapshot(message, file));
      metrics.snapshotsSent.with(to).inc();
      metrics.snapshotSendSeconds.with(to).observe((performance.now() - startMs) / 1000);
      this.#status.activate();
    } catch (error) {
      metrics.snapshotsNotSent.with(to).inc();
      this.#failed("post", "sendMsgSnap", message, error as Error);
      if (message.kind === "snapshot") this.#route.snapshotFailed(message.term);
      handler.unreachable(id);
      throw error;
    } finally {
      metrics.snapshotsSending.with(to).dec();
    }
  }

  stop(): void {
    this.#prober?.stop();
    for (const reader of this.#readers) reader.stop();
    this.closeStreams();
    this.#pipeline.stop();
    this.#status.stop();
    if (this.#path !== null) this.#options.metrics.relayed.with(toLabel(this.#options.id)).set(0);
    this.#options.metrics.offline.with(toLabel(this.#options.id)).set(0);
  }

  get #isExcluded(): boolean {
    return this.#options.local.guard?.excludes(this.#options.id) === true;
  }

  #newProber(): Prober {
    const { id, local, logger, metrics, agent } = this.#options;
    const headers = identityHeaders(local);
    const times = metrics.roundTrips.with(toLabel(id));
    return new Prober(id, this.#urls, logger, times, { agent, headers }, (report) => {
      if (report === null) return this.#pipeline.snapshotTimeouts.peerMayHaveReset();
      metrics.offline.with(toLabel(id)).set(Number(report.offline === true));
      local.guard?.reported(id, report);
    });
  }

  #writer(kind: StreamKind): StreamWriter {
    const { id, local, logger, metrics, handler } = this.#options;
    const sentBytes = metrics.sentBytes.with(toLabel(id));
    const fields = {
      "stream-writer-type": streamNames[kind],
      "local-member-id": memberIdText(local.memberId),
      "remote-peer-id": memberIdText(id),
    };
    return new StreamWriter(kind, {
      established: () => {
        this.#status.activate();
        logger.info("established TCP streaming connection with remote peer", fields);
      },
      lost: (unsent) => {
        logger.warn("lost TCP streaming connection with remote peer", fields);
        if (unsent && this.#path === null) handler.unreachable(id);
        if (kind === StreamKind.Message && this.#path === null) handler.peerDisconnected(id);
        this.#checkExited();
      },
      sent: (bytes) => sentBytes.inc(bytes),
    });
  }

  #reader(kind: StreamKind): StreamReader {
    const { id, local, logger, metrics, handler, sockets } = this.#options;
    const receivedBytes = metrics.receivedBytes.with(fromLabel(id));
    return new StreamReader({
      kind,
      local,
      id,
      urls: this.#urls,
      status: this.#status,
      sockets,
      logger,
      onMessage: (message) => this.receive(message),
      received: (bytes) => receivedBytes.inc(bytes),
      removed: () => handler.removed(id),
      opened: ({ headers }) => (this.#mayReportExit = isFromEtcdTs(headers)),
      connectionRefused: () => {
        this.#refusedAtMs = performance.now();
        this.#checkExited();
      },
    });
  }

  /**
   * Reports that the peer's process has exited if connecting to its port fails and every stream is closed, including
   * those that the peer dialed. When a proxy in front of its port restarts, only the streams that this member dialed
   * close. The exit is reported only once, so that Raft does not repeatedly forget a leader whose messages still arrive
   * as pipeline POST requests.
   */
  #checkExited(): void {
    if (this.#route.path !== null) return;
    if (!this.#mayReportExit || performance.now() - this.#refusedAtMs > connRefusedValidMs) return;
    if ([...this.#readers, this.#appends, this.#others].some(({ isOpen }) => isOpen)) return;
    this.#mayReportExit = false;
    this.#options.handler.peerExited(this.#options.id);
  }

  #posted(message: Message, bytes: number, error: Error | null): void {
    const { id, metrics, handler } = this.#options;
    if (error === null) {
      this.#status.activate();
      metrics.sentBytes.with(toLabel(id)).inc(bytes);
      return;
    }
    this.#failed("write", "pipeline", message, error);
    metrics.sentFailures.with(toLabel(id)).inc();
    this.#mustResend ||= message.kind === "proposal";
    if (this.#path === null) handler.unreachable(message.to);
  }

  #failed(action: string, source: string, { from }: Message, error: Error): void {
    this.#status.deactivate(action, source, error.message);
    // A forwarded request keeps the ID of its first sender, to which the response refers.
    const { id, local, handler } = this.#options;
    if (error instanceof RemovedError && from === local.memberId) handler.removed(id);
  }

  #dropped(message: Message): void {
    const { id, local, logger, metrics } = this.#options;
    metrics.sentFailures.with(toLabel(id)).inc();
    logger.warn("dropped internal Raft message since sending buffer is full", {
      "message-type": messageName(message),
      "local-member-id": memberIdText(local.memberId),
      from: memberIdText(message.from),
      "remote-peer-id": memberIdText(id),
      "remote-peer-active": this.activeSince !== null,
    });
  }
}
