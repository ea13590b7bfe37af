/**
 * What must hold of leases: only the leader of a term proposes that one ends in it, none ends before its time by the
 * clock of whoever proposed it, whoever led when it was granted or renewed, and none within a new leader's first whole
 * TTL and an election timeout. (A leader that is cut off may propose what a renewal by the next one has overtaken: that
 * is never committed.)
 *
 * Where a checkpoint has said how much of a lease is left, that much, from then on, is its time as well: no less is
 * said than what is left, and a new leader gives no more.
 */
import { decodeInternalRaftRequest } from "../../src/proto/index.js";
import type { NewEntry } from "./checker.js";
import type { SimulatedMember } from "./member.js";
import type { World } from "./world.js";

/** Times are sums of fractions. */
const slackMs = 1;
/** What a client has sent is there, or lost, within this and an election timeout: a follower may have passed it on. */
const deliveryMsMax = 2500;
/** etcd's request IDs begin with so many bits of the member's ID. */
const memberBits = 0xffffn;

const fullTtlRule = "a renewal restores the full TTL";

/** Every member's clock at some moment. */
type Clocks = ReadonlyMap<string, number>;

/** So much time, beginning then. */
interface Span {
  readonly ms: number;
  readonly startClocks: Clocks;
}

/** A checkpoint in the log; of 0 ms: the lease has its whole time again. */
interface Checkpoint extends Span {
  readonly id: bigint;
  readonly index: number;
  readonly term: number;
  readonly writer: string;
  readonly atMs: number;
  committed: boolean;
  /** A leader that has it in its log, if it is committed, has renewed the lease without minding it. */
  ignoredDetail: string | null;
}

/** Who answered a renewal: a leader, and in which term; when the client asked. */
interface Renewal {
  readonly name: string;
  readonly term: number;
  readonly requestedMs: number;
}

interface TrackedLease {
  /** Seconds, as granted. */
  readonly ttl: number;
  readonly index: number;
  /** From when its last renewal that was answered was asked for, or its grant. */
  fullTtl: Span;
  /** Committed since then. */
  checkpoints: Checkpoint[];
  /** A client may have renewed it up to then, answered or not. */
  maybeRenewedUntilMs: number;
}

/** A member became leader. */
interface Promotion {
  readonly term: number;
  readonly atMs: number;
  readonly clockMs: number;
  /** It had applied so much, at least. */
  readonly appliedIndex: number;
}

export class LeaseChecks {
  readonly #world: World;
  readonly #leases = new Map<bigint, TrackedLease>();
  readonly #promotions = new Map<string, Promotion>();
  /** Leases that a client has asked to revoke. */
  readonly #revokedByClients = new Set<bigint>();
  /** Entries, by index and term, that would end a lease before its time. */
  readonly #violationsIfCommitted = new Map<string, { kind: string; detail: string }>();
  /** Checkpoints that are not known to be committed, by index and term. */
  readonly #checkpoints = new Map<string, readonly Checkpoint[]>();
  /** All that were written of a lease, in the order in which they were; a renewal looks back to the last of 0. */
  readonly #written = new Map<bigint, Checkpoint[]>();
  expired = 0;
  renewed = 0;
  checkpoints = 0;

  constructor(world: World) {
    this.#world = world;
  }

  clocks(): Clocks {
    const { timeline, members } = this.#world;
    return new Map(members.map(({ name, clock }) => [name, clock.monotonicMs(timeline.now)]));
  }

  /** A client has been told that its grant, asked for at `asked`, is done. */
  granted(id: bigint, { ttl, index, requested }: { ttl: number; index: number; requested: Clocks }): void {
    const fullTtl = { ms: 1000 * ttl, startClocks: requested };
    this.#leases.set(id, { ttl, index, fullTtl, checkpoints: [], maybeRenewedUntilMs: this.#world.timeline.now });
  }

  /** A client asks for a renewal, or gives up asking. */
  noteRenewalAttempt(id: bigint): void {
    const known = this.#leases.get(id);
    if (known !== undefined)
      known.maybeRenewedUntilMs = this.#world.timeline.now + deliveryMsMax + this.#world.config.electionTimeout;
  }

