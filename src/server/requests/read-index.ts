/**
 * Linearizable reads. All waiting reads share one ReadIndex, as in etcd's read loop (etcd server/etcdserver/read). A
 * group holds the reads that arrived, over one or more main thread wake-ups, since the last ReadIndex started. The next
 * group's ReadIndex starts when the previous one completes. Checks that this member is still the leader join a group
 * too, but do not wait for the apply thread.
 *
 * Thread: main. Reads are rejected while more than `waitingBytesMax` bytes are waiting.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { ErrTimeout, ErrTooManyRequests, type EtcdErrorClass } from "../../proto/errors/index.js";
import { CallBatchReader, RecordBuffer } from "../../platform/native/index.js";
import { encodeReadContext, type RaftNode } from "../../raft/index.js";
import type { ApplyCalls } from "./apply-calls.js";
import type { ErrorSink } from "./replies.js";

/** Time after which an unanswered ReadIndex is resent (etcd's readIndexRetryTime). */
const retryMs = 500;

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
  /** Callbacks that wait only for the ReadIndex itself. There are few of them. */
  readonly confirmations: ConfirmationDone[] = [];

  get isEmpty(): boolean {
    return this.length === 0 && this.confirmations.length === 0;
  }

  override clear(): void {
    super.clear();
    this.arrivalMs = 0;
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
  /** Reads whose ReadIndex is in flight. */
  #inFlightGroup = new Group();
  /**
   * Context of the last ReadIndex request. A retry gets a new one, because an etcd 3.6 leader identifies heartbeat
   * responses by the context alone. It would count a delayed response for the first request as one for the retry, and
   * release all reads queued before the retry without a quorum.
   */
  #context: number;
  /** Context of the in-flight group's first request. The response to any of its requests confirms the group. */
  #groupContext = 0;
  #isInFlight = false;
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
    const waiting = this.#nextGroup.length + this.#inFlightGroup.length;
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

  /** Starts a ReadIndex for the queued reads, unless one is in flight. */
  flush(nowMs: number): void {
    if (this.#nextGroup.isEmpty) return;
    this.#nextGroup.copy();
    if (this.#nextGroup.arrivalMs === 0) this.#nextGroup.arrivalMs = nowMs;
    if (this.#isInFlight) return;
    const records = this.#nextGroup;
    this.#nextGroup = this.#inFlightGroup;
    this.#inFlightGroup = records;
    records.startMs = nowMs;
    this.#isInFlight = true;
    this.#groupContext = this.#context + 1;
    this.#sendReadIndex(nowMs);
  }

  /** Called when Raft has confirmed that reads may be served at `index`. */
  confirmed(context: number, index: number, nowMs: number): void {
    if (!this.#isInFlight || context < this.#groupContext || context > this.#context) {
      this.slowCount++;
      return;
    }
    this.confirmedCount++;
    this.confirmedIndex = Math.max(this.confirmedIndex, index);
    const { bytes, length, arrivalMs } = this.#inFlightGroup;
    if (length > 0) this.#options.calls.send(index, bytes, length, arrivalMs);
    this.#finish(nowMs, true);
  }

  /** Whether a ReadIndex is in flight. */
  get isWaiting(): boolean {
    return this.#isInFlight;
  }

  /** Resends the in-flight ReadIndex, which may have been dropped before a new leader's election or first commit. */
  resend(nowMs: number): void {
    if (this.#isInFlight) this.#sendReadIndex(nowMs);
  }

  /** Resends or times out the in-flight ReadIndex. Should be called on every tick. */
  tick(nowMs: number): void {
    if (!this.#isInFlight) return;
    if (nowMs - this.#inFlightGroup.startMs >= this.#options.timeoutMs) this.#timeOut(nowMs);
    else if (nowMs - this.#lastSentMs >= retryMs) this.#sendReadIndex(nowMs);
  }

  #sendReadIndex(nowMs: number): void {
    this.#lastSentMs = nowMs;
    this.#options.node.read(encodeReadContext(++this.#context));
  }

  #timeOut(nowMs: number): void {
    this.slowCount++;
    this.failedCount++;
    this.#reject(this.#inFlightGroup.bytes, 0, this.#inFlightGroup.length, ErrTimeout);
    this.#finish(nowMs, false);
  }

  #reject(records: Uint8Array, start: number, end: number, reason: EtcdErrorClass): void {
    this.#reader.reset(records, end, start);
    while (this.#reader.next()) {
      // Barriers (internal waits for the apply thread) belong to no client call and have their own timeout.
      if (this.#reader.callId !== 0) this.#options.replies.error(this.#reader.callId, new reason());
    }
  }

  #finish(nowMs: number, isConfirmed: boolean): void {
    const { startMs } = this.#inFlightGroup;
    const confirmations = this.#inFlightGroup.confirmations.splice(0);
    this.#inFlightGroup.clear();
    this.#isInFlight = false;
    this.flush(nowMs);
    for (const done of confirmations) done(isConfirmed, startMs);
  }
}
