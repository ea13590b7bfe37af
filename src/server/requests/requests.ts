/**
 * The entry point for a member's requests. Routes them to the Raft log or the apply thread.
 *
 * Writes: `propose` adds a request to the current wake-up's batch, and `flush` proposes the batch to Raft. The Raft
 * loop writes it to the WAL and, once it is durable and committed, passes it to the apply thread, which responds to the
 * callers.
 *
 * Linearizable reads: `readLinearizable` queues a read, and `flush` requests a ReadIndex. The apply thread responds
 * once it has applied that index. All other calls served by the apply thread go through `calls`.
 *
 * Thread: main. Backpressure: requests that add data must wait while `blocked` is true, and all calls must wait while
 * `isSaturated` is true.
 */
import { bufferBytes, memoryBudget } from "../../platform/base/index.js";
import type { ApplyProgress, AuthState } from "../../apply/index.js";
import { hasFeature, type Config } from "../../platform/config/index.js";
import type { LoopTimer } from "../../platform/native/index.js";
import {
  ErrInvalidAuthToken,
  ErrRequestTooLarge,
  ErrTooManyRequests,
  type EtcdError,
} from "../../proto/errors/index.js";
import { RequestField } from "../../proto/index.js";
import type { Pauses } from "../raft/pauses.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { ApplyCalls, type ApplyCallsOptions } from "./apply-calls.js";
import { Callers, type CallerTable, invalidTokenCaller } from "./callers.js";
import { Permissions } from "./permissions.js";
import { ProposalBuilder } from "./proposal-builder.js";
import { Proposals } from "./proposals.js";
import { ReadIndexQueue, type ConfirmationDone } from "./read-index.js";
import type { ErrorSink } from "./replies.js";
import type { RequestIdGenerator } from "./request-id.js";
import type { Waiters } from "./waiters.js";

/**
 * Number of committed but unapplied entries above which requests may be rejected (etcd's
 * maxGapBetweenApplyAndCommitIndex). See `Requests.#isTooFarBehind`.
 */
const applyGapMax = 5000;
/**
 * Maximum number of committed but unapplied entries before lease revokes, which free space, are rejected. Applies with
 * --feature-gates=PriorityRequest=true.
 */
const priorityGapMax = 2 * applyGapMax;

/**
 * Size of this member's pending proposals above which further writes wait. It keeps followers from forwarding
 * more than a leader with a memory limit can hold.
 */
const pendingBytesMax = memoryBudget().backlogBytesMax;
/** Maximum size of the calls that wait for room in the apply thread's mailbox. */
const heldCallBytesMax = bufferBytes("callsBeforeApplyMailbox");
/** Size of the writes that wait for a check, above which further writes wait in the write queue. */
const checkingBytesMax = bufferBytes("writesInCheck");

interface RequestsOptions {
  readonly config: Config;
  readonly raft: RaftLoop;
  readonly pauses: Pauses;
  readonly apply: ApplyCallsOptions["apply"] & CallerTable & { readonly progress: Readonly<ApplyProgress> };
  /** The auth state that the apply thread loaded at startup. */
  readonly auth: AuthState;
  readonly replies: ErrorSink;
  readonly ids: RequestIdGenerator;
  readonly waiters: Waiters;
  /** Pauses the member while garbage is collected. Present only under a small memory limit. */
  readonly garbage?: { readonly isPaused: boolean } | undefined;
  /** Initial ReadIndex request context, which must differ each time the member starts. See `ReadIndexQueueOptions`. */
  readonly firstContext: number;
  readonly nowMs: () => number;
  readonly createTimer: (callback: () => void) => LoopTimer;
  /** Called when `blocked` or `isSaturated` is no longer true. */
  readonly unblocked: () => void;
}

/** Returns the request timeout: 5 s plus two election timeouts (etcd's ReqTimeout). */
export function requestTimeoutMs({ electionTimeout }: Pick<Config, "electionTimeout">): number {
  return 5000 + 2 * electionTimeout;
}

export class Requests {
  readonly callers: Callers;
  readonly permissions: Permissions;
  /** Calls that the apply thread serves without a Raft proposal. */
  readonly calls: ApplyCalls;
  readonly proposals: Proposals;
  readonly reads: ReadIndexQueue;
  /** Size of the writes that have been admitted, but wait for a check before they are proposed. */
  checkingBytes = 0;
  readonly #options: RequestsOptions;
  readonly #builder: ProposalBuilder;
  readonly #readTimer: LoopTimer;
  readonly #revokeGapMax: number;
  /** Whether a queued request depends on this leader's lease clock. */
  #hasLeaseDecision = false;
  /** A commit index that was far ahead of the applied index, and when that was seen. */
  #backlog = { index: 0, sinceMs: 0 };
  #wasBlocked = false;
  #wasSaturated = false;

