/**
 * Decides whether a client of this member would notice a short delay in applying entries. If not, the apply thread is
 * left asleep and the leader may delay the commit index, so that one wake-up serves several writes.
 *
 * A delay in waking the apply thread is invisible to reads, because they queue behind the entries. Only writes of keys
 * are delayed: every other entry has effects on the main thread, such as a new member, lease or user.
 *
 * Thread: main.
 */
import { type EntryBatch, EntryType } from "../../platform/base/index.js";
import { RequestField } from "../../proto/index.js";

/** Number of ticks after a call during which more calls are expected. */
const activeTicks = 10;
/** The first byte of an InternalRaftRequest with a put or a transaction. */
const putTag = RequestField.Put * 8 + 2;
const txnTag = RequestField.Txn * 8 + 2;
/** Limits on the entries that wait for a wake-up, because the next call is served only after they are applied. */
const delayedEntriesMax = 16;
const delayedBytesMax = 64 << 10;

export class ApplyDemand {
  readonly #progress: { readonly watchStreams: number };
  #ticksLeft = 0;
  /** The entries that the apply thread has not been woken for. */
  #delayedEntries = 0;
  #delayedBytes = 0;

  /** `progress` is the apply thread's latest report. */
  constructor(progress: { readonly watchStreams: number }) {
    this.#progress = progress;
  }

  /** Called when a read or another call is sent to the apply thread. */
  noteCall(): void {
    this.#ticksLeft = activeTicks;
  }

  /** Must be called once per heartbeat interval. Returns whether the apply thread must be woken for delayed entries. */
  tick(): boolean {
    if (this.#ticksLeft > 0) this.#ticksLeft--;
    const hasDelayed = this.#delayedEntries > 0;
    this.#delayedEntries = this.#delayedBytes = 0;
    return hasDelayed;
  }

  /** Called for each batch that is sent to the apply thread. Returns false if the thread must be woken for it. */
  tryDelay(batch: EntryBatch, hasWaiter: boolean): boolean {
    this.#delayedEntries += batch.ends.length;
    this.#delayedBytes += batch.bytes.length;
    const fits = this.#delayedEntries <= delayedEntriesMax && this.#delayedBytes <= delayedBytesMax;
    if (!hasWaiter && fits && this.canWait(batch)) return true;
    this.#delayedEntries = this.#delayedBytes = 0;
    return false;
  }

  /** Returns whether `batch` may be applied late, provided that no local call waits for one of its entries. */
  canWait({ types, ends, bytes }: EntryBatch): boolean {
    if (this.#ticksLeft > 0 || this.#progress.watchStreams > 0) return false;
    for (let i = 0, start = 0; i < ends.length; start = ends[i++]!) {
      const tag = types[i] === EntryType.Normal && ends[i]! > start ? bytes[start] : 0;
      if (tag !== putTag && tag !== txnTag) return false;
    }
    return true;
  }
}
