/**
 * The leader's side of leases. Feeds the lease clock (the table of lease expiry times) with events from the apply
 * thread, proposes revokes for expired leases, and handles the lease RPCs that need the clock. This thread responds to
 * renewals itself, so that they never wait for a busy or blocked apply thread. The apply thread responds to the other
 * calls, because it knows the leases' keys; it is given the local clock's reading or the leader's response.
 *
 * Thread: main. Invariants:
 * - A revoke is proposed in the same event loop turn that checks leadership, so a revoke decided by a previous leader
 *   is never accepted as the new leader's.
 * - At most `revokesMax` revokes are in flight, so that leases which expire together do not starve client requests.
 * - A lease does not expire while a renewal that reached this member in time may be unread.
 */
import { appliedBefore, InternalCallWriter, InternalOp, type LeaseAccess, readLeaseEvents } from "../../apply/index.js";
import type { Prng } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { EtcdError } from "../../proto/errors/index.js";
import { LeaseClock, leaseIdOf, minimumTtl, Renewal, signedLeaseIdOf } from "../../state/lease/index.js";
import type { LeaseStatus, PeerNetwork } from "../../peer/index.js";
import {
  encodeLeaseCheckpointRequest,
  encodeLeaseKeepAliveResponse,
  encodeLeaseTimeToLiveResponse,
  highOf,
  lowOf,
  RequestField,
  writeVarintHalves,
} from "../../proto/index.js";
import type { Pauses } from "../raft/pauses.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import { UnconfirmedLeaseLookups } from "./unconfirmed-lease-lookups.js";
import { UnreadCalls } from "./unread-calls.js";
import type { LeaderCall, LeaderCalls } from "../requests/leader-calls.js";
import type { StreamSink } from "../requests/replies.js";
import type { Requests } from "../requests/requests.js";

/**
 * Maximum number of revokes that are proposed but not yet reported as applied. A put that arrives in the meantime
 * queues after them. The first revokes of a process run before V8 has compiled their code and take 100 µs each: a limit
 * of 256 delays puts by 20 ms. On a disk that syncs within 1 ms, this limit allows 50,000 revokes per second.
 */
const revokesMax = 64;
/**
 * After the process has paused for more than this many heartbeat intervals, lease expiry is skipped for one tick so
 * that pending renewals are read first.
 */
const lateTicks = 3;
/**
 * How long the leader may renew leases after asking a quorum to confirm its leadership, in election timeouts. A new
 * leader may take over right after the quorum responds (a leadership transfer does not wait), and it extends leases by
 * one election timeout on its own clock. Half a timeout here is within that even if this clock runs at half the other's
 * rate.
 */
const confirmationValidTimeouts = 0.5;
/**
 * A quorum's confirmation of leadership is valid for a limited time. After this fraction of that time, a lease renewal
 * requests a new confirmation, so that later renewals need not wait.
 */
const confirmationRefreshRatio = 0.5;
/**
 * Longest time after a leader's last message at which an etcd follower campaigns, in election timeouts. etcd-ts elects
 * a successor sooner, but restarts the TTLs only from that time. Otherwise the clients of the failed leader would have
 * less time to renew their leases than on etcd.
 */
const failoverTimeoutsMax = 2;
/** Maximum number of lease checkpoints per Raft entry (etcd: 1,000). Each tick proposes at most one such entry. */
const checkpointsMax = 1_000;

interface LeaseKeeperOptions {
  readonly config: Pick<Config, "heartbeatInterval" | "electionTimeout">;
  /** Interval between checkpoints of a lease. Infinity disables checkpoints. */
  readonly checkpointIntervalMs: number;
  /** The FastLeaseKeepAlive feature gate: respond to a renewal without waiting for committed entries to be applied. */
  readonly renewsFast: boolean;
  readonly raft: Pick<RaftLoop, "commitIndex" | "isLeader" | "isTransferring" | "lastIndex" | "term">;
  /** A leader in doubt postpones revokes and checkpoints, because they would release the held client proposals. */
  readonly pauses: Pick<Pauses, "isLeaderInDoubt">;
  readonly identity: { readonly clusterId: bigint; readonly memberId: bigint };
  readonly requests: Pick<
    Requests,
    "calls" | "confirmLeadership" | "flush" | "enqueueInternal" | "proposeInternal" | "readLinearizable"
  >;
  readonly barriers: Pick<Barriers, "applied" | "linearizable">;
  readonly leaderCalls: LeaderCalls;
  readonly network: Pick<PeerNetwork, "sendRequest">;
  readonly apply: {
    /** Processes the lease events that the apply thread has sent so far. */
    poll?(): void;
    readonly revision: number;
    readonly leaseAccess?: LeaseAccess;
  };
  readonly replies: StreamSink;
  readonly nowMs: () => number;
  readonly prng: Prng;
}

