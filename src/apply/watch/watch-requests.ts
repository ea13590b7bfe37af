/**
 * Limits the watch requests that are handled in one turn. A client can send any number without waiting for responses,
 * and other calls must not queue behind them. The requests of a stream stay in order, and streams take turns.
 */
import { bufferBytes, copyOf, Fifo } from "../../platform/base/index.js";
import { CallBatchReader } from "../../platform/native/index.js";
import type { Watches } from "./watches.js";

/** Maximum number of new requests that a turn handles, and also of waiting ones. Either takes under a millisecond. */
const turnRequestsMax = 128;
/** A request takes several times as long until V8 has optimized the code, so the limit starts lower and grows with use. */
const turnRequestsInitial = 16;
const requestsPerIncrement = 128;
/** Maximum size of the waiting requests. Beyond it, the stream with the largest share is closed. */
const waitingBytesMax = bufferBytes("watchRequests");
/** Estimate of the memory that a `Run` needs in addition to its records. */
const runOverheadBytes = 256;

/** Consecutive requests of one stream. `bytes[from, bytes.length)` have not been handled yet. */
interface Run {
  readonly bytes: Uint8Array;
  from: number;
}

/** The waiting requests of one stream, and their size. */
class Runs extends Fifo<Run> {
  bytes = 0;
}

export class WatchRequests {
  readonly #watches: Watches;
  readonly #turnMax: number;
  readonly #reader = new CallBatchReader();
  /** The waiting requests by call ID, in the order of the streams' turns. */
  readonly #waiting = new Map<number, Runs>();
  #waitingBytes = 0;
  #newRequests = 0;
  #handledRequests = 0;

  constructor(watches: Watches, turnMax = turnRequestsMax) {
    this.#watches = watches;
    this.#turnMax = turnMax;
  }

  get hasWork(): boolean {
    return this.#waiting.size > 0;
  }

  beginTurn(): void {
    this.#newRequests = 0;
  }

  /**
   * Handles the current request of `records`, or queues it with those of its stream that directly follow it.
   * Returns the number of requests taken, and leaves `records` on the last.
   */
  accept(records: CallBatchReader): number {
    const { callId, bytes, recordStart } = records;
    if (!this.#waiting.has(callId) && this.#newRequests++ < this.#turnLimit) {
      this.#handle(records);
      return 1;
    }
    const count = 1 + records.skipMessages();
    this.#enqueue(callId, copyOf(bytes, recordStart, records.recordEnd));
    return count;
  }

  /** Handles waiting requests for one time slice. */
  work(): void {
    if (!this.hasWork) return;
    let left = this.#turnLimit;
    for (const [callId, runs] of this.#waiting) {
      for (; left > 0 && runs.length > 0; left--) this.#handleFirst(runs);
      this.#waiting.delete(callId);
      if (runs.length > 0) this.#waiting.set(callId, runs);
      if (left === 0) return;
    }
  }

  /** Discards the waiting requests of a stream that has ended. */
  cancel(callId: number): void {
    this.#waitingBytes -= this.#waiting.get(callId)?.bytes ?? 0;
    this.#waiting.delete(callId);
  }

  get #turnLimit(): number {
    return Math.min(this.#turnMax, turnRequestsInitial + Math.floor(this.#handledRequests / requestsPerIncrement));
  }

  #handle(request: CallBatchReader): void {
    this.#handledRequests++;
    this.#watches.handleRecord(request);
  }

  #enqueue(callId: number, bytes: Uint8Array): void {
    const runs = this.#waiting.get(callId) ?? new Runs();
    this.#waiting.set(callId, runs);
    runs.push({ bytes, from: 0 });
    this.#count(runs, bytes.length + runOverheadBytes);
    if (this.#waitingBytes <= waitingBytesMax) return;
    const [largest] = [...this.#waiting].reduce((a, b) => (b[1].bytes > a[1].bytes ? b : a));
    this.cancel(largest);
    this.#watches.endOverloaded(largest);
  }

  #count(runs: Runs, bytes: number): void {
    runs.bytes += bytes;
    this.#waitingBytes += bytes;
  }

  #handleFirst(runs: Runs): void {
    const run = runs.first!;
    const reader = this.#reader;
    reader.reset(run.bytes, run.bytes.length, run.from);
    reader.next();
    run.from = reader.recordEnd;
    if (run.from === run.bytes.length) this.#dropFirst(runs);
    this.#handle(reader);
  }

  #dropFirst(runs: Runs): void {
    this.#count(runs, -runs.first!.bytes.length - runOverheadBytes);
    runs.dropFirst();
  }
}
