/**
 * One simulated member's `PeerNetwork`. Raft messages, snapshots and peer RPCs travel over the world's network.
 * Messages are encoded and decoded in the real wire format. Each RPC either gets a response or times out. Clocks of
 * different members are never compared: a connection's age is expressed on the caller's clock.
 */
import { fail } from "node:assert/strict";
import type { Member } from "../../src/state/membership/index.js";
import type {
  MemberView,
  Path,
  PeerRpcCallback,
  PeerHandler,
  PeerNetwork,
  PeerReport,
  PeerRpcRequest,
  PeerTopic,
  SnapshotBytes,
} from "../../src/peer/index.js";
import { Wire } from "../../src/peer/wire.test-support.js";
import { ErrTooManyLearners, ErrUnhealthy } from "../../src/proto/errors/index.js";
import type { Acknowledgment, Message, SnapshotMessage } from "../../src/raft/index.js";
import type { MemoryBackend } from "../../src/storage/backend/index.js";
import type { SimulatedMember } from "./member.js";
import type { MemberProcess } from "./process.js";
import { RelayedLink } from "./relayed-link.js";
import { startTransfer } from "./transfer.js";

const probeIntervalMs = 2000;
const downloadMs = 20;

/** Handles a request at the peer that receives it. */
type Serve<T> = (peer: SimulatedPeers, respond: (response: T) => void) => void;

/** A snapshot file in transit. It carries the backend object itself, because a simulated disk does not read bytes. */
export class SimulatedFile implements SnapshotBytes {
  readonly backend: MemoryBackend;
  /** Called once the file is completely stored on the receiver's disk, or with false if it does not fit. */
  stored: (isStored: boolean) => void = () => {};

  constructor(backend: MemoryBackend) {
    this.backend = backend;
  }

  [Symbol.asyncIterator](): never {
    fail("a simulated snapshot cannot be read as bytes");
  }
}

export class SimulatedPeers implements PeerNetwork {
  readonly #process: MemberProcess;
  readonly #wire = new Wire();
  readonly #deferred: { readonly acknowledgment: Acknowledgment; readonly walToken: number }[] = [];
  /** Messages that wait for the next `flush`. */
  readonly #queued: Message[] = [];
  /** Messages that wait for the main thread. */
  readonly #arrived: { readonly message: Message; readonly peerId: bigint }[] = [];
  readonly #links = new Map<bigint, RelayedLink>();
  #peerIds: ReadonlySet<bigint> = new Set();
  #announced: MemberView | null = null;
  /** The processes of the peers from which a message has arrived. */
  readonly #connected = new WeakSet<PeerHandler>();
  #durableToken = -1;
  /** Null before the member starts listening and after it stops. */
  handler: PeerHandler | null = null;

  constructor(process: MemberProcess) {
    this.#process = process;
  }

