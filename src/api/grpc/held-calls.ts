/**
 * Calls that wait for main to know more of their caller, each with all that its client has sent since: nothing of a call
 * overtakes another part of it. Who goes away waits no longer.
 * Thread: main.
 */
import { copyOf } from "../../platform/base/index.js";
import { CallKind, type CallBatchReader } from "../../platform/native/index.js";
import { Fifo } from "./fifo.js";

/** Beyond, no call is held. */
const bytesMax = 64 << 20;

/** One that is, or was, held. */
export interface HeldCall {
  readonly callId: number;
  readonly records: Fifo<Uint8Array>;
}

export class HeldCalls {
  /** By call ID. */
  readonly #calls = new Map<number, HeldCall>();
  #bytes = 0;
  /** Of the call that is being released; its first record is in hand. */
  #released: HeldCall["records"] | null = null;

  get isEmpty(): boolean {
    return this.#calls.size === 0;
  }
  get isFull(): boolean {
    return this.#bytes > bytesMax;
  }
  /** Calls that wait only because there were too many of them leave room for others. */
  get isHalfFull(): boolean {
    return this.#bytes > bytesMax / 2;
  }

  /** Holds the record that the reader stands at, the first of its call. */
  hold(record: CallBatchReader): HeldCall {
    const released = this.#released;
    const isHeldAgain = released?.first === record.bytes;
    const call: HeldCall = { callId: record.callId, records: isHeldAgain ? released! : new Fifo() };
    this.#calls.set(call.callId, call);
    if (!isHeldAgain) this.#enqueue(record);
    return call;
  }

  /** Whether this very call still waits: its ID may be another's by now. */
  has(call: HeldCall): boolean {
    return this.#calls.get(call.callId) === call;
  }

  /** Keeps a further record of a call that is held; false: the call is none of these. */
  enqueueIfHeld(record: CallBatchReader): boolean {
    if (!this.#calls.has(record.callId) || record.kind === CallKind.Slow) return false;
    if (record.kind !== CallKind.Cancel) this.#enqueue(record);
    else {
      const isStarted = this.#calls.get(record.callId)!.records.first![8] !== CallKind.Call;
      this.drop(record.callId);
      // Whoever has the stream must hear of its end.
      return !isStarted;
    }
    return true;
  }

  /**
   * The call waits no longer: gives its records, in order; none if its client is gone. When `give` holds the call anew,
   * the records behind that one stay where they are.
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
