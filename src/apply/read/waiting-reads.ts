/** Decides which long read starts next. Few may be in progress, because each holds its response in memory. */
import { memoryBudget } from "../../platform/base/index.js";
import { FairQueue, type Choice, type QueuedCall } from "./fair-queue.js";
import type { LongRead } from "./read-call.js";
import type { ReplyPressure } from "./reply-pressure.js";

/** Number of additional reads for connections that have none in progress, which thus need not wait for a busy one. */
const reservedReads = 1;

type ActiveReads = Pick<FairQueue<QueuedCall>, "length" | "hasConnection">;

export class WaitingReads extends FairQueue<LongRead> {
  readonly #pressure: ReplyPressure;
  readonly #choose: Choice<LongRead>;

  /** `active` holds the reads in progress, of which there are normally at most `activeMax`. */
  constructor(active: ActiveReads, activeMax: number, pressure: ReplyPressure) {
    super();
    const readsMax = Math.min(activeMax + reservedReads, memoryBudget().largeResponsesMax);
    this.#pressure = pressure;
    this.#choose = (reads) => {
      const limit = readsMax - (active.hasConnection(reads[0]!.connectionId) ? reservedReads : 0);
      return active.length < limit ? pressure.firstAllowed(reads, active.length) : -1;
    };
  }

  /** Whether a read may start, as of the last poll of the backpressure. */
  get canStart(): boolean {
    return this.canTake(this.#choose);
  }

  /** Removes and returns the next read that may start, if any. */
  takeNext(): LongRead | undefined {
    if (this.length > 0) this.#pressure.poll();
    return this.take(this.#choose);
  }
}
