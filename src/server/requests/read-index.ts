/**
 * Linearizable reads: all that wait share one ReadIndex, as etcd's read loop does (etcd server/etcdserver/read).
 * A group is the reads of one or more wake-ups; the next group's ReadIndex starts when the former's is answered.
 * Who only wants to know that a quorum has answered waits in a group, too, and for nothing that apply has to do.
 *
 * Thread: main. Bound: so many bytes wait; a read beyond is refused.
 */
import { ErrTimeout, ErrTooManyRequests, type EtcdErrorClass } from "../../proto/errors/index.js";
import { CallBatchReader, RecordBuffer } from "../../platform/native/index.js";
import type { RawNode } from "../../raft/index.js";
import type { ApplyCalls } from "./apply-calls.js";
import type { ErrorSink } from "./replies.js";

/** Ask again when no answer came (etcd's readIndexRetryTime). */
const retryMs = 500;

/** Of reads that wait. */
const waitingBytesMax = 64 << 20;

/** False: no answer came in time. */
export type ConfirmationDone = (isConfirmed: boolean) => void;

/** Reads that share a ReadIndex. */
class Group extends RecordBuffer {
  /** When the first of them came; 0: not known yet. */
  arrivalMs = 0;
  /** When their ReadIndex was asked for. */
  startMs = 0;
  /** Who waits for the ReadIndex alone; few. */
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
  /** Its answer to `readIndex` comes back through `confirmed`, with the same context. */
  readonly node: Pick<RawNode, "readIndex">;
  /** Takes confirmed reads. */
  readonly calls: Pick<ApplyCalls, "send">;
  readonly replies: Pick<ErrorSink, "error">;
  /** How long a read may wait for its index. */
  readonly timeoutMs: number;
  /**
   * Where contexts begin, another number in each run of a member. An answer to a former run's request may still be on
   * its way, and must not be taken for one to this run's: it names an older index.
   */
  readonly firstContext: number;
}

export class ReadIndexQueue {
  readonly #options: ReadIndexQueueOptions;
  readonly #reader = new CallBatchReader();
  /** Reads for the next ReadIndex. */
  #nextGroup = new Group();
  /** Reads whose ReadIndex is under way. */
  #inFlightGroup = new Group();
  /** Of the ReadIndex under way; counts up. */
  #context: number;
  #isInFlight = false;
  #lastSentMs = 0;
  /** Late or stale answers seen (etcd_server_slow_read_indexes_total). */
  slowCount = 0;
  /** Groups given up (etcd_server_read_indexes_failed_total). */
  failedCount = 0;

  constructor(options: ReadIndexQueueOptions) {
    this.#options = options;
    this.#context = options.firstContext;
  }

  /** Adds the call-batch record `source[start, end)`, which must stay as it is until `flush`. */
  enqueue(source: Uint8Array, start: number, end: number): void {
    const waiting = this.#nextGroup.length + this.#inFlightGroup.length;
    if (waiting <= waitingBytesMax || this.#isBarrier(source, start, end)) this.#nextGroup.append(source, start, end);
    else this.#reject(source, start, end, ErrTooManyRequests);
  }

  /** There are few, and nobody would hear of a refusal. */
  #isBarrier(source: Uint8Array, start: number, end: number): boolean {
    this.#reader.reset(source, end, start);
    return this.#reader.next() && this.#reader.callId === 0;
  }

  /** Waits for a ReadIndex that is asked for after this. */
  confirm(done: ConfirmationDone): void {
    this.#nextGroup.confirmations.push(done);
  }

  /** Starts a ReadIndex for what has gathered, unless one is under way. */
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
    this.#context++;
    this.#sendReadIndex(nowMs);
  }

  /** Raft has confirmed that this member may read at `index`. */
  confirmed(context: number, index: number, nowMs: number): void {
    if (!this.#isInFlight || context !== this.#context) {
      this.slowCount++;
      return;
    }
    const { bytes, length, arrivalMs } = this.#inFlightGroup;
    if (length > 0) this.#options.calls.send(index, bytes, length, arrivalMs);
    this.#finish(nowMs, true);
  }

  /** A new leader, or its first commit: what is under way may have been dropped, so ask again. */
  resend(nowMs: number): void {
    if (this.#isInFlight) this.#sendReadIndex(nowMs);
  }

  /** Retries and gives up by the clock; call it about each tick. */
  tick(nowMs: number): void {
    if (!this.#isInFlight) return;
    if (nowMs - this.#inFlightGroup.startMs >= this.#options.timeoutMs) this.#timeOut(nowMs);
    else if (nowMs - this.#lastSentMs >= retryMs) this.#sendReadIndex(nowMs);
  }

  #sendReadIndex(nowMs: number): void {
    this.#lastSentMs = nowMs;
    this.#options.node.readIndex(contextBytes(this.#context));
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
      // Barriers are nobody's call, and have a time of their own.
      if (this.#reader.callId !== 0) this.#options.replies.error(this.#reader.callId, new reason());
    }
  }

  #finish(nowMs: number, isConfirmed: boolean): void {
    const confirmations = this.#inFlightGroup.confirmations.splice(0);
    this.#inFlightGroup.clear();
    this.#isInFlight = false;
    this.flush(nowMs);
    for (const done of confirmations) done(isConfirmed);
  }
}

/** ReadIndex contexts are 8 bytes; ours count up. */
function contextBytes(context: number): Uint8Array {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setFloat64(0, context);
  return bytes;
}

/** What `contextBytes` was given. */
export function contextNumber(bytes: Uint8Array): number {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength).getFloat64(0);
}
