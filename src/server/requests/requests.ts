/**
 * What a member is asked, on its way into the log and to apply.
 *
 * Write path: `propose` puts a request into the batch that its wake-up gathers; `flush` gives the batch to Raft; the
 * Ready loop writes it to the WAL and, once durable and committed, hands it to apply, which answers the callers.
 * Linearizable reads: `readLinearizable` adds a read to those that wait for a ReadIndex; `flush` asks for one; apply
 * answers once it has applied that index. Whatever else apply answers goes through `calls`.
 *
 * Thread: main. Bounds: `blocked` says when no more calls are to be taken.
 */
import type { ApplyProgress, AuthState } from "../../apply/index.js";
import { hasFeature, type Config } from "../../platform/config/index.js";
import {
  ErrInvalidAuthToken,
  ErrRequestTooLarge,
  ErrTooManyRequests,
  type EtcdError,
} from "../../proto/errors/index.js";
import { RequestField } from "../../proto/index.js";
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

/** Entries committed and not applied at which further requests are refused (etcd's maxGapBetweenApplyAndCommitIndex). */
const applyGapMax = 5000;
/** Likewise for what makes room, with --feature-gates=PriorityRequest=true. */
const priorityGapMax = 2 * applyGapMax;

interface RequestsOptions {
  readonly config: Config;
  readonly raft: RaftLoop;
  readonly apply: ApplyCallsOptions["apply"] & CallerTable & { readonly progress: Readonly<ApplyProgress> };
  /** As apply found it. */
  readonly auth: AuthState;
  readonly replies: ErrorSink;
  readonly ids: RequestIdGenerator;
  readonly waiters: Waiters;
  /** See `ReadIndexQueueOptions`. */
  readonly firstContext: number;
  readonly nowMs: () => number;
  /** More calls may be taken again, after `blocked` was true. */
  readonly unblocked: () => void;
}

/** How long a request may take: 5 s and two election timeouts (etcd's ReqTimeout). */
export function requestTimeoutMs({ electionTimeout }: Pick<Config, "electionTimeout">): number {
  return 5000 + 2 * electionTimeout;
}

export class Requests {
  readonly callers: Callers;
  readonly permissions: Permissions;
  /** What apply answers without the log. */
  readonly calls: ApplyCalls;
  readonly proposals: Proposals;
  readonly reads: ReadIndexQueue;
  readonly #options: RequestsOptions;
  readonly #builder: ProposalBuilder;
  readonly #revokeGapMax: number;
  #wasBlocked = false;

  constructor(options: RequestsOptions) {
    const { config, raft, ids, waiters, replies, firstContext } = options;
    const timeoutMs = requestTimeoutMs(config);
    this.#options = options;
    this.#revokeGapMax = hasFeature(config, "PriorityRequest") ? priorityGapMax : applyGapMax;
    this.callers = new Callers(options.apply, options.auth);
    this.calls = new ApplyCalls(options);
    this.permissions = new Permissions(this.calls, this.callers);
    this.#builder = new ProposalBuilder(ids, this.callers, config.maxRequestBytes);
    this.proposals = new Proposals({ node: raft.node, waiters, replies, timeoutMs });
    this.reads = new ReadIndexQueue({ node: raft.node, calls: this.calls, replies, timeoutMs, firstContext });
  }

  /**
   * Takes a request into the log: `bytes[start, end)` is the message of InternalRaftRequest's `field`.
   * Returns the error that the caller gets at once, or null: apply will answer `callId`.
   */
  propose(
    field: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    callId: number,
    caller: number,
  ): EtcdError | null {
    const { raft, apply } = this.#options;
    const gapMax = field === RequestField.LeaseRevoke ? this.#revokeGapMax : applyGapMax;
    if (this.proposals.isFull || raft.commitIndex > apply.progress.appliedIndex + gapMax)
      return new ErrTooManyRequests();
    if (caller === invalidTokenCaller) return new ErrInvalidAuthToken();
    return this.#builder.addRequest(field, bytes, start, end, callId, caller) ? null : new ErrRequestTooLarge();
  }

  /** Gathers a request of the member's own, for which nobody waits, however much apply has to do. */
  enqueueInternal(field: number, message: Uint8Array): void {
    this.#builder.addRequest(field, message, 0, message.length, 0, this.callers.own);
  }

  /** The same, which goes on its way at once. */
  proposeInternal(field: number, message: Uint8Array): void {
    this.enqueueInternal(field, message);
    this.flush();
  }

  /**
   * Takes a read, the whole call-batch record `bytes[start, end)`, which is answered after a ReadIndex. The bytes must
   * stay as they are until `flush`.
   */
  readLinearizable(bytes: Uint8Array, start: number, end: number): void {
    this.reads.enqueue(bytes, start, end);
  }

  /** Asks a quorum, after this call, whether this member still leads; it may be done at once. */
  confirmLeadership(done: ConfirmationDone): void {
    this.reads.confirm(done);
    this.flush();
  }

  /**
   * An ID that no lease has: a positive one, made of the request ID that the next proposal gets.
   * So it is to be used by that very one.
   */
  newLeaseId(): bigint {
    const { ids } = this.#options;
    return BigInt.asUintN(63, ids.idOf(ids.peek()));
  }

  /** The end of a wake-up: everything gathered goes on its way. */
  flush(): void {
    const now = this.#options.nowMs();
    this.calls.flush();
    const batch = this.#builder.takeBatch();
    if (batch !== null) this.proposals.propose(batch, now);
    this.reads.flush(now);
    this.#options.raft.pump();
    this.#options.replies.flush();
  }

  /** No more calls should be taken until `unblocked` is called. */
  get blocked(): boolean {
    this.#wasBlocked = this.#options.raft.full;
    return this.#wasBlocked;
  }

  /** Says so if calls may be taken again. */
  checkUnblocked(): void {
    if (this.#wasBlocked && !this.blocked) this.#options.unblocked();
  }
}
