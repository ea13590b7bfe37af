/**
 * Remembers where a run of consecutive events is in the current reply batch. Further responses with the same events
 * refer to those bytes, so that the edge threads make the copies for many watchers, and not the apply thread.
 */
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import type { EventBatch } from "./event-batch.js";

export class SharedEvents {
  /** Offsets of the events in the reply batch. */
  start = 0;
  end = 0;
  #replySerial = 0;
  #batchId = 0;
  #firstEvent = 0;
  #count = 0;

  /** Returns whether the events in `slot` are consecutive, so that the first one and their number identify them. */
  static isRun(batch: EventBatch, slot: number): boolean {
    return batch.pending.firstDelivery(slot) === batch.pending.lastDelivery(slot);
  }

  /** Notes that the run of events in `slot` has been written at `[start, end)`. */
  remember(writer: ReplyBatchWriter, batch: EventBatch, slot: number, start: number, end: number): void {
    this.start = start;
    this.end = end;
    this.#replySerial = writer.serial;
    this.#batchId = batch.id;
    this.#firstEvent = firstEventOf(batch, slot);
    this.#count = batch.pending.events(slot);
  }

  /** Returns whether the run of events in `slot` is the remembered one, and is still in the reply batch. */
  has(writer: ReplyBatchWriter, batch: EventBatch, slot: number): boolean {
    return (
      this.#replySerial === writer.serial &&
      this.#batchId === batch.id &&
      this.#firstEvent === firstEventOf(batch, slot) &&
      this.#count === batch.pending.events(slot)
    );
  }
}

function firstEventOf(batch: EventBatch, slot: number): number {
  return batch.serialOf(batch.deliveryStart(batch.pending.firstDelivery(slot)));
}
