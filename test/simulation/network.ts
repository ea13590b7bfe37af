/**
 * The simulated network between members. It drops, delays, reorders and duplicates messages, and cuts or
 * congests links one direction at a time.
 *
 * Like the real transport, it never duplicates a proposal: TCP delivers each byte at most once, and Raft does not
 * deduplicate proposals.
 */
import { EntryType } from "../../src/platform/base/index.js";
import type { Message, SnapshotMessage } from "../../src/raft/index.js";
import type { SimulatedMember } from "./member.js";
import type { SimulatedFile } from "./peers.js";
import type { World } from "./world.js";

/** A message to a member that is down is sometimes held and retried, as in the queue of a reconnecting peer. */
const retryDelayMs = 100;
const retriesMax = 8;

/** A snapshot transfer takes this many times as long as a message. */
const snapshotDelayFactor = 20;

/** Current network conditions. Scenarios store them in the field `weather`. */
export interface NetworkConditions {
  /** One message in this many is lost. 0 means no loss. */
  readonly lossOneIn: number;
  readonly duplicateOneIn: number;
  /** Mean one-way delay. */
  readonly delayMs: number;
  /** Whether messages on one link arrive in order. */
  readonly ordered: boolean;
}

export const healthyNetwork: NetworkConditions = { lossOneIn: 0, duplicateOneIn: 0, delayMs: 0.5, ordered: true };

/** The room that is left in the connections to a peer that reads too slowly. */
export interface Congestion {
  /** Number of appends that fit between two flushes. */
  readonly appendsMax: number;
  /** Whether the stream for all other messages is full too. */
  readonly dropsOthers: boolean;
}

/** One direction between two members. */
class Link {
  cutUntilMs = 0;
  congestedUntilMs = 0;
  congestion: Congestion | null = null;
  /** Arrival time of the last message that was sent. */
  arrivalMs = 0;
  hasDelivered = false;

  heal(nowMs: number): void {
    this.cutUntilMs = Math.min(this.cutUntilMs, nowMs);
    this.congestedUntilMs = 0;
  }
}

export class Network {
  readonly #world: World;
  conditions: NetworkConditions = healthyNetwork;
  /** The links by sender and receiver. */
  readonly #links = new Map<SimulatedMember, Map<SimulatedMember, Link>>();
  /** The time before which no forwarded membership change arrives. */
  changesHeldUntilMs = 0;
  sent = 0;
  snapshots = 0;
  lost = 0;

  constructor(world: World) {
    this.#world = world;
  }