  attach(handler: PeerHandler): void {
    const { member, clock } = this.#process;
    this.handler = handler;
    if (member.world.scenario.probes !== true) return;
    // Real peers connect at once, even if they have no messages to send.
    clock.after(member.config.heartbeatInterval, () => this.#probe());
    clock.every(probeIntervalMs, () => this.#probe());
  }

  announce(view: MemberView): void {
    this.#announced = view;
  }

  setMembers(peers: readonly Member[]): void {
    this.#peerIds = new Set(peers.map(({ id }) => id));
  }

  /** A message that has not been flushed yet, if there is one. */
  get unflushed(): Message | undefined {
    return this.#queued[0];
  }

  send(message: Message): void {
    const { member } = this.#process;
    const { checker, faultCounts } = member.world;
    checker.sent(member, message);
    const isProbe = message.kind === "heartbeat" || message.kind === "heartbeatResponse";
    // These may take several paths, and `transmitIfRoom` checks each.
    if ((isProbe && member.world.scenario.relays === true) || this.#fits(message.kind, message.to))
      this.#queued.push(message);
    else faultCounts.note("message dropped for lack of room");
  }

  flush(): void {
    if (this.#queued.length > 0) for (const message of this.#queued.splice(0)) this.#route(message);
  }

  hasRoom(id: bigint): boolean {
    if (!this.#peerIds.has(id)) return false;
    if (this.#fits("append", id)) return true;
    this.#process.member.world.faultCounts.note("no room for an append");
    return false;
  }

  #fits(kind: Message["kind"], id: bigint, path = this.#pathTo(id)): boolean {
    const { member } = this.#process;
    const congestion = member.world.network.congestionOf(member, path ?? id);
    if (congestion === null) return true;
    if (kind !== "append") return !congestion.dropsOthers;
    return this.#queued.filter((each) => each.kind === "append" && each.to === id).length < congestion.appendsMax;
  }

  /** Returns undefined in a scenario without relays. */
  #linkTo(id: bigint): RelayedLink | undefined {
    if (this.#process.member.world.scenario.relays !== true) return undefined;
    if (!this.#links.has(id)) this.#links.set(id, new RelayedLink(this.#process, id));
    return this.#links.get(id);
  }

  #pathTo(id: bigint): Path {
    return this.#links.get(id)?.path ?? null;
  }

  #excludes(id: bigint): boolean {
    return this.handler === null || this.handler.guard?.excludes(id) === true;
  }

  #route(message: Message): void {
    const link = this.#linkTo(message.to);
    if (link === undefined) this.transmit(message, null);
    else link.send(message);
  }

  transmitIfRoom(message: Message, path: Path): void {
    if (this.#fits(message.kind, message.to, path)) this.transmit(message, path);
    else this.#process.member.world.faultCounts.note("message dropped for lack of room");
  }

  transmit(message: Message, path: Path): void {
    const { member } = this.#process;
    if (this.#excludes(message.to)) return;
    // The stream for appends implies its own ends as their sender and receiver, so a relayed one is encoded in full.
    const isDirect = path === null && message.from === member.id;
    const decoded = isDirect ? this.#wire.roundTrip(message) : this.#wire.roundTripSnapshot(message);
    member.world.network.send(member, decoded, path ?? message.to);
  }

  /** Called when a message arrives from a peer. Those that arrive while the main thread is busy are delivered together. */
  receive(message: Message, peerId: bigint): void {
    if (this.#arrived.push({ message, peerId }) === 1) this.#process.main.run(0, () => this.#deliver());
  }

  #deliver(): void {
    const messages: Message[] = [];
    for (const { message, peerId } of this.#arrived.splice(0)) {
      this.#connect(peerId);
      const accepted = this.#excludes(peerId) ? null : this.#accept(message, peerId);
      if (accepted !== null) messages.push(accepted);
    }
    if (messages.length > 0) this.handler!.receive(messages);
  }

  /** Reports a peer's claim before its first message, as the header of a real stream does. */
  #connect(id: bigint): void {
    const { world } = this.#process.member;
    const peer = world.memberOf(id)?.process?.peers.handler;
    if (world.scenario.probes !== true || !this.#peerIds.has(id) || !peer?.guard || this.#connected.has(peer)) return;
    this.#connected.add(peer);
    this.handler?.guard?.reported(id, { claim: peer.guard.claim() });
  }

  /** Returns what Raft must receive, or null for a duplicate and for a message that this member only relays. */
  #accept(message: Message, peerId: bigint): Message | null {
    const { id, world } = this.#process.member;
    if (message.to !== id) {
      world.faultCounts.note("message relayed");
      if (this.#peerIds.has(message.to)) this.transmit(message, null);
      return null;
    }
    const link = this.#linkTo(message.from);
    return link === undefined ? message : link.accept(message, peerId === message.from ? null : peerId);
  }

  /** Called when a snapshot message and its file arrive. */
  receiveSnapshot(message: SnapshotMessage, file: SimulatedFile): void {
    this.handler?.receiveSnapshot(message, file).catch((error: NodeJS.ErrnoException) => {
      // The disk is full, or the member has not yet decided to trust the sender.
      if (error.code === "ENOSPC" || error instanceof ErrUnhealthy) file.stored(false);
      else this.#process.failed(error);
    });
  }

  /** Nothing to do, because the simulated WAL calls `walSynced`. */
  followWal(): void {}

  acknowledgeWhenDurable(acknowledgment: Acknowledgment, walToken: number): boolean {
    // Sometimes act as if the stream were closed.
    if (this.#process.member.world.netRandom.oneIn(8)) return false;
    if (this.#pathTo(acknowledgment.to) !== null || !this.#fits("acknowledgment", acknowledgment.to)) return false;
    this.#deferred.push({ acknowledgment, walToken });
    this.walSynced(this.#durableToken);
    return true;
  }

  /** Sends the acknowledgments that waited for `token` or an earlier one. */
  walSynced(token: number): void {
    const { member } = this.#process;
    this.#durableToken = token;
    while (this.#deferred.length > 0 && this.#deferred[0]!.walToken <= token) {
      const { acknowledgment } = this.#deferred.shift()!;
      member.world.checker.sent(member, acknowledgment);
      this.transmit(acknowledgment, null);
    }
  }

  sendSnapshot(message: SnapshotMessage, file: SnapshotBytes, done: (error: Error | null) => void): void {
    const { main, member } = this.#process;
    if (!(file instanceof SimulatedFile)) fail("expected a simulated snapshot file");
    member.world.checker.sent(member, message);
    if (this.#excludes(message.to) || this.handler?.guard?.isDisputed === true)
      return main.run(1, () => done(new Error("the histories may differ")));
    const decoded = this.#wire.roundTripSnapshot(message);
    if (decoded.kind !== "snapshot") fail(`a snapshot was decoded as ${decoded.kind}`);
    const end = startTransfer<boolean>(this.#process, member.world.memberOf(message.to), (isDelivered) => {
      if (isDelivered !== true) this.#links.get(message.to)?.snapshotFailed(message.term);
      done(isDelivered === true ? null : new Error("not delivered"));
    });
    member.world.network.sendSnapshot(member, decoded, file, end);
  }

  /** Always false, because simulated disks have no LMDB files. */
  acceptsLmdb(): boolean {
    return false;
  }

  sendRequest<T extends PeerTopic>({ id }: Member, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    const { main, member } = this.#process;
    let isOver = false;
    const end: PeerRpcCallback<T> = (response) => {
      if (isOver) return;
      isOver = true;
      done(response);
    };
    // A learner may take a second for its report, however short the election timeout is.
    main.run(member.config.electionTimeout + (request.topic === "readiness" ? 1000 : 0), () => end(null));
    const relay = request.topic === "renewLease" || request.topic === "leaseTimeToLive" ? this.#pathTo(id) : null;
    const serve: Serve<Parameters<typeof end>[0]> = (peer, respond) => {
      // The real server has the caller confirm this request, which it can do only while it waits.
      if (request.topic === "replaceMember" && (isOver || !main.alive || !peer.#mayReplace(member))) respond(null);
      else peer.#handle(request, respond);
    };
    if (relay === null) this.#call(id, serve, end);
    else this.#call(relay, (peer, respond) => peer.#call(id, serve, respond), end);
  }

  #mayReplace({ firstUrl }: SimulatedMember): boolean {
    const members = [...(this.#process.core?.cluster.view.members.values() ?? [])];
    return members.some(({ peerURLs }) => peerURLs.includes(firstUrl));
  }

  #handle<T extends PeerTopic>(request: PeerRpcRequest<T>, respond: PeerRpcCallback<T>): void {
    const { world, name } = this.#process.member;
    // The cast is safe because of the comparison, which does not narrow `T`.
    if (this.#process.core === null && this.#announced !== null && request.topic === "view")
      return (respond as PeerRpcCallback<"view">)({ value: this.#announced });
    this.handler?.handleRequest(request, (response) => {
      if (response !== null && "error" in response && response.error.message === ErrTooManyLearners.message)
        world.fail("a read replica does not prevent a rejoin", name);
      if (request.topic === "version" && response !== null && "value" in response)
        Object.assign(response.value!, { claim: this.handler?.guard?.claim() });
      respond(response);
    });
  }

  /** Runs `serve` on the main thread of peer `id`, and passes its response to `done`, unless either is lost. */
  #call<T>(id: bigint, serve: Serve<T>, done: (response: T) => void): void {
    const { main, member } = this.#process;
    const { network } = member.world;
    const to = member.world.memberOf(id);
    if (to === undefined) return;
    network.transmit(member, to, () => {
      const { process } = to;
      process?.main.run(0, () =>
        serve(process.peers, (response) => network.transmit(to, member, () => main.run(0, () => done(response)))),
      );
    });
  }

  #probe(): void {
    const ownId = this.#process.member.id;
    const serve: Serve<{ report: PeerReport; isRemoved: boolean }> = ({ handler }, respond) =>
      handler?.guard && respond({ report: handler.guard.report(), isRemoved: handler.isRemoved(ownId) });
    for (const id of this.#peerIds)
      this.#call(id, serve, ({ report, isRemoved }) => {
        this.handler?.guard?.reported(id, report);
        // An excluded peer gets no messages to reject. A real member still dials its streams, and learns of its removal.
        if (isRemoved && this.#excludes(id)) this.handler?.removed(id);
      });
  }

  get connectedIds(): bigint[] {
    return [...this.#peerIds].filter((id) => this.activeSince(id) !== null);
  }

  fetchStore({ id }: Member): Promise<SnapshotBytes | null> {
    const { member } = this.#process;
    const { network, faults } = member.world;
    const from = member.world.memberOf(id)!;
    const { process } = from;
    return new Promise((resolve) => {
      const end = startTransfer(this.#process, from, resolve);
      const handler = process?.peers.handler;
      if (!handler || !network.isIntact(member, from)) return end(null);
      faults.occurred("download started");
      process.main.run(downloadMs, () => void handler.openStore().then(end, () => end(null)));
    });
  }

  /** Nothing to do, because every simulated member is an etcd-ts member. */
  requireTenants(): void {}

  requireReplacement(): void {}

  runsEtcdTs(): boolean {
    return true;
  }

  activeSince(id: bigint): number | null {
    const { member } = this.#process;
    const { network, timeline } = member.world;
    const since = network.connectedSince(member, member.world.memberOf(id));
    return since === null ? null : member.clock.monotonicMs(timeline.now) - (timeline.now - since);
  }

  close(): Promise<void> {
    this.handler = null;
    return Promise.resolve();
  }
}
