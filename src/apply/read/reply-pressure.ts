/**
 * Backpressure for unread replies. While `pendingBytesMax` bytes of replies wait for slow clients, no new long read
 * starts, except for paginated ranges. Those run one at a time per queue, so that one slow client cannot block every
 * other client's lists. Short reads, writes and watches continue.
 *
 * During that time, the edge closes connections that read almost nothing, so that other clients can proceed. It also
 * stops serving a connection that has several unread responses.
 */
import { bufferBytes } from "../../platform/base/index.js";
import type { LongRead } from "./read-call.js";

const pendingBytesMax = bufferBytes("pendingReplies");
/**
 * Above this many bytes of unread replies, paginated ranges wait too: a client may have requested a thousand pages
 * before it leaves one unread.
 */
const pagesBytesMax = 2 * pendingBytesMax;
/** A range with a limit of at most this many keys counts as paginated. */
const pageKeysMax = 10_000;
/** Interval at which active backpressure is rechecked. */
const recheckMs = 20;

export interface ReplyPressureOptions {
  /** Returns the bytes of replies that clients have not read yet. If omitted, there is no backpressure. */
  readonly pendingReplyBytes?: (() => number) | undefined;
  /** Runs a function once after the given time. */
  readonly after?: ((milliseconds: number, run: () => void) => void) | undefined;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
}

export class ReplyPressure {
  readonly #options: ReplyPressureOptions;
  #isActive = false;

  constructor(options: ReplyPressureOptions) {
    this.#options = options;
  }

  /** Whether backpressure applies, as of the last `poll`. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** Returns the index of the first read that may start next to `active` others, as of the last `poll`, or −1. */
  firstAllowed(waiting: readonly LongRead[], active: number): number {
    if (!this.#isActive) return 0;
    if (active > 0 || this.#options.pendingReplyBytes!() >= pagesBytesMax) return -1;
    return waiting.findIndex(({ limit }) => limit > 0 && limit <= pageKeysMax);
  }

  /**
   * Checks whether too many bytes are unread. If so, applies backpressure for `recheckMs` and then wakes the thread to
   * check again.
   */
  poll(): boolean {
    const { pendingReplyBytes, after, wake } = this.#options;
    if (this.#isActive || pendingReplyBytes === undefined || after === undefined) return this.#isActive;
    if (pendingReplyBytes() < pendingBytesMax) return false;
    this.#isActive = true;
    after(recheckMs, () => {
      this.#isActive = false;
      wake();
    });
    return true;
  }
}
