/**
 * The leader's side of leases: the clock, fed by what apply has applied; revokes of leases whose time has come; and
 * the lease calls that need the clock. Apply answers them all, for it knows the revision and what is there at it:
 * main says what its clock says, or what the leader has said where another member leads, and hands the call on.
 *
 * Thread: main. Invariants: a revoke is proposed only in the very turn in which this member is found leading, so that
 * none of a former leader is ever taken for a new leader's; at most `revokesMax` are on their way, so that leases that
 * end together do not push aside what clients ask for.
 */
import { appliedBefore, InternalCallWriter, InternalOp, readLeaseEvents } from "../../apply/index.js";
import type { Prng } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { EtcdError } from "../../proto/errors/index.js";
import { LeaseClock, leaseIdOf, Renewal, signedLeaseIdOf, writeVarintHalves } from "../../state/lease/index.js";
import type { LeaseStatus, PeerNetwork } from "../../peer/index.js";
import {
  encodeLeaseCheckpointRequest,
  encodeLeaseKeepAliveResponse,
  encodeLeaseTimeToLiveResponse,
  RequestField,
} from "../../proto/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import { UnconfirmedLeaseLookups } from "./unconfirmed-lease-lookups.js";
import type { LeaderCall, LeaderCalls } from "../requests/leader-calls.js";
import type { ErrorSink } from "../requests/replies.js";
import type { Requests } from "../requests/requests.js";

/**
 * Revokes between their proposal and apply's word that they are done; a put that comes then waits for them. The first
 * ones of a process run before V8 has compiled their code, at 100 µs each: with 256 of them puts waited for 20 ms. On a
 * disk that syncs within 1 ms this many a time are 50,000 a second.
 */
const revokesMax = 64;
/** After a pause of so many ticks, clients get one tick to have their renewals read before leases end. */
const lateTicks = 3;
/**
 * In election timeouts: for so long after a question to which a quorum answers that this member leads it takes it that
 * it does. A next leader may be there right behind the answers (a transfer asks nobody to wait), and gives leases one
 * election timeout of its clock: half of one here is less even if this clock runs at half the other's rate.
 */
const confirmationValidTimeouts = 0.5;
/** Of that time: a renewal that comes later has the question asked anew, so that those behind it need not wait. */
const confirmationRefreshRatio = 0.5;
/** Checkpoints in one entry, of which a tick writes one at most (etcd: 1,000). */
const checkpointsMax = 1_000;

interface LeaseKeeperOptions {
  readonly config: Pick<Config, "heartbeatInterval" | "electionTimeout">;
  /** Between two checkpoints of a lease; Infinity: none are written. */
  readonly checkpointIntervalMs: number;
  /** The gate FastLeaseKeepAlive: a renewal is answered before all is applied that was committed when it came. */
  readonly renewsFast: boolean;
  readonly raft: Pick<RaftLoop, "commitIndex" | "isLeader" | "lastIndex">;
  readonly requests: Pick<
    Requests,
    "calls" | "confirmLeadership" | "flush" | "enqueueInternal" | "proposeInternal" | "readLinearizable"
  >;
  readonly barriers: Pick<Barriers, "linearizable">;
  readonly leaderCalls: LeaderCalls;
  readonly network: Pick<PeerNetwork, "sendRequest">;
  readonly apply: {
    /** Takes what apply has told of leases up to now. */
    poll?(): void;
  };
  readonly replies: Pick<ErrorSink, "error">;
  readonly nowMs: () => number;
  readonly prng: Prng;
}

/** Has requests that wait for a lease. */
export interface LeaseListener {
  /**
   * A lease has ended or is certain not to be there, a checkpoint is through, or this member leads or does no longer: who
   * waits may go on.
   */
  leasesChanged(): void;
}

/** Of a lease: what is left, less than 0 when its end is due, and its whole time in seconds. */
export interface LeaseTimes {
  readonly remainingMs: number;
  readonly grantedTtl: number;
}

interface Checkpoint {
  readonly ID: bigint;
  readonly remainingTTL: number;
}

/** LeaseTimeToLive; the lease's ID as two halves. */
interface TimeToLiveCall {
  readonly callId: number;
  readonly low: number;
  readonly high: number;
  readonly withKeys: boolean;
}