/** Implemented by components that hold requests waiting for a change in lease state. */
export interface LeaseListener {
  /**
   * Called when waiting requests should be retried: a lease has expired or is known not to exist, a lease's
   * checkpointed remaining TTL has been cleared, or leadership has changed or been confirmed by a quorum.
   */
  leasesChanged(): void;
}

/** A lease's remaining time (negative once it is overdue) and its granted TTL in seconds. */
export interface LeaseTimes {
  readonly remainingMs: number;
  readonly grantedTtl: number;
}

interface Checkpoint {
  readonly ID: bigint;
  readonly remainingTTL: number;
}

/** A LeaseTimeToLive call. `low` and `high` are the 32-bit halves of the lease ID. */
interface TimeToLiveCall {
  readonly callId: number;
  readonly low: number;
  readonly high: number;
  readonly withKeys: boolean;
}

export class LeaseKeeper {
  /** The component that reads client calls reports its progress here. */
  readonly unreadCalls = new UnreadCalls();
  readonly #options: LeaseKeeperOptions;
  readonly #clock: LeaseClock;
  readonly #listeners: LeaseListener[] = [];
  /** Scratch buffer for encoding one call that has to wait for a ReadIndex. */
  readonly #readWriter = new InternalCallWriter();
  readonly #unconfirmedLookups: UnconfirmedLeaseLookups;
  readonly #message = new Uint8Array(11);
  /**
   * Sequence number of the last list of lease IDs and expiry times sent to the apply thread for LeaseLeases. Calls that
   * are handled in the same batch of requests share one list.
   */
  #listSequence = 0;
  /**
   * Value of `ApplyCalls.flushCount` when the last list of leases was sent. While it is unchanged, LeaseLeases calls
   * reuse that list.
   */
  #listFlushCount = -1;
  /** Last Raft log index when this member became leader. All entries of previous leaders are at or before it. */
  #previousLeaderIndex = 0;
  #lastTickMs = -Infinity;
  /** When this member requested the most recent quorum confirmation of its leadership that succeeded. */
  #confirmedMs = -Infinity;
  #isConfirming = false;
  /** Whether a lease renewal is waiting for a quorum to confirm this member's leadership. */
  #isRenewalWaiting = false;
  /** Renewals that reached this member before this time have been handled. Only leases that ran out by then expire. */
  #renewedUpToMs = -Infinity;
  /** The time of the last tick during a leadership transfer. */
  #transferringMs = -Infinity;
  /** Whether a lease renewal is waiting for the end of a leadership transfer. */
  #isTransferAwaited = false;
  /**
   * Whether all lease entries of previous leaders have been applied, so that further events belong to this leadership.
   */
  #isCaughtUp = false;
  /**
   * Identifies the pending wait for the entries of previous leaders to be applied, which sets `#isCaughtUp`. Reset on a
   * leadership change, so that the result of an earlier wait is ignored.
   */
  #catchUpToken: object | null = null;
  /**
   * LeaseTimeToLive calls that wait until this leader has applied the entries of previous leaders (`#isCaughtUp`).
   * Bounded by the number of open calls.
   */
  #deferredTtlCalls: TimeToLiveCall[] = [];
  #expiredCount = 0;

  constructor(options: LeaseKeeperOptions) {
    this.#options = options;
    this.#clock = new LeaseClock(options.nowMs, options.prng.uint32(), options.checkpointIntervalMs);
    this.#unconfirmedLookups = new UnconfirmedLeaseLookups(options.barriers, () => this.#notifyListeners());
  }

  subscribe(listener: LeaseListener): void {
    this.#listeners.push(listener);
  }

  /** Total number of renewals (etcd_debugging_lease_renewed_total). */
  get renewedCount(): number {
    return this.#clock.renewedCount;
  }
  /** Total number of leases revoked because they expired (etcd_debugging_server_lease_expired_total). */
  get expiredCount(): number {
    return this.#expiredCount;
  }
  /** Number of leases known to the main thread. */
  get count(): number {
    return this.#clock.count;
  }