  constructor(options: RequestsOptions) {
    const { config, raft, ids, waiters, replies, firstContext } = options;
    const timeoutMs = requestTimeoutMs(config);
    this.#options = options;
    this.#revokeGapMax = hasFeature(config, "PriorityRequest") ? priorityGapMax : applyGapMax;
    this.callers = new Callers(options.apply, options.auth);
    this.calls = new ApplyCalls(options);
    this.permissions = new Permissions(this.calls, this.callers);
    this.#builder = new ProposalBuilder(ids, this.callers, config.maxRequestBytes);
    this.proposals = new Proposals({ node: raft.node, pauses: options.pauses, waiters, replies, timeoutMs });
    const timer = (this.#readTimer = options.createTimer(() => this.flush()));
    this.reads = new ReadIndexQueue({ node: raft.node, calls: this.calls, replies, timer, timeoutMs, firstContext });
  }

  /** Frees the timer. Called when the member stops. */
  close(): void {
    this.#readTimer.close();
  }

  /**
   * Queues a proposal. `bytes[start, end)` is the message for InternalRaftRequest's `field`. Returns an error if the
   * request is rejected immediately. Otherwise returns null, and the apply thread will respond to `callId`.
   */
  propose(
    field: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    callId: number,
    caller: number,
  ): EtcdError | null {
    const gapMax = field === RequestField.LeaseRevoke ? this.#revokeGapMax : applyGapMax;
    if (this.proposals.isOverfull || this.#isTooFarBehind(gapMax)) return new ErrTooManyRequests();
    if (caller === invalidTokenCaller) return new ErrInvalidAuthToken();
    return this.#builder.addRequest(field, bytes, start, end, callId, caller) ? null : new ErrRequestTooLarge();
  }

  /**
   * Returns whether a new request would time out before it is applied. The number of unapplied entries does not show
   * that by itself: a busy follower can receive more than `gapMax` at once, and apply them within milliseconds.
   */
  #isTooFarBehind(gapMax: number): boolean {
    const { raft, apply, nowMs, config } = this.#options;
    const { appliedIndex } = apply.progress;
    if (raft.commitIndex <= appliedIndex + gapMax) return false;
    if (appliedIndex >= this.#backlog.index) this.#backlog = { index: raft.commitIndex, sinceMs: nowMs() };
    return nowMs() - this.#backlog.sinceMs > requestTimeoutMs(config);
  }

  /** Queues an internal request, for which no call waits. The limit on unapplied entries does not apply. */
  enqueueInternal(field: number, message: Uint8Array): void {
    this.#hasLeaseDecision ||= field === RequestField.LeaseRevoke || field === RequestField.LeaseCheckpoint;
    this.#builder.addRequest(field, message, 0, message.length, 0, this.callers.own);
  }

  /**
   * Immediately proposes an internal request, for which no call waits. The limit on unapplied entries does not apply.
   */
  proposeInternal(field: number, message: Uint8Array): void {
    this.enqueueInternal(field, message);
    this.flush();
  }

  /**
   * Queues a read to be served after a ReadIndex. `bytes[start, end)` is the read's whole record in a batch of incoming
   * calls, and must not be modified until `flush`.
   */
  readLinearizable(bytes: Uint8Array, start: number, end: number): void {
    this.reads.enqueue(bytes, start, end);
  }

  /**
   * Confirms with a quorum, after this call, that this member is still the leader. `done` may be called synchronously.
   */
  confirmLeadership(done: ConfirmationDone): void {
    this.reads.confirm(done);
    this.flush();
  }

  /**
   * Returns a unique, positive lease ID. It is derived from the next proposal's request ID, so that proposal must be
   * the one that uses it.
   */
  newLeaseId(): bigint {
    const { ids } = this.#options;
    return BigInt.asUintN(63, ids.idOf(ids.peek()));
  }

  /**
   * Sends all queued proposals, reads, apply thread calls and replies. Called each time the main thread has handled the
   * newly arrived calls.
   */
  flush(): void {
    const now = this.#options.nowMs();
    this.calls.flush();
    const batch = this.#builder.takeBatch();
    const isForThisLeader = this.#hasLeaseDecision;
    this.#hasLeaseDecision = false;
    if (batch !== null) this.proposals.propose(batch, now, isForThisLeader);
    this.reads.flush(now);
    this.#options.raft.pump();
    this.#options.replies.flush();
  }

  /** If true, requests that add data should wait until `unblocked` is called. */
  get blocked(): boolean {
    const { raft, apply, waiters, garbage } = this.#options;
    // Followers can keep a leader's Raft log full indefinitely. Its own clients then get one write at a time.
    const hasBacklog =
      waiters.bytes + this.#builder.byteLength > (raft.full ? 0 : pendingBytesMax) ||
      this.checkingBytes > checkingBytesMax;
    this.#wasBlocked = hasBacklog || apply.blocked || this.proposals.isFull || garbage?.isPaused === true;
    return this.#wasBlocked;
  }

  /** If true, so many calls wait for the apply thread that no more should be read until `unblocked` is called. */
  get isSaturated(): boolean {
    this.#wasSaturated = this.calls.heldBytes > heldCallBytesMax;
    return this.#wasSaturated;
  }

  /** Calls `unblocked` if calls had to wait and can now proceed. */
  checkUnblocked(): void {
    if ((this.#wasBlocked && !this.blocked) || (this.#wasSaturated && !this.isSaturated)) this.#options.unblocked();
  }
}
