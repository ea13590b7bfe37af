/**
 * The `PeerNetwork` of a process on a simulated host. As in the real transport, peers are addressed by URL, a member
 * receives over the streams that it has dialed, and a request is checked against the IDs and the lineage of whichever
 * process has that URL now.
 */
import type {
  MemberView,
  PeerHandler,
  PeerNetwork,
  PeerRpcCallback,
  PeerRpcRequest,
  PeerTopic,
  SnapshotBytes,
} from "../../../src/peer/index.js";
import { Wire } from "../../../src/peer/wire.test-support.js";
import { ErrUnhealthy } from "../../../src/proto/errors/index.js";
import type { Message, SnapshotMessage } from "../../../src/raft/index.js";
import type { Member } from "../../../src/state/membership/index.js";
import type { HostProcess } from "./process.js";

const dialIntervalMs = 200;
/** Number of dial intervals between two exchanges of claims on an open stream. */
const probeIntervals = 5;
const timeoutMs = 2000;
const workTimeoutMs = 7000;
const workTopics: readonly PeerTopic[] = ["promote", "replaceMember", "readiness", "downgradeEnabled"];
/** The requests that an etcd member does not know. */
const extensionTopics: readonly PeerTopic[] = ["view", "replaceMember", "readiness"];

export class HostPeers implements PeerNetwork {
  readonly #process: HostProcess;
  readonly #wire = new Wire();
  #handler: PeerHandler | null = null;
  #announced: MemberView | null = null;
  /** Requests that wait for `attach`. */
  readonly #waiting: (() => void)[] = [];
  #members = new Map<bigint, string>();
  /** The URLs of senders that are not known members. */
  readonly #others = new Map<bigint, string>();
  /** The streams that peers have dialed to receive this member's messages. */
  readonly #streams = new Map<bigint, { readonly reader: HostPeers; readonly sinceMs: number }>();
  #dials = 0;

  constructor(process: HostProcess) {
    this.#process = process;
  }

  attach(handler: PeerHandler): void {
    this.#handler = handler;
    for (const handle of this.#waiting.splice(0)) this.#process.main.run(0, handle);
    this.#process.clock.every(dialIntervalMs, () => {
      this.#dials++;
      for (const [id, url] of this.#members) this.#dial(id, url);
    });
  }

  announce(view: MemberView): void {
    this.#announced = view;
  }

