/**
 * Linearizable reads. The reads that have arrived since the last ReadIndex request form a group, and share the next one.
 * It is sent when all earlier groups are confirmed, or `spacingMs` after the previous request. On a fast network, one
 * request is therefore in flight at a time, and on a slow one a read waits for little more than one round trip. Checks
 * that this member is still the leader join a group too, but do not wait for the apply thread.
 *
 * Invariant: a response confirms exactly the groups that were complete when its request was sent.
 *
 * Thread: main. Reads are rejected while more than `waitingBytesMax` bytes are waiting.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { ErrTimeout, ErrTooManyRequests, type EtcdErrorClass } from "../../proto/errors/index.js";
import { CallBatchReader, RecordBuffer, type LoopTimer } from "../../platform/native/index.js";
import { encodeReadContext, type RaftNode } from "../../raft/index.js";
import type { ApplyCalls } from "./apply-calls.js";
import type { ErrorSink } from "./replies.js";

/** Time after which an unanswered ReadIndex is resent (etcd's readIndexRetryTime). */
const retryMs = 500;
/** Time for which a ReadIndex in flight delays the next one. A request can cost the leader a round of heartbeats. */
const spacingMs = 4;
/** Maximum number of groups in flight, which is enough for a round trip of `retryMs`. */
const groupsMax = retryMs / spacingMs;
/** Maximum number of groups whose buffers are kept for reuse. */
const idleGroupsMax = 2;

/** Maximum total size of waiting reads. */
const waitingBytesMax = bufferBytes("readsBeforeReadIndex");

/** Receives true if a quorum confirmed the ReadIndex, or false on timeout, and the time at which it was started. */
export type ConfirmationDone = (isConfirmed: boolean, startMs: number) => void;

/** Reads that share a ReadIndex. */
class Group extends RecordBuffer {
  /** Arrival time of the first read, or 0 if not yet set. */
  arrivalMs = 0;
  /** When the group's ReadIndex was first requested. */
  startMs = 0;
  /** Context of that request. */
  context = 0;
  /** Callbacks that wait only for the ReadIndex itself. There are few of them. */
  readonly confirmations: ConfirmationDone[] = [];

  get isEmpty(): boolean {
    return this.length === 0 && this.confirmations.length === 0;
  }

  override clear(): void {
    super.clear();
    this.arrivalMs = 0;
    this.confirmations.length = 0;
  }
}

interface ReadIndexQueueOptions {
  /**
   * The Raft node. The result of its `read` arrives through `ReadIndexQueue.confirmed`, with the same request
   * context.
   */
  readonly node: Pick<RaftNode, "read">;
  /** Sends reads to the apply thread once a quorum has confirmed their ReadIndex. */
  readonly calls: Pick<ApplyCalls, "send">;
  readonly replies: Pick<ErrorSink, "error">;
  /** When it fires, its owner must call `flush`. */
  readonly timer: Pick<LoopTimer, "start" | "stop">;
  /** How long a read may wait for its index. */
  readonly timeoutMs: number;
  /**
   * Initial ReadIndex context, which must differ in each run of a member. A response to a previous run's request may
   * still be in flight. It carries an older index and must not be mistaken for a response to this run's request.
   */
  readonly firstContext: number;
}

export class ReadIndexQueue {
  readonly #options: ReadIndexQueueOptions;
  readonly #reader = new CallBatchReader();
  /** Reads for the next ReadIndex. */
  #nextGroup = new Group();
  /** Groups whose ReadIndex is in flight, oldest first, and the total size of their reads. */
  readonly #inFlight: Group[] = [];
  #inFlightBytes = 0;
  readonly #idleGroups: Group[] = [];
  /**
   * Context of the last ReadIndex request. A retry gets a new one, because an etcd 3.6 leader identifies heartbeat
   * responses by the context alone. It would count a delayed response for the first request as one for the retry, and
   * release all reads queued before the retry without a quorum.
   */
  #context: number;
  /**
   * The groups up to this context time out at `#deadlineMs`. The timeout of later groups starts only when these have
   * ended, so that a read outlasts the same outages as on etcd, which has one request in flight.
   */
  #deadlineContext = 0;
  #deadlineMs = 0;
  #isTimerRunning = false;
  #lastSentMs = 0;
  /** Number of late or stale ReadIndex responses (etcd_server_slow_read_indexes_total). */
  slowCount = 0;
  /** Number of ReadIndex requests that timed out (etcd_server_read_indexes_failed_total). */
  failedCount = 0;
  /** Number of confirmed ReadIndex requests, and the highest index that one has returned. */
  confirmedCount = 0;
  confirmedIndex = 0;

  constructor(options: ReadIndexQueueOptions) {
    this.#options = options;
    this.#context = options.firstContext;
  }