export class LeaseKeeper {
  readonly #options: LeaseKeeperOptions;
  readonly #clock: LeaseClock;
  readonly #listeners: LeaseListener[] = [];
  /** One call that waits for a ReadIndex. */
  readonly #readWriter = new InternalCallWriter();
  readonly #unconfirmedLookups: UnconfirmedLeaseLookups;
  readonly #message = new Uint8Array(11);
  /** Counts the states of the clock that were sent for lists; the calls of one wake-up share one. */
  #listSequence = 0;
  /** The wake-up in which the last one was sent. */
  #listFlushCount = -1;
  /** Former leaders' entries end at or before this one. */
  #previousLeaderIndex = 0;
  #lastTickMs = -Infinity;
  /** When the question was asked to which a quorum last said that this member leads. */
  #confirmedMs = -Infinity;
  #isConfirming = false;
  /** A renewal waits for the question's answer. */
  #isRenewalWaiting = false;
  /** Apply has what former leaders have written of leases: what it tells from now on is of this leadership. */
  #isCaughtUp = false;
  /** The question, of this leadership, that settles it. */
  #catchUpToken: object | null = null;
  /** Questions for a lease's time that wait for it; one for each open call at most. */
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

  /** Renewals so far (etcd_debugging_lease_renewed_total). */
  get renewedCount(): number {
    return this.#clock.renewedCount;
  }
  /** Leases that ended because their time had come (etcd_debugging_server_lease_expired_total). */
  get expiredCount(): number {
    return this.#expiredCount;
  }
  /** Leases that main knows of. */
  get count(): number {
    return this.#clock.count;
  }