  setMembers(peers: readonly Member[]): void {
    const added = peers.filter(({ id }) => !this.#members.has(id));
    this.#members = new Map(peers.map(({ id, peerURLs }) => [id, peerURLs[0]!]));
    for (const id of this.#streams.keys()) if (!this.#members.has(id)) this.#streams.delete(id);
    for (const { id, peerURLs } of added) this.#dial(id, peerURLs[0]!);
  }

  /** Runs `arrive` in the process of `to` after the network's delay, unless the link is cut. */
  #transmit(to: HostPeers | undefined, arrive: (peer: HostPeers) => void): void {
    const { site, host, main } = this.#process;
    if (to !== undefined && main.alive && !site.isCut(host, to.#process.host))
      to.#process.main.run(site.delayMs, () => arrive(to));
  }

  #at(url: string | undefined): HostPeers | undefined {
    return this.#process.site.addresses.get(url ?? "")?.process?.peers;
  }

  get #claim(): string | undefined {
    return this.#process.host.runsEtcd ? undefined : this.#handler!.guard?.claim();
  }

  /** Checks a Raft request from `sender` for member `to`, and tells a removed sender so. */
  #accepts(sender: HostPeers, to: bigint): boolean {
    const handler = this.#handler;
    const { memberId: from, clusterId } = sender.#handler!;
    if (handler?.clusterId !== clusterId) return false;
    const isRemoved = handler.isRemoved(from);
    if (!this.#process.host.runsEtcd && handler.guard?.admits(sender.#claim, { isRemoved }) === false) return false;
    if (isRemoved) this.#transmit(sender, (peer) => peer.#handler!.removed(to));
    else if (!this.#members.has(from)) this.#others.set(from, sender.#process.host.url);
    return !isRemoved && handler.memberId === to;
  }

  #dial(id: bigint, url: string): void {
    const { memberId, guard } = this.#handler!;
    const { site, host } = this.#process;
    if (site.timeline.now < host.blockedUntilMs.dials) return;
    const target = this.#at(url);
    const isOpen = target !== undefined && target.#streamTo(memberId)?.reader === this;
    if (isOpen && this.#dials % probeIntervals !== 0) return;
    this.#transmit(target, (peer) => {
      if (peer.#handler === null) return;
      const claim = peer.#claim;
      peer.#transmit(this, () => guard?.reported(id, { claim }));
      if (!peer.#accepts(this, id) || !peer.#members.has(memberId) || isOpen) return;
      peer.#process.site.connected(this.#process, peer.#process);
      peer.#streams.set(memberId, { reader: this, sinceMs: peer.#process.clock.nowMs() });
    });
  }

  #streamTo(id: bigint): { readonly reader: HostPeers; readonly sinceMs: number } | undefined {
    const { site, host } = this.#process;
    const stream = this.#streams.get(id);
    if (stream === undefined) return undefined;
    const { main, host: other } = stream.reader.#process;
    const isWanted = stream.reader.#members.has(this.#handler!.memberId);
    if (main.alive && isWanted && !site.isCut(host, other) && !site.isCut(other, host)) return stream;
    this.#streams.delete(id);
    return undefined;
  }

  #post(message: Message, deliver: (handler: PeerHandler) => void): void {
    const reader = message.kind === "snapshot" ? undefined : this.#streamTo(message.to)?.reader;
    if (this.#handler!.guard?.excludes(message.to) === true) return;
    this.#transmit(reader ?? this.#at(this.#members.get(message.to) ?? this.#others.get(message.to)), (peer) => {
      if (reader === undefined && !peer.#accepts(this, message.to)) return;
      if (peer.#handler!.guard?.excludes(message.from) === true) return;
      this.#process.site.delivered(message, this.#process, peer.#process);
      deliver(peer.#handler!);
    });
  }

  send(message: Message): void {
    const { site, host } = this.#process;
    if (message.kind === "proposal" && site.timeline.now < host.blockedUntilMs.proposals) return;
    const decoded = this.#wire.roundTripSnapshot(message);
    this.#post(decoded, (handler) => handler.receive([decoded]));
  }

  sendSnapshot(message: SnapshotMessage, file: SnapshotBytes, done: (error: Error | null) => void): void {
    let error: Error | null = new Error("not delivered");
    const keep = (handler: PeerHandler): Promise<unknown> =>
      handler.receiveSnapshot(message, file).then(
        () => (error = null),
        (rejection: Error) => (error = rejection),
      );
    this.#post(message, (handler) => void keep(handler));
    this.#process.main.run(dialIntervalMs, () => done(error));
  }

  sendRequest<T extends PeerTopic>({ peerURLs }: Member, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    const { main, site, host } = this.#process;
    let isOver = false;
    const end: PeerRpcCallback<T> = (response) => {
      if (!isOver) done(response);
      isOver = true;
    };
    const target = site.addresses.get(peerURLs[0]!);
    const isRefused = target?.process === null && !site.isCut(host, target);
    main.run(isRefused ? site.delayMs : workTopics.includes(request.topic) ? workTimeoutMs : timeoutMs, () =>
      end(null),
    );
    // The casts only widen and restore the topic.
    this.#transmit(target?.process?.peers, (peer) =>
      peer.#handle(this, request as PeerRpcRequest, (response) =>
        peer.#transmit(this, () => end(response as Parameters<typeof end>[0])),
      ),
    );
  }

  #handle(caller: HostPeers, request: PeerRpcRequest, respond: PeerRpcCallback): void {
    const { site, host, main, core } = this.#process;
    const handler = this.#handler;
    if (handler === null) {
      if (request.topic === "view" && this.#announced !== null && !host.runsEtcd) respond({ value: this.#announced });
      else this.#waiting.push(() => this.#handle(caller, request, respond));
    } else if (host.runsEtcd && extensionTopics.includes(request.topic)) respond({ value: null });
    else if (request.topic === "replaceMember") {
      const [url] = request.peerURLs;
      const isListed = [...core!.cluster.view.members.values()].some(({ peerURLs }) => peerURLs[0] === url);
      // The caller is verified by a request to its URL. What follows can take any time.
      if (isListed && this.#at(url) === caller)
        main.run(site.rejoinRequested(), () => handler.handleRequest(request, respond));
      else respond({ error: new ErrUnhealthy() });
    } else {
      const known = host.runsEtcd && request.topic === "promote" ? { ...request, ifReady: false } : request;
      handler.handleRequest(known, (response) => {
        if (request.topic === "version" && response !== null && "value" in response && this.#claim !== undefined)
          Object.assign(response.value!, { claim: this.#claim });
        respond(response);
      });
    }
  }

  activeSince(id: bigint): number | null {
    return this.#streamTo(id)?.sinceMs ?? null;
  }

  hasRoom(id: bigint): boolean {
    return this.#members.has(id);
  }

  readonly flush = (): void => {};
  readonly followWal = (): void => {};
  readonly requireTenants = (): void => {};
  readonly requireReplacement = (): void => {};
  readonly acknowledgeWhenDurable = (): boolean => false;
  readonly acceptsLmdb = (): boolean => false;
  readonly runsEtcdTs = (): boolean => true;
  readonly fetchStore = (): Promise<null> => Promise.resolve(null);
  readonly close = (): Promise<void> => Promise.resolve();
}
