/**
 * Checks the lease invariants:
 * - Only the leader of a term proposes a lease's expiry in that term.
 * - No lease expires early by the proposer's clock, regardless of which member was leader when it was granted or
 *   renewed.
 * - A new leader expires no lease before it has led for the lease's full TTL plus an election timeout.
 *
 * A partitioned leader may propose an expiry that a renewal on its successor has made premature. That entry must never
 * be committed.
 *
 * Once a checkpoint records a lease's remaining time, that time also counts as the lease's duration from then on. A
 * checkpoint must not record less than what remains, and a new leader must not grant more than the checkpoint.
 */
import { decodeInternalRaftRequest } from "../../src/proto/index.js";
import type { NewEntry } from "./checker.js";
import type { SimulatedMember } from "./member.js";
import type { World } from "./world.js";

/** Tolerance for floating-point rounding in sums of times. */
const slackMs = 1;
/** A client's request arrives or is lost within this time plus an election timeout, even if a follower forwards it. */
const deliveryMsMax = 2500;
/** Mask of the member ID bits with which etcd's request IDs begin. */
const memberBits = 0xffffn;

const fullTtlRule = "a renewal restores the full TTL";

/** Every member's monotonic clock at one moment, by member name. */
type Clocks = ReadonlyMap<string, number>;

/** A duration and the clocks at its start. */
interface Span {
  readonly ms: number;
  readonly startClocks: Clocks;
}

/** A lease checkpoint in the Raft log. A duration of 0 resets the lease to its full TTL. */
interface Checkpoint extends Span {
  readonly id: bigint;
  readonly index: number;
  readonly term: number;
  readonly writer: string;
  readonly atMs: number;
  committed: boolean;
  /** Whether it is committed and members write it to their backends, so that it survives restarts and snapshots. */
  isStored: boolean;
  /**
   * Set if a leader renewed the lease without resetting this checkpoint. It is the failure to report if the checkpoint
   * turns out to be committed, since that leader then had it in its log.
   */
  ignoredDetail: string | null;
}

/** The leader that served a renewal, its term, and the time at which the client sent the request. */
interface Renewal {
  readonly name: string;
  readonly term: number;
  readonly requestedMs: number;
}

interface TrackedLease {
  /** The granted TTL, in seconds. */
  readonly ttl: number;
  readonly index: number;
  /** The full TTL, starting when the last acknowledged renewal, or the grant, was requested. */
  fullTtl: Span;
  /** Checkpoints committed since `fullTtl` started. */
  checkpoints: Checkpoint[];
  /** Latest time at which a renewal may have taken effect, whether or not it was acknowledged. */
  maybeRenewedUntilMs: number;
}

/** The moment at which a member became leader. */
interface Promotion {
  readonly term: number;
  readonly atMs: number;
  readonly clockMs: number;
  /** Lower bound of the member's applied index at that moment. */
  readonly appliedIndex: number;
}

export class LeaseChecks {
  readonly #world: World;
  readonly #leases = new Map<bigint, TrackedLease>();
  readonly #promotions = new Map<string, Promotion>();
  /** Leases that a client has requested to revoke. */
  readonly #revokedByClients = new Set<bigint>();
  /** Violations to report if an entry commits, keyed by its index and term. These entries would end a lease early. */
  readonly #violationsIfCommitted = new Map<string, { kind: string; detail: string }>();
  /** Checkpoints not yet known to be committed, keyed by index and term. */
  readonly #checkpoints = new Map<string, readonly Checkpoint[]>();
  /** All checkpoints of each lease, in the order written. The renewal check scans back to the last one of 0 ms. */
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

  /** Called when a client receives the response to a grant that it sent at the clock readings `requested`. */
  granted(id: bigint, { ttl, index, requested }: { ttl: number; index: number; requested: Clocks }): void {
    const fullTtl = { ms: 1000 * ttl, startClocks: requested };
    // The response may come from a member that applied the grant long after the leader's first checkpoint.
    const checkpoints = (this.#written.get(id) ?? []).filter(
      (each) => each.committed && each.ms > 0 && each.index > index,
    );
    this.#leases.set(id, { ttl, index, fullTtl, checkpoints, maybeRenewedUntilMs: this.#world.timeline.now });
  }

  /** Called when a client sends a renewal or stops waiting for it. */
  noteRenewalAttempt(id: bigint): void {
    const known = this.#leases.get(id);
    if (known !== undefined)
      known.maybeRenewedUntilMs = this.#world.timeline.now + deliveryMsMax + this.#world.config.electionTimeout;
  }