  /**
   * Queues a read for the next ReadIndex. `source[start, end)` is its record in a batch of incoming calls, and must not
   * be modified until `flush`.
   */
  enqueue(source: Uint8Array, start: number, end: number): void {
    const waiting = this.#nextGroup.length + this.#inFlightBytes;
    if (waiting <= waitingBytesMax || this.#isBarrier(source, start, end)) this.#nextGroup.append(source, start, end);
    else this.#reject(source, start, end, ErrTooManyRequests);
  }

  /**
   * Returns whether the record is a barrier: an internal read by which the main thread waits for the apply thread.
   * Barriers are exempt from the size limit, because there are few and they have no client call to receive a rejection.
   */
  #isBarrier(source: Uint8Array, start: number, end: number): boolean {
    this.#reader.reset(source, end, start);
    return this.#reader.next() && this.#reader.callId === 0;
  }

  /** Calls `done` when a ReadIndex requested after this call completes. */
  confirm(done: ConfirmationDone): void {
    this.#nextGroup.confirmations.push(done);
  }

  /** Starts a ReadIndex for the queued reads, unless they must wait for one that is in flight. */
  flush(nowMs: number): void {
    if (this.#nextGroup.isEmpty) return;
    this.#nextGroup.copy();
    if (this.#nextGroup.arrivalMs === 0) this.#nextGroup.arrivalMs = nowMs;
    if (this.#inFlight.length >= groupsMax) return;
    const delayMs = this.isWaiting ? this.#lastSentMs + spacingMs - nowMs : 0;
    if (delayMs > 0) this.#options.timer.start(Math.ceil(delayMs));
    else if (this.#isTimerRunning) this.#options.timer.stop();
    this.#isTimerRunning = delayMs > 0;
    if (delayMs <= 0) this.#startGroup(nowMs);
  }

  /** Called when Raft has confirmed that reads may be served at `index`. */
  confirmed(context: number, index: number, nowMs: number): void {
    if (!this.isWaiting || context < this.#inFlight[0]!.context || context > this.#context) {
      this.slowCount++;
      return;
    }
    this.confirmedCount++;
    this.confirmedIndex = Math.max(this.confirmedIndex, index);
    const groups = this.#takeGroups(context);
    for (const { bytes, length, arrivalMs } of groups)
      if (length > 0) this.#options.calls.send(index, bytes, length, arrivalMs);
    this.#finish(groups, nowMs, true);
  }

  /** Whether a ReadIndex is in flight. */
  get isWaiting(): boolean {
    return this.#inFlight.length > 0;
  }

  /**
   * Sends one request for all groups in flight. Theirs may have been dropped before a new leader's election or first
   * commit.
   */
  resend(nowMs: number): void {
    if (this.isWaiting) this.#sendReadIndex(nowMs);
  }

  /** Resends or times out the requests in flight. Should be called on every tick. */
  tick(nowMs: number): void {
    if (this.isWaiting && nowMs >= this.#deadlineMs) this.#timeOut(nowMs);
    if (nowMs - this.#lastSentMs >= retryMs) this.resend(nowMs);
  }

  #startGroup(nowMs: number): void {
    const group = this.#nextGroup;
    this.#nextGroup = this.#idleGroups.pop() ?? new Group();
    group.startMs = nowMs;
    group.context = this.#context + 1;
    this.#inFlight.push(group);
    this.#inFlightBytes += group.length;
    this.#sendReadIndex(nowMs);
    this.#renewDeadline(nowMs);
  }

  /** Starts the timeout of all groups in flight, unless that of the oldest one is running. */
  #renewDeadline(nowMs: number): void {
    if (!this.isWaiting || this.#inFlight[0]!.context <= this.#deadlineContext) return;
    this.#deadlineContext = this.#context;
    this.#deadlineMs = nowMs + this.#options.timeoutMs;
  }

  /** Removes and returns the groups that were in flight once the request with `lastContext` had been sent. */
  #takeGroups(lastContext: number): Group[] {
    let count = 0;
    for (const group of this.#inFlight) {
      if (group.context > lastContext) break;
      this.#inFlightBytes -= group.length;
      count++;
    }
    return this.#inFlight.splice(0, count);
  }

  #sendReadIndex(nowMs: number): void {
    this.#lastSentMs = nowMs;
    this.#options.node.read(encodeReadContext(++this.#context));
  }

  #timeOut(nowMs: number): void {
    this.slowCount++;
    this.failedCount++;
    const groups = this.#takeGroups(this.#deadlineContext);
    for (const { bytes, length } of groups) this.#reject(bytes, 0, length, ErrTimeout);
    this.#finish(groups, nowMs, false);
  }

  #reject(records: Uint8Array, start: number, end: number, reason: EtcdErrorClass): void {
    this.#reader.reset(records, end, start);
    while (this.#reader.next()) {
      // Barriers (internal waits for the apply thread) belong to no client call and have their own timeout.
      if (this.#reader.callId !== 0) this.#options.replies.error(this.#reader.callId, new reason());
    }
  }

  #finish(groups: readonly Group[], nowMs: number, isConfirmed: boolean): void {
    this.flush(nowMs);
    this.#renewDeadline(nowMs);
    for (const group of groups) {
      for (const done of group.confirmations) done(isConfirmed, group.startMs);
      group.clear();
      if (this.#idleGroups.length < idleGroupsMax) this.#idleGroups.push(group);
    }
  }
}