  /** What apply had at its start: a LEASES message. */
  restore(message: Uint8Array): void {
    readLeaseEvents(new DataView(message.buffer, message.byteOffset, message.byteLength), 0, this.#clock);
  }

  /** Takes the LEASES message that begins at `start`. */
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

  /** This member leads, or leads no longer. */
  leadershipChanged(isLeader: boolean): void {
    this.#isCaughtUp = false;
    this.#catchUpToken = null;
    if (isLeader) {
      this.#previousLeaderIndex = this.#options.raft.lastIndex;
      this.#clock.promote(this.#options.config.electionTimeout);
    } else this.#clock.demote();
    // Wherever their leader is now.
    for (const call of this.#deferredTtlCalls.splice(0)) this.timeToLive(call);
    this.#notifyListeners();
  }

  /** One heartbeat interval has passed. */
  tick(): void {
    const { config, nowMs, raft } = this.#options;
    const now = nowMs();
    const isLate = now - this.#lastTickMs > lateTicks * config.heartbeatInterval;
    this.#lastTickMs = now;
    if (isLate || !raft.isLeader) return;
    if (!this.#isCaughtUp) return this.#catchUp();
    this.#revokeExpired();
    this.#writeCheckpoints();
  }

  /**
   * Answers one request of a keepalive stream, after having renewed the lease. False: nothing was done, and the request
   * is to come again after `leasesChanged`. Only for a member that leads.
   */
  keepAlive(callId: number, low: number, high: number): boolean {
    if (this.renew(low, high) === null) return false;
    this.#options.requests.calls.add(this.#renewalIndex, callId, InternalOp.KeepAlive, 0, low, high, 0);
    return true;
  }

  /** What must be applied before apply answers anything on a keepalive stream, so that its answers keep their order. */
  get #renewalIndex(): number {
    const { raft, renewsFast } = this.#options;
    return renewsFast ? 0 : raft.commitIndex;
  }

  /**
   * The TTL in seconds of a lease that was renewed; 0: there is no such lease. null: it is about to end, or is not known
   * and not certain to be gone, or the log has less than its whole time, or this member may lead no longer.
   */
  renew(low: number, high: number): number | null {
    if (!this.#checkLeadership()) return null;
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
   * What this leader's clock says of a lease; "gone": there is none; null: nothing yet, and the question is to come again
   * after `leasesChanged`.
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

  /** Passes one request of a keepalive stream on to the leader; `here`: this member leads. Returns what ends the wait. */
  renewAtLeader(
    low: number,
    high: number,
    done: (response: { ttl: number } | { error: EtcdError } | "here") => void,
  ): () => void {
    const { leaderCalls, network } = this.#options;
    const call: LeaderCall = {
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

  /** Answers one request of a keepalive stream with what the leader has said. */
  sendRenewalResponse(callId: number, low: number, high: number, ttl: number): void {
    const message = encodeLeaseKeepAliveResponse({ ID: signedLeaseIdOf(low, high), TTL: ttl });
    this.#options.requests.calls.add(this.#renewalIndex, callId, InternalOp.Head, 1, 0, 0, 0, message);
  }

  /** Ends a keepalive stream after the answers that it still gets. */
  endStream(callId: number, code: number, text: string): void {
    this.#options.requests.calls.add(this.#renewalIndex, callId, InternalOp.End, code, 0, 0, 0, Buffer.from(text));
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

  /** As `timeToLive`, for a member that leads. */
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
    // What this member knows to be committed may not be all.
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

  /** A leader that is cut off, or stood still, does not hear that it was replaced (thesis §6.4.1). */
  #checkLeadership(): boolean {
    const { nowMs, config, raft } = this.#options;
    if (!raft.isLeader) return false;
    if (!this.#isCaughtUp) {
      this.#catchUp();
      return false;
    }
    const validMs = confirmationValidTimeouts * config.electionTimeout;
    const now = nowMs();
    if (now - this.#confirmedMs > confirmationRefreshRatio * validMs) this.#confirmLeadership(now);
    this.#isRenewalWaiting = now - this.#confirmedMs > validMs;
    return !this.#isRenewalWaiting;
  }

  /**
   * A former leader may have written a checkpoint that this one has yet to hear of. It would count after a renewal, this
   * leader's own checkpoint would pass over it, and a revoke would end a lease that has been renewed.
   */
  #catchUp(): void {
    if (this.#catchUpToken !== null) return;
    const token = {};
    this.#catchUpToken = token;
    this.#options.barriers.linearizable((error) => {
      if (token !== this.#catchUpToken) return;
      // What apply has told of leases before the barrier comes another way, and may still wait to be read.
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

  #confirmLeadership(requestedMs: number): void {
    if (this.#isConfirming) return;
    this.#isConfirming = true;
    const { raft, requests } = this.#options;
    requests.confirmLeadership((isConfirmed) => {
      this.#isConfirming = false;
      if (isConfirmed && raft.isLeader) this.#confirmedMs = requestedMs;
      if (!this.#isRenewalWaiting) return;
      this.#isRenewalWaiting = false;
      this.#notifyListeners();
    });
  }

  #notifyListeners(): void {
    for (const listener of this.#listeners) listener.leasesChanged();
    this.#options.requests.calls.flush();
  }

  #revokeExpired(): void {
    const { raft, requests } = this.#options;
    if (!raft.isLeader || !this.#isCaughtUp) return;
    let any = false;
    this.#clock.takeExpired(revokesMax, (low, high) => {
      any = true;
      this.#message[0] = 0x08;
      requests.enqueueInternal(
        RequestField.LeaseRevoke,
        this.#message.subarray(0, writeVarintHalves(low, high, this.#message, 1)),
      );
    });
    if (any) requests.flush();
  }

  /**
   * Tells all members through the log what is left of long leases, so that the next leader does not begin their whole
   * time anew. Only with --feature-gates=LeaseCheckpoint=true.
   */
  #writeCheckpoints(): void {
    const checkpoints: Checkpoint[] = [];
    this.#clock.takeLateClears(checkpointsMax, (low, high) =>
      checkpoints.push({ ID: signedLeaseIdOf(low, high), remainingTTL: 0 }),
    );
    // As long as many are on their way, the log has enough of them.
    if (this.#clock.checkpointsInFlight < checkpointsMax || this.#clock.areCheckpointsLate) {
      this.#clock.takeCheckpoints(checkpointsMax - checkpoints.length, (low, high, remainingTTL) =>
        checkpoints.push({ ID: signedLeaseIdOf(low, high), remainingTTL }),
      );
    }
    this.#proposeCheckpoints(checkpoints);
  }

  /**
   * The log has less than the whole time of a lease that is to be renewed: proposes a checkpoint of 0, which gives it
   * back before the client hears of the renewal, unless that is under way. In any case, as another leader may have
   * written one: a lease must not end early because this one writes none. (etcd renews such a lease only for what the
   * checkpoint has left of it.)
   */
  #clearCheckpoint(low: number, high: number): void {
    if (this.#clock.beginClear(low, high))
      this.#proposeCheckpoints([{ ID: signedLeaseIdOf(low, high), remainingTTL: 0 }]);
  }

  #proposeCheckpoints(checkpoints: readonly Checkpoint[]): void {
    if (checkpoints.length === 0) return;
    this.#options.requests.proposeInternal(RequestField.LeaseCheckpoint, encodeLeaseCheckpointRequest({ checkpoints }));
  }
}