  #link(from: SimulatedMember, to: SimulatedMember): Link {
    let links = this.#links.get(from);
    if (links === undefined) this.#links.set(from, (links = new Map<SimulatedMember, Link>()));
    let link = links.get(to);
    if (link === undefined) links.set(to, (link = new Link()));
    return link;
  }

  get #allLinks(): Link[] {
    return [...this.#links.values()].flatMap((links) => [...links.values()]);
  }

  /** Cuts the link between two members in one direction. */
  cut(from: SimulatedMember, to: SimulatedMember, untilMs: number): void {
    const link = this.#link(from, to);
    link.cutUntilMs = Math.max(untilMs, link.cutUntilMs);
  }

  congest(from: SimulatedMember, to: SimulatedMember, congestion: Congestion, untilMs: number): void {
    Object.assign(this.#link(from, to), { congestion, congestedUntilMs: untilMs });
  }

  /** Returns the current congestion of the link from a member to peer `id`, if any. */
  congestionOf(from: SimulatedMember, id: bigint): Congestion | null {
    const to = this.#world.memberOf(id);
    const link = to && this.#link(from, to);
    return link !== undefined && link.congestedUntilMs > this.#world.timeline.now ? link.congestion : null;
  }

  /** Returns whether neither direction between two members is cut or congested. */
  isIntact(a: SimulatedMember, b: SimulatedMember): boolean {
    const { now } = this.#world.timeline;
    return [this.#link(a, b), this.#link(b, a)].every(
      (link) => Math.max(link.cutUntilMs, link.congestedUntilMs) <= now,
    );
  }

  /** Returns whether anything has ever passed the direct link. */
  hasDelivered(from: SimulatedMember, to: SimulatedMember): boolean {
    return this.#link(from, to).hasDelivered;
  }

  /** Tells a member, after the network delay, that a peer is unreachable. */
  reportUnreachable({ process }: SimulatedMember, peer: SimulatedMember): void {
    const { netRandom, faultCounts } = this.#world;
    process?.main.run(netRandom.around(this.conditions.delayMs), () => {
      faultCounts.note("peer reported as unreachable");
      process.peers.handler?.unreachable(peer.id);
    });
  }

  /** Ends the bad conditions that all links share, and makes the current faults of single links last. */
  freeze(): void {
    const { now } = this.#world.timeline;
    this.conditions = healthyNetwork;
    for (const link of this.#allLinks) {
      if (link.cutUntilMs > now) link.cutUntilMs = Infinity;
      if (link.congestedUntilMs > now) link.congestedUntilMs = Infinity;
    }
    this.#world.timeline.after(this.#world.config.raftReadTimeout, () => this.#replaceSilentStreams());
  }

  /** A peer that still reads one stream closes the other if nothing arrives on it. The new one has room for an append. */
  #replaceSilentStreams(): void {
    for (const link of this.#allLinks)
      if (link.congestion?.appendsMax === 0 && !link.congestion.dropsOthers)
        link.congestion = { appendsMax: 1, dropsOthers: false };
  }

  /** Heals both directions between two members. */
  restore(a: SimulatedMember, b: SimulatedMember): void {
    for (const link of [this.#link(a, b), this.#link(b, a)]) link.heal(this.#world.timeline.now);
  }

  heal(): void {
    for (const link of this.#allLinks) link.heal(this.#world.timeline.now);
    this.conditions = healthyNetwork;
  }

  /** Sends a message to member `nextId`, which is its receiver or a relay. */
  send(from: SimulatedMember, message: Message, nextId: bigint): void {
    this.sent++;
    const to = this.#world.memberOf(nextId);
    if (to === undefined) return;
    const { netRandom, faultCounts } = this.#world;
    const isCut = this.#isCut(from, to);
    if (isCut || netRandom.oneIn(this.conditions.lossOneIn)) {
      if (isCut) this.#noteCut(from, to);
      else faultCounts.note("message lost");
      this.#lose(from, to, message);
      return;
    }
    this.#scheduleDelivery(from, to, message);
    const repeats = message.kind !== "proposal" && netRandom.oneIn(this.conditions.duplicateOneIn);
    if (!repeats) return;
    faultCounts.note("message repeated");
    this.#scheduleDelivery(from, to, message);
  }

  /** Transmits something other than a Raft message. Calls `arrive` after the network delay, unless it is lost. */
  transmit(from: SimulatedMember, to: SimulatedMember, arrive: () => void): void {
    const { netRandom, timeline } = this.#world;
    if (this.#isCut(from, to) || netRandom.oneIn(this.conditions.lossOneIn)) return;
    this.#link(from, to).hasDelivered = true;
    timeline.after(netRandom.around(this.conditions.delayMs), arrive);
  }

  /**
   * Returns the time since which both members have been up and connected in both directions, or null if they are not.
   */
  connectedSince(a: SimulatedMember, b: SimulatedMember | undefined): number | null {
    if (b === undefined || !a.up || !b.up || this.#isCut(a, b) || this.#isCut(b, a)) return null;
    return Math.max(
      a.process!.startedAt,
      b.process!.startedAt,
      this.#link(a, b).cutUntilMs,
      this.#link(b, a).cutUntilMs,
    );
  }

  /**
   * Called when a member's process exits. Peers that are not partitioned from it detect its closed connections and
   * port.
   */
  onProcessExit(member: SimulatedMember): void {
    const { members, netRandom, scenario, timeline } = this.#world;
    const { noticeMs = 0 } = scenario;
    const notice = (other: SimulatedMember): void => {
      const { process } = other;
      if (member.up || process === null || this.#isCut(member, other) || this.#isCut(other, member)) return;
      process.main.run(0, () => process.peers.handler?.peerExited(member.id));
    };
    for (const other of members) {
      if (other === member) continue;
      const lateMs = noticeMs === 0 ? 0 : noticeMs * netRandom.fraction();
      timeline.after(2 * this.conditions.delayMs + lateMs, () => notice(other));
    }
  }

  #isCut(from: SimulatedMember, to: SimulatedMember): boolean {
    return this.#link(from, to).cutUntilMs > this.#world.timeline.now;
  }

  #noteCut(from: SimulatedMember, to: SimulatedMember): void {
    const { faultCounts, members } = this.#world;
    faultCounts.note("message cut off");
    if (!this.#isCut(to, from)) return faultCounts.note("message cut off in one direction");
    const reaches = (a: SimulatedMember, b: SimulatedMember): boolean => !this.#isCut(a, b) && !this.#isCut(b, a);
    if (members.some((each) => each !== from && each !== to && each.up && reaches(each, from) && reaches(each, to)))
      faultCounts.note("message cut off from a member that a third one reaches");
  }

  /**
   * Sends a snapshot message with its file. `ended` is called with whether the peer received both, unless the peer exits
   * before it has stored the file.
   */
  sendSnapshot(
    from: SimulatedMember,
    message: SnapshotMessage,
    file: SimulatedFile,
    ended: (delivered: boolean) => void,
  ): void {
    const { netRandom, timeline, trace } = this.#world;
    const to = this.#world.memberOf(message.to);
    const sentAt = timeline.now;
    this.sent++;
    const isCut = (): boolean => to === undefined || !to.up || this.#isCut(from, to);
    timeline.after(netRandom.around(snapshotDelayFactor * this.conditions.delayMs), () => {
      if (to === undefined || isCut() || netRandom.oneIn(this.conditions.lossOneIn)) {
        if (to !== undefined) this.#lose(from, to, message);
        timeline.after(netRandom.around(snapshotDelayFactor * this.conditions.delayMs), () => ended(false));
        return;
      }
      trace?.message(from, to, message, sentAt, true);
      this.snapshots++;
      file.stored = (isStored) =>
        timeline.after(netRandom.around(this.conditions.delayMs), () => ended(isStored && !isCut()));
      to.process!.peers.receiveSnapshot(message, file);
    });
  }

  #lose(from: SimulatedMember, to: SimulatedMember, message: Message): void {
    this.lost++;
    const { trace, timeline, netRandom, scenario } = this.#world;
    trace?.message(from, to, message, timeline.now, false);
    if (netRandom.oneIn(scenario.unreachableOneIn ?? 0)) this.reportUnreachable(from, to);
  }

  #scheduleDelivery(from: SimulatedMember, to: SimulatedMember, message: Message): void {
    const link = this.#link(from, to);
    const { timeline, netRandom, trace, config, faultCounts } = this.#world;
    const sentAt = timeline.now;
    let at = sentAt + netRandom.around(this.conditions.delayMs);
    if (this.conditions.ordered) at = Math.max(at, link.arrivalMs);
    if (at < link.arrivalMs) faultCounts.note("message overtaken");
    if (at - sentAt > config.heartbeatInterval) faultCounts.note("message late");
    link.arrivalMs = at;
    if (message.kind === "proposal" && message.entries.some(({ types }) => types.includes(EntryType.ConfChange)))
      at = Math.max(at, this.changesHeldUntilMs);
    link.hasDelivered = true;
    const arrive = (times: number): void => {
      const { process } = to;
      if (process?.peers.handler?.isRemoved(from.id) === true) {
        // Like the real transport, drop a removed member's message and notify the sender of its removal.
        this.#lose(from, to, message);
        this.transmit(to, from, () => from.process?.peers.handler?.removed(to.id));
      } else if (process !== null && to.up) {
        trace?.message(from, to, message, sentAt, true);
        process.peers.receive(message, from.id);
      } else if (times > 0) timeline.after(retryDelayMs, () => arrive(times - 1));
      else this.#lose(from, to, message);
    };
    timeline.at(at, () => arrive(to.up || !netRandom.oneIn(3) ? 0 : retriesMax));
  }
}