  /** A client has been told that the renewal that it asked for at `asked` is done; `by` is null when it was passed on. */
  renewedAt(id: bigint, requested: Clocks, by: Renewal | null): void {
    const known = this.#leases.get(id);
    if (known === undefined) return;
    if (by !== null) this.#checkCheckpointsReset(id, by);
    known.fullTtl = { ms: 1000 * known.ttl, startClocks: requested };
    // What was said behind the renewal is of the renewed lease.
    known.checkpoints = known.checkpoints.filter((each) => {
      const begun = each.startClocks.get(each.writer) ?? 0;
      const before = requested.get(each.writer) ?? 0;
      return begun > before && each.ms >= known.fullTtl.ms - (begun - before) - slackMs;
    });
    this.renewed++;
  }

  revokedByClient(id: bigint): void {
    this.#revokedByClients.add(id);
  }

  /** A member is found leading in `term`. */
  promoted(member: SimulatedMember, term: number, appliedIndex: number): void {
    if (this.#promotions.get(member.name)?.term === term) return;
    const atMs = this.#world.timeline.now;
    this.#promotions.set(member.name, { term, atMs, clockMs: member.clock.monotonicMs(atMs), appliedIndex });
  }

  /** An entry that was not seen before is written to `member`'s log; `leader` leads in its term. */
  proposed(member: SimulatedMember, { index, term, data }: NewEntry, leader: bigint = member.id): void {
    const { header, leaseRevoke, leaseCheckpoint } = decodeInternalRaftRequest(data, 0, data.length);
    const isFromLeader = (leader & memberBits) === (header?.ID ?? 0n) >> 48n;
    // An empty one is how etcd reads a change of tenants' settings.
    if (leaseCheckpoint !== undefined && leaseCheckpoint.checkpoints.length > 0) {
      if (!isFromLeader) this.#world.fail("only the leader writes checkpoints", `entry ${index} of term ${term}`);
      const by = { startClocks: this.clocks(), writer: member.name, atMs: this.#world.timeline.now };
      const written = leaseCheckpoint.checkpoints.map(({ ID: id, remainingTTL }): Checkpoint => {
        return { id, index, term, ms: 1000 * remainingTTL, ...by, committed: false, ignoredDetail: null };
      });
      for (const each of written) this.#recordCheckpoint(each, member);
      this.#checkpoints.set(`${index}:${term}`, written);
    }
    const id = leaseRevoke?.ID;
    if (id === undefined || this.#revokedByClients.has(id)) return;
    this.expired++;
    if (!isFromLeader) {
      this.#world.fail(
        "only the leader expires leases",
        `lease ${id} is expired in term ${term} by a member that is not its leader`,
      );
    }
    this.#failIfCommitted(`${index}:${term}`, this.#earlyExpiryViolation(id, member));
  }

  /** An entry is known to be committed. */
  committed(index: number, term: number): void {
    const early = this.#violationsIfCommitted.get(`${index}:${term}`);
    if (early !== undefined) this.#world.fail(early.kind, early.detail);
    for (const checkpoint of this.#checkpoints.get(`${index}:${term}`) ?? []) {
      checkpoint.committed = true;
      if (checkpoint.ignoredDetail !== null) this.#world.fail(fullTtlRule, checkpoint.ignoredDetail);
      if (checkpoint.ms === 0) continue;
      this.checkpoints++;
      this.#leases.get(checkpoint.id)?.checkpoints.push(checkpoint);
    }
    this.#checkpoints.delete(`${index}:${term}`);
  }

  /**
   * How many seconds `member` may say at most that lease `id` has left when it is asked now, and leads: no more than
   * the last checkpoint that it knew when it came to lead, or a former leader's behind that, if nobody has renewed the
   * lease since. (Those may leave more: that leader had given time on top.)
   */
  remainingTtlMax(id: bigint, member: SimulatedMember): number {
    const known = this.#leases.get(id);
    const promotion = this.#promotions.get(member.name);
    if (known === undefined || promotion === undefined) return Infinity;
    const checkpoint = known.checkpoints.findLast(({ index }) => index <= promotion.appliedIndex);
    if (checkpoint === undefined || checkpoint.atMs <= known.maybeRenewedUntilMs) return Infinity;
    const later = (this.#written.get(id) ?? []).filter(
      ({ index, term }) => term < promotion.term && index > promotion.appliedIndex,
    );
    const ms = Math.max(checkpoint.ms, ...later.map((each) => each.ms));
    const led = member.clock.monotonicMs(this.#world.timeline.now) - promotion.clockMs;
    return (ms + this.#world.config.electionTimeout - led + slackMs) / 1000;
  }

  #recordCheckpoint(checkpoint: Checkpoint, member: SimulatedMember): void {
    const { id, index, term, ms } = checkpoint;
    const written = this.#written.get(id);
    if (written === undefined) this.#written.set(id, [checkpoint]);
    else written.push(checkpoint);
    if (ms > 0) this.#failIfCommitted(`${index}:${term}`, this.#shortCheckpointViolation(checkpoint, member));
  }

  /** What the renewing leader has in its log says that the lease has its whole time, or was written after the question. */
  #checkCheckpointsReset(id: bigint, { name, term, requestedMs }: Renewal): void {
    for (const each of (this.#written.get(id) ?? []).toReversed()) {
      if (each.term > term) continue;
      const isInLog = each.committed || each.term === term;
      if (each.ms === 0 && isInLog) return;
      if (each.ms === 0 || each.atMs >= requestedMs) continue;
      const detail = `${name} renews lease ${id}, but entry ${each.index} of term ${each.term} still limits it to ${each.ms} ms`;
      if (isInLog) this.#world.fail(fullTtlRule, detail);
      each.ignoredDetail = detail;
    }
  }

  #failIfCommitted(entry: string, violation: { kind: string; detail: string } | null): void {
    if (violation !== null) this.#violationsIfCommitted.set(entry, violation);
  }

  /** What `lease` must have left at least by `member`'s clock. */
  #remainingMsMin({ fullTtl, checkpoints }: TrackedLease, member: SimulatedMember): number {
    const now = member.clock.monotonicMs(this.#world.timeline.now);
    return Math.min(
      ...[fullTtl, ...checkpoints].map(
        ({ ms, startClocks }) => ms - (now - (startClocks.get(member.name) ?? -Infinity)),
      ),
    );
  }

  #shortCheckpointViolation({ id, ms }: Checkpoint, member: SimulatedMember): { kind: string; detail: string } | null {
    const known = this.#leases.get(id);
    if (known === undefined) return null;
    const left = this.#remainingMsMin(known, member);
    if (ms >= left - slackMs) return null;
    const detail = `${member.name} checkpoints ${ms} ms for lease ${id} of ${known.ttl} s, which has ${left.toFixed(0)} ms left`;
    return { kind: "a checkpoint covers the remaining TTL", detail };
  }

  #earlyExpiryViolation(id: bigint, member: SimulatedMember): { kind: string; detail: string } | null {
    const known = this.#leases.get(id);
    if (known === undefined) return null;
    const { timeline, config } = this.#world;
    const now = member.clock.monotonicMs(timeline.now);
    const left = this.#remainingMsMin(known, member);
    if (left > slackMs) {
      const detail = `${member.name} expires lease ${id} of ${known.ttl} s, which has ${left.toFixed(0)} ms left`;
      return { kind: "no lease ends early", detail };
    }
    const promotion = this.#promotions.get(member.name);
    if (promotion === undefined || promotion.appliedIndex < known.index || known.maybeRenewedUntilMs >= promotion.atMs)
      return null;
    const led = now - promotion.clockMs;
    const givenMs = Math.min(known.fullTtl.ms, ...known.checkpoints.map(({ ms }) => ms));
    if (led >= givenMs + config.electionTimeout - slackMs) return null;
    const detail = `${member.name} expires lease ${id} of ${known.ttl} s after leading for ${led.toFixed(0)} ms`;
    return { kind: "a new leader extends leases", detail };
  }
}
