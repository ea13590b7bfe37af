/**
 * Buffers calls that are waiting for a token, a permission check or a rate limit. Later records of a held call are
 * queued after its first, so that they stay in order. A canceled call is dropped.
 * Thread: main.
 */
import { bufferBytes, copyOf, Fifo } from "../../platform/base/index.js";
import { CallKind, type CallBatchReader } from "../../platform/native/index.js";

/** Limit on the total size of held records. */
const bytesMax = bufferBytes("heldCalls");

/** A call that is held, or was held and has since been released or dropped. */
export interface HeldCall {
  readonly callId: number;
  readonly records: Fifo<Uint8Array>;
}

export class HeldCalls {
  /** Held calls by call ID. */
  readonly #calls = new Map<number, HeldCall>();
  #bytes = 0;
  /** Records of the call that is being released. The first of them is being dispatched. */
  #released: HeldCall["records"] | null = null;

  get isEmpty(): boolean {
    return this.#calls.size === 0;
  }
  get isFull(): boolean {
    return this.#bytes > bytesMax;
  }
  /** Rate-limited calls may use only half of the buffer, which leaves capacity for calls held for other reasons. */
  get isHalfFull(): boolean {
    return this.#bytes > bytesMax / 2;
  }

  /** Holds the current record, which becomes the first queued record of its call. */
  hold(record: CallBatchReader): HeldCall {
    const released = this.#released;
    const isHeldAgain = released?.first === record.bytes;
    const call: HeldCall = { callId: record.callId, records: isHeldAgain ? released! : new Fifo() };
    this.#calls.set(call.callId, call);
    if (!isHeldAgain) this.#enqueue(record);
    return call;
  }

  /** Returns true if this call is still held. Compares identity, because the call ID may have been reused. */
  has(call: HeldCall): boolean {
    return this.#calls.get(call.callId) === call;
  }

  /**
   * Queues a later record of a held call, or drops the call on a cancellation. Returns false if the caller must
   * dispatch the record itself.
   */
  enqueueIfHeld(record: CallBatchReader): boolean {
    if (!this.#calls.has(record.callId) || record.kind === CallKind.Slow) return false;
    if (record.kind !== CallKind.Cancel) this.#enqueue(record);
    else {
      const isStarted = this.#calls.get(record.callId)!.records.first![8] !== CallKind.Call;
      this.drop(record.callId);
      // If the stream has already started, its owner must still see the cancellation.
      return !isStarted;
    }
    return true;
  }

  /**
   * Releases a call and passes its records to `dispatch` in order. Does nothing if the call was canceled. If `dispatch`
   * holds the call again, the current record and those after it stay queued.
   */
  release(call: HeldCall, dispatch: (record: Uint8Array, isFirst: boolean) => void): void {
    if (!this.has(call)) return;
    const { callId, records } = call;
    this.#calls.delete(callId);
    for (let isFirst = true; records.first !== undefined; isFirst = false) {
      this.#released = records;
      dispatch(records.first, isFirst);
      this.#released = null;
      if (this.#calls.has(callId)) return;
      this.#dropFirst(records);
    }
  }

  /** Forgets the call and its records. */
  drop(callId: number): void {
    const records = this.#calls.get(callId)?.records;
    this.#calls.delete(callId);
    while (records?.first !== undefined) this.#dropFirst(records);
  }

  #dropFirst(records: HeldCall["records"]): void {
    this.#bytes -= records.first!.length;
    records.dropFirst();
  }

  #enqueue({ callId, bytes, recordStart, recordEnd }: CallBatchReader): void {
    this.#calls.get(callId)!.records.push(copyOf(bytes, recordStart, recordEnd));
    this.#bytes += recordEnd - recordStart;
  }
}