  /**
   * Called when a client receives the response to a renewal that it sent at `requested`. `by` is null if the request
   * was forwarded.
   */
  renewedAt(id: bigint, requested: Clocks, by: Renewal | null): void {
    const known = this.#leases.get(id);
    if (known === undefined) return;
    if (by !== null) this.#checkCheckpointsReset(id, by);
    known.fullTtl = { ms: 1000 * known.ttl, startClocks: requested };
    // Keep the checkpoints written after the renewal, which describe the renewed lease.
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

  /** Called when a member is seen to be leader in `term`. */
  promoted(member: SimulatedMember, term: number, appliedIndex: number): void {
    if (this.#promotions.get(member.name)?.term === term) return;
    const atMs = this.#world.timeline.now;
    this.#promotions.set(member.name, { term, atMs, clockMs: member.clock.monotonicMs(atMs), appliedIndex });
  }

  /** Called when a new entry is first written to a member's log. `leader` is the leader of the entry's term. */
  proposed(member: SimulatedMember, { index, term, data }: NewEntry, leader: bigint = member.id): void {
    const { header, leaseRevoke, leaseCheckpoint } = decodeInternalRaftRequest(data, 0, data.length);
    const isFromLeader = (leader & memberBits) === (header?.ID ?? 0n) >> 48n;
    // etcd decodes a tenant settings change as an empty lease checkpoint, so skip those.
    if (leaseCheckpoint !== undefined && leaseCheckpoint.checkpoints.length > 0) {
      if (!isFromLeader) this.#world.fail("only the leader writes checkpoints", `entry ${index} of term ${term}`);
      const by = { startClocks: this.clocks(), writer: member.name, atMs: this.#world.timeline.now };
      const written = leaseCheckpoint.checkpoints.map(({ ID: id, remainingTTL }): Checkpoint => {
        return {
          id,
          index,
          term,
          ms: 1000 * remainingTTL,
          ...by,
          committed: false,
          isStored: false,
          ignoredDetail: null,
        };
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

  /** Called when an entry is known to be committed. */
  committed(index: number, term: number): void {
    const early = this.#violationsIfCommitted.get(`${index}:${term}`);
    if (early !== undefined) this.#world.fail(early.kind, early.detail);
    for (const checkpoint of this.#checkpoints.get(`${index}:${term}`) ?? []) {
      checkpoint.committed = true;
      checkpoint.isStored = this.#world.checker.oracle.storesLeaseCheckpoints;
      if (checkpoint.ignoredDetail !== null) this.#world.fail(fullTtlRule, checkpoint.ignoredDetail);
      if (checkpoint.ms === 0) continue;
      this.checkpoints++;
      this.#leases.get(checkpoint.id)?.checkpoints.push(checkpoint);
    }
    this.#checkpoints.delete(`${index}:${term}`);
  }

  /**
   * Returns the highest remaining TTL, in seconds, that `member` may report for lease `id` now, as leader.
   * If no client has renewed the lease since, the bound comes from the last checkpoint that the member had applied when
   * it became leader, or from a later checkpoint by a previous leader. A later one may record more time, because that
   * leader had extended the lease on its own promotion.
   */
  remainingTtlMax(id: bigint, member: SimulatedMember): number {
    const known = this.#leases.get(id);
    const promotion = this.#promotions.get(member.name);
    if (known === undefined || promotion === undefined) return Infinity;
    const checkpoint = known.checkpoints.findLast(({ index }) => index <= promotion.appliedIndex);
    if (checkpoint === undefined || checkpoint.atMs <= known.maybeRenewedUntilMs) return Infinity;
    // A checkpoint that is not stored is known only to the processes that have applied its entry themselves.
    if (!checkpoint.isStored && checkpoint.index <= member.process!.storage.loadedIndex) return Infinity;
    const later = (this.#written.get(id) ?? []).filter(
      ({ index, term }) => term < promotion.term && index > promotion.appliedIndex,
    );
    const ms = Math.max(checkpoint.ms, ...later.map((each) => each.ms));
    const led = member.clock.monotonicMs(this.#world.timeline.now) - promotion.clockMs;
    // The extension is one election timeout, and up to two more after a fast failover.
    return (ms + 3 * this.#world.config.electionTimeout - led + slackMs) / 1000;
  }

  #recordCheckpoint(checkpoint: Checkpoint, member: SimulatedMember): void {
    const { id, index, term, ms } = checkpoint;
    const written = this.#written.get(id);
    if (written === undefined) this.#written.set(id, [checkpoint]);
    else written.push(checkpoint);
    if (ms > 0) this.#failIfCommitted(`${index}:${term}`, this.#shortCheckpointViolation(checkpoint, member));
  }

  /**
   * Checks that every checkpoint in the renewing leader's log has been reset to the full TTL, or was written after the
   * renewal was requested.
   */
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

  /** Returns the minimum time that the lease must have left, by `member`'s clock. */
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