  /** The shortest TTL that this member grants, in seconds. */
  get ttlMin(): number {
    return minimumTtl(this.#options.config);
  }

  has(id: bigint): boolean {
    return this.#clock.ttlOf(lowOf(id), highOf(id)) !== 0;
  }

  /** Loads the leases that the apply thread found at startup, encoded as a LEASES message. */
  restore(message: Uint8Array): void {
    readLeaseEvents(new DataView(message.buffer, message.byteOffset, message.byteLength), 0, this.#clock);
  }

  /**
   * Processes the lease grants, revokes and checkpoints that the apply thread reports in the LEASES message at offset
   * `start`.
   */
  handleEvents(view: DataView, start: number): void {
    let anyExpired = false;
    let cleared = false;
    const isFromPreviousLeader = appliedBefore(view, start) < this.#previousLeaderIndex;
    readLeaseEvents(view, start, {
      granted: (low, high, ttl, remainingTtl) =>
        this.#clock.granted(low, high, ttl, remainingTtl, isFromPreviousLeader),
      revoked: (low, high) => {
        if (!this.#clock.revoked(low, high)) return;
        this.#expiredCount++;
        anyExpired = true;
      },
      checkpointed: (low, high, remainingTtl) => {
        this.#clock.checkpointed(low, high, remainingTtl, isFromPreviousLeader);
        cleared ||= remainingTtl <= 0;
      },
    });
    if (anyExpired) this.#revokeExpired();
    if (anyExpired || cleared) this.#notifyListeners();
  }

  /** Processes the lease events that the apply thread has sent so far. */
  pollEvents(): void {
    this.#options.apply.poll?.();
  }

  /** Returns the current permissions for renewals, or null while the apply thread is still sending them. */
  currentAccess(): LeaseAccess | null {
    this.pollEvents();
    const { leaseAccess } = this.#options.apply;
    return leaseAccess?.isComplete === true ? leaseAccess : null;
  }

  get nowMs(): number {
    return this.#options.nowMs();
  }

  /**
   * Called when this member gains or loses leadership. If it replaces a leader that has failed, `leaderSilentMs` is the
   * time since that leader's last message.
   */
  leadershipChanged(isLeader: boolean, leaderSilentMs = Infinity): void {
    this.#isCaughtUp = false;
    this.#catchUpToken = null;
    if (isLeader) {
      this.#previousLeaderIndex = this.#options.raft.lastIndex;
      const { electionTimeout } = this.#options.config;
      this.#clock.promote(electionTimeout, Math.max(0, failoverTimeoutsMax * electionTimeout - leaderSilentMs));
    } else this.#clock.demote();
    // Route the deferred calls again, to whichever member is now the leader.
    for (const call of this.#deferredTtlCalls.splice(0)) this.timeToLive(call);
    this.#notifyListeners();
  }

  /** Must be called once per heartbeat interval. */
  tick(): void {
    const { config, nowMs, raft } = this.#options;
    const now = nowMs();
    const isLate = now - this.#lastTickMs > lateTicks * config.heartbeatInterval;
    this.#lastTickMs = now;
    if (raft.isTransferring) this.#transferringMs = now;
    if (this.#isTransferAwaited && !raft.isTransferring) {
      this.#isTransferAwaited = false;
      this.#notifyListeners();
    }
    if (isLate) return;
    this.unreadCalls.tick(now);
    // A waiting renewal, or one that is queued after it on its stream, may have arrived in time.
    if (!this.#isRenewalWaiting) this.#renewedUpToMs = this.unreadCalls.readUpToMs;
    if (!raft.isLeader) return;
    if (!this.#isCaughtUp) return this.#catchUp();
    this.#revokeExpired();
    this.#writeCheckpoints();
  }

  /**
   * Renews the lease and queues the response to one request of a keepalive stream. Leader only. Returns false if the
   * lease could not be renewed yet; the caller must retry after `leasesChanged`.
   */
  keepAlive(callId: number, low: number, high: number, arrivedMs = this.nowMs): boolean {
    // The apply thread may already have acknowledged the lease's revoke.
    this.pollEvents();
    const ttl = this.renew(low, high, arrivedMs);
    if (ttl === null) return false;
    this.#respondOnStream(callId, () => {
      // The entries that were waited for may include the lease's revoke.
      if (!this.#options.renewsFast) this.pollEvents();
      this.#writeRenewal(callId, low, high, this.#clock.ttlOf(low, high));
    });
    return true;
  }

  /**
   * Runs `respond` for a keepalive stream. Without FastLeaseKeepAlive, it first waits until the committed entries are
   * applied, which keeps the responses in order.
   */
  #respondOnStream(callId: number, respond: () => void): void {
    const { renewsFast, barriers, replies } = this.#options;
    if (renewsFast) return respond();
    barriers.applied((error) => (error === null ? respond() : replies.error(callId, error)));
  }

  /**
   * Renews a lease and returns its TTL in seconds, or 0 if it does not exist. Returns null if the caller must retry:
   * the lease is being revoked, it is unknown but a linearizable read has not yet shown that it does not exist, its
   * checkpointed remaining TTL must be cleared first, or no quorum has recently confirmed this member's leadership.
   * A retry passes the `nowMs` of the first attempt as `arrivedMs`.
   */
  renew(low: number, high: number, arrivedMs = this.nowMs): number | null {
    if (!this.#checkLeadership(arrivedMs)) return null;
    let renewal = this.#clock.renew(low, high);
    if (renewal === Renewal.Unknown) {
      this.#options.apply.poll?.();
      renewal = this.#clock.renew(low, high);
    }
    switch (renewal) {
      case Renewal.Renewed:
        return this.#clock.ttlOf(low, high);
      case Renewal.Unknown:
        return this.#unconfirmedLookups.confirmMissing(leaseIdOf(low, high)) ? 0 : null;
      case Renewal.Ending:
        return null;
      case Renewal.Checkpointed:
        this.#clearCheckpoint(low, high);
        return null;
    }
  }

  /**
   * Returns a lease's remaining time and granted TTL according to this leader's clock, or "gone" if it does not exist.
   * Returns null if that is not known yet; the caller must retry after `leasesChanged`.
   */
  statusOf(low: number, high: number): LeaseTimes | "gone" | null {
    if (!this.#isCaughtUp) {
      this.#catchUp();
      return null;
    }
    this.#options.apply.poll?.();
    const remainingMs = this.#clock.remainingMs(low, high);
    if (!Number.isNaN(remainingMs)) return { remainingMs, grantedTtl: this.#clock.ttlOf(low, high) };
    return this.#unconfirmedLookups.confirmMissing(leaseIdOf(low, high)) ? "gone" : null;
  }

  /**
   * Forwards one keepalive request to the leader. `done` receives "here" if this member is the leader. Returns a
   * function that cancels the wait.
   */
  renewAtLeader(
    low: number,
    high: number,
    done: (response: { ttl: number } | { error: EtcdError } | "here") => void,
  ): () => void {
    const { config, leaderCalls, network } = this.#options;
    const call: LeaderCall = {
      // The request may have been lost, or the leader may still be waiting for a quorum.
      resendMs: 2 * config.electionTimeout,
      runLocally: () => done("here"),
      forward: (leader, retry) =>
        network.sendRequest(leader, { topic: "renewLease", id: leaseIdOf(low, high) }, (response) => {
          if (response === null) retry();
          else if (leaderCalls.end(call)) done("error" in response ? response : { ttl: response.value ?? 0 });
        }),
      fail: (error) => done({ error }),
    };
    leaderCalls.begin(call);
    return () => void leaderCalls.end(call);
  }

  /** Responds to one request of a keepalive stream with the TTL that the leader returned. */
  sendRenewalResponse(callId: number, low: number, high: number, ttl: number): void {
    this.#respondOnStream(callId, () => this.#writeRenewal(callId, low, high, ttl));
  }

  #writeRenewal(callId: number, low: number, high: number, ttl: number): void {
    const { identity, raft, apply, replies } = this.#options;
    const { clusterId, memberId } = identity;
    const header = { clusterId, memberId, revision: apply.revision, raftTerm: raft.term };
    replies.message(callId, encodeLeaseKeepAliveResponse({ header, ID: signedLeaseIdOf(low, high), TTL: ttl }));
  }

  /** Ends a keepalive stream after its pending responses have been sent. */
  endStream(callId: number, code: number, text: string): void {
    this.#respondOnStream(callId, () => this.#options.replies.status(callId, code, text));
  }

  timeToLive(ttlCall: TimeToLiveCall): void {
    const { leaderCalls, network, replies } = this.#options;
    const { callId, low, high, withKeys } = ttlCall;
    const call: LeaderCall = {
      runLocally: () => this.#timeToLiveLocally(ttlCall),
      forward: (leader, retry) =>
        network.sendRequest(leader, { topic: "leaseTimeToLive", id: leaseIdOf(low, high), withKeys }, (response) => {
          if (response === null) retry();
          else if (!leaderCalls.end(call)) return;
          else if ("error" in response) replies.error(callId, response.error);
          else this.#relayLeaderResponse(callId, leaseIdOf(low, high), response.value);
        }),
      fail: (error) => replies.error(callId, error),
    };
    leaderCalls.begin(call);
  }

  #relayLeaderResponse(callId: number, id: bigint, status: LeaseStatus | null): void {
    const { ttl, grantedTtl, keys } = status ?? { ttl: -1, grantedTtl: 0, keys: [] };
    const message = encodeLeaseTimeToLiveResponse({
      ID: BigInt.asIntN(64, id),
      TTL: ttl,
      grantedTTL: grantedTtl,
      keys,
    });
    this.#options.requests.calls.respondWithHeader(callId, message);
  }

  /** Handles a LeaseTimeToLive call on the leader. */
  #timeToLiveLocally(call: TimeToLiveCall): void {
    if (!this.#isCaughtUp) {
      this.#deferredTtlCalls.push(call);
      this.#catchUp();
      return;
    }
    const { callId, low, high, withKeys } = call;
    const { apply, raft, requests } = this.#options;
    apply.poll?.();
    const remaining = this.#clock.remainingMs(low, high);
    const operand = withKeys ? 1 : 0;
    if (!Number.isNaN(remaining)) {
      const { calls } = requests;
      return calls.add(raft.commitIndex, callId, InternalOp.TimeToLive, operand, low, high, remaining);
    }
    // The lease is unknown here, but the local commit index may be stale, so use a linearizable read.
    const writer = this.#readWriter;
    writer.appendCall(callId, InternalOp.TimeToLive, operand, low, high, remaining);
    requests.readLinearizable(writer.bytes, 0, writer.length);
    writer.clear();
    requests.flush();
  }

  list(callId: number): void {
    const { apply, requests } = this.#options;
    const { calls } = requests;
    apply.poll?.();
    if (this.#listFlushCount === calls.flushCount)
      return calls.add(0, callId, InternalOp.Leases, 0, 0, 0, this.#listSequence);
    const { ids, ends } = this.#clock.all();
    const bytes = new Uint8Array(ids.byteLength + ends.byteLength);
    bytes.set(new Uint8Array(ids.buffer), 0);
    bytes.set(new Uint8Array(ends.buffer), ids.byteLength);
    calls.add(0, callId, InternalOp.Leases, 1, 0, 0, ++this.#listSequence, bytes);
    this.#listFlushCount = calls.flushCount;
  }

  /**
   * Returns whether a quorum has recently confirmed this member's leadership, and requests a new confirmation if
   * needed. A partitioned or paused leader does not learn that it has been replaced (Raft thesis §6.4.1).
   */
  #checkLeadership(arrivedMs: number): boolean {
    const { nowMs, config, raft } = this.#options;
    if (!raft.isLeader) return false;
    if (!this.#isCaughtUp) {
      this.#catchUp();
      return false;
    }
    // The successor may already lead. If it runs etcd, its first renewal of a lease drops the extension.
    this.#isTransferAwaited ||= raft.isTransferring;
    if (raft.isTransferring) return false;
    const validMs = confirmationValidTimeouts * config.electionTimeout;
    const now = nowMs();
    if (now - this.#confirmedMs > confirmationRefreshRatio * validMs) this.#confirmLeadership();
    // A lease must last from the client's request, so the confirmation need only be valid when the renewal arrives.
    // Otherwise none would succeed if the round trip to a quorum exceeded `validMs`. The credit for waiting is limited,
    // because some clients count the TTL from the response. Waiting for a transfer earns none.
    const countedFromMs = Math.max(arrivedMs, now - config.electionTimeout, this.#transferringMs);
    const isConfirmed = countedFromMs - this.#confirmedMs <= validMs;
    this.#isRenewalWaiting ||= !isConfirmed;
    return isConfirmed;
  }

  /**
   * Starts waiting, as a linearizable read does, until all lease entries of previous leaders are applied. This leader
   * must not act before then. Otherwise a lease checkpoint by a previous leader could take effect after a renewal, this
   * leader's own checkpoint would skip over it, and a renewed lease would be revoked.
   */
  #catchUp(): void {
    if (this.#catchUpToken !== null) return;
    const token = {};
    this.#catchUpToken = token;
    this.#options.barriers.linearizable((error) => {
      if (token !== this.#catchUpToken) return;
      // The apply thread sends lease events on a different channel than this callback's, so those of the entries just
      // applied may still be unread.
      this.#options.apply.poll?.();
      this.#catchUpToken = null;
      this.#isCaughtUp = error === null;
      for (const call of this.#deferredTtlCalls.splice(0)) {
        if (error === null) this.#timeToLiveLocally(call);
        else this.#options.replies.error(call.callId, error);
      }
      this.#notifyListeners();
    });
  }

  #confirmLeadership(): void {
    if (this.#isConfirming) return;
    this.#isConfirming = true;
    const { config, nowMs, raft, requests } = this.#options;
    const { readUpToMs } = this.unreadCalls;
    // The request to the peers may first wait for the ReadIndex of earlier reads. That wait does not age its result.
    requests.confirmLeadership((isConfirmed, requestedMs) => {
      this.#isConfirming = false;
      if (isConfirmed && raft.isLeader) this.#confirmedMs = requestedMs;
      if (!this.#isRenewalWaiting) return;
      this.#isRenewalWaiting = false;
      this.#notifyListeners();
      // Later renewals may be waiting again, but a timely confirmation has served all that were read before its request.
      if (isConfirmed && nowMs() - requestedMs <= config.electionTimeout)
        this.#renewedUpToMs = Math.max(this.#renewedUpToMs, readUpToMs);
    });
  }

  #notifyListeners(): void {
    for (const listener of this.#listeners) listener.leasesChanged();
    this.#options.requests.calls.flush();
    this.#options.replies.flush();
  }

  #revokeExpired(): void {
    const { pauses, raft, requests } = this.#options;
    if (!raft.isLeader || !this.#isCaughtUp) return;
    if (pauses.isLeaderInDoubt) return;
    // A revoke would be held for the successor, which extends the lease.
    if (raft.isTransferring || this.#isTransferAwaited) return;
    let any = false;
    this.#clock.takeExpired(
      revokesMax,
      (low, high) => {
        any = true;
        this.#message[0] = 0x08;
        requests.enqueueInternal(
          RequestField.LeaseRevoke,
          this.#message.subarray(0, writeVarintHalves(low, high, this.#message, 1)),
        );
      },
      this.#renewedUpToMs,
    );
    if (any) requests.flush();
  }

  /**
   * Replicates the remaining TTL of long leases through the Raft log, so that the next leader does not restart them
   * with their full TTL. Checkpoints are only due with --feature-gates=LeaseCheckpoint=true.
   */
  #writeCheckpoints(): void {
    if (this.#options.pauses.isLeaderInDoubt) return;
    const checkpoints: Checkpoint[] = [];
    this.#clock.takeLateClears(checkpointsMax, (low, high) =>
      checkpoints.push({ ID: signedLeaseIdOf(low, high), remainingTTL: 0 }),
    );
    // Propose no more lease checkpoints while `checkpointsMax` of them are in flight, unless those may have been lost.
    if (this.#clock.checkpointsInFlight < checkpointsMax || this.#clock.areCheckpointsLate) {
      this.#clock.takeCheckpoints(checkpointsMax - checkpoints.length, (low, high, remainingTTL) =>
        checkpoints.push({ ID: signedLeaseIdOf(low, high), remainingTTL }),
      );
    }
    this.#proposeCheckpoints(checkpoints);
  }

  /**
   * Proposes a lease checkpoint with a remaining TTL of 0, unless one is in flight. This restores a checkpointed
   * lease's full TTL in the Raft log before the client is told of its renewal. It is done even with checkpoints
   * disabled, because another leader may have written one and the lease must not expire early. (etcd renews such a
   * lease only for its checkpointed remaining TTL.)
   */
  #clearCheckpoint(low: number, high: number): void {
    if (this.#clock.beginClear(low, high))
      this.#proposeCheckpoints([{ ID: signedLeaseIdOf(low, high), remainingTTL: 0 }]);
  }

  #proposeCheckpoints(checkpoints: readonly Checkpoint[]): void {
    if (checkpoints.length === 0 || this.#options.raft.isTransferring) return;
    this.#options.requests.proposeInternal(RequestField.LeaseCheckpoint, encodeLeaseCheckpointRequest({ checkpoints }));
  }
}
