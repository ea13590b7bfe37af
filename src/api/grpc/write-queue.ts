/**
 * Holds the requests that add data while the member applies write backpressure, and releases them in arrival order.
 * All other calls are dispatched in the meantime.
 *
 * The edge delivers only a limited amount of large requests at a time, so the queue fills up only if there are very
 * many smaller ones. The dispatcher must then stop reading calls.
 *
 * Thread: main.
 */
import { bufferBytes, copyOf } from "../../platform/base/index.js";
import type { CallBatchReader } from "../../platform/native/index.js";

/** Size at which the queue is full. It is four times what the edge allows for large requests. */
const bytesMax = bufferBytes("writeQueue");
/** Estimated memory of a waiting call, in addition to its record. */
const callBytes = 256;
/** Maximum size of a write that may overtake the queue. */
const smallBytesMax = 16 << 10;
/** Total size of the small writes that may overtake the queue before it must advance again. */
const overtakingBytesMax = 256 << 10;

export class WriteQueue {
  readonly #requests: { readonly blocked: boolean };
  readonly #space: { readonly holdsWrites: boolean };
  /** The records of the waiting calls by call ID, oldest first. */
  readonly #records = new Map<number, Uint8Array>();
  #bytes = 0;
  #overtakingBytes = 0;
  /** True while `release` dispatches a write, unless that has to wait again. */
  #isReleasing = false;

  constructor(requests: { readonly blocked: boolean }, space: { readonly holdsWrites: boolean }) {
    this.#requests = requests;
    this.#space = space;
  }

  get isEmpty(): boolean {
    return this.#records.size === 0;
  }
  get isFull(): boolean {
    return this.#bytes > bytesMax;
  }

  /** Returns true if the write in the current record may be proposed now. Otherwise queues it. */
  admit({ callId, bytes, recordStart, recordEnd }: CallBatchReader): boolean {
    const isItsTurn = this.#isReleasing || (this.isEmpty && !this.#requests.blocked);
    if (isItsTurn && !this.#space.holdsWrites) {
      this.#overtakingBytes = 0;
      return true;
    }
    const length = recordEnd - recordStart;
    if (length <= smallBytesMax && this.#overtakingBytes < overtakingBytesMax) {
      this.#overtakingBytes += length;
      return true;
    }
    // A released write that has to wait again keeps its place.
    this.#isReleasing = false;
    if (this.#records.has(callId)) return false;
    this.#records.set(callId, copyOf(bytes, recordStart, recordEnd));
    this.#bytes += length + callBytes;
    return false;
  }

  /** Passes the records of waiting writes to `dispatch`, until backpressure applies again. */
  release(dispatch: (record: Uint8Array) => void): void {
    for (const [callId, record] of this.#records) {
      if (this.#requests.blocked || this.#space.holdsWrites) return;
      this.#isReleasing = true;
      dispatch(record);
      if (!this.#isReleasing) return;
      this.#isReleasing = false;
      this.remove(callId);
    }
  }

  /** Removes a call from the queue. Returns false if it was not waiting. */
  remove(callId: number): boolean {
    const record = this.#records.get(callId);
    if (record !== undefined) this.#bytes -= record.length + callBytes;
    return this.#records.delete(callId);
  }
}
