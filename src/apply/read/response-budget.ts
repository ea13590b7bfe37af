/**
 * The memory for large responses, which ranges, transactions, streams, previous values and watches share.
 *
 * A response reserves its size before its first record is fetched, and releases it once it has been passed to the edge.
 * From then on it counts as unread. While too much is unread, no new long read starts, except for pages. Those run one
 * at a time, so that one slow client cannot block every other client's lists. Short reads, writes and short watch
 * responses continue.
 *
 * During that time, the edge closes connections that read almost nothing, so that other clients can proceed. It also
 * stops serving a connection that has several unread responses.
 */
import { bufferBytes, memoryBudget } from "../../platform/base/index.js";

const unreadBytesMax = bufferBytes("pendingReplies");
/** Above this many unread bytes, pages wait too: a client may have requested a thousand before it leaves one unread. */
const pagesBytesMax = 2 * unreadBytesMax;
/** Interval at which active backpressure is rechecked. */
const recheckMs = 20;

interface ResponseBudgetOptions {
  /** Returns the bytes of replies that clients have not read yet. If omitted, there is no backpressure. */
  readonly pendingReplyBytes?: (() => number) | undefined;
  /** Runs a function once after the given time. */
  readonly after?: ((milliseconds: number, run: () => void) => void) | undefined;
  /** Schedules an iteration of the apply loop. */
  readonly wake: () => void;
  /** Overrides the size of the largest response, and makes it the whole budget. */
  readonly responseBytesMax?: number | undefined;
}

export class ResponseBudget {
  /** Maximum size of one response. */
  readonly responseBytesMax: number;
  readonly #reservedBytesMax: number;
  readonly #options: ResponseBudgetOptions;
  #reservedBytes = 0;
  #isPressed = false;

  constructor(options: ResponseBudgetOptions) {
    this.#options = options;
    this.responseBytesMax = options.responseBytesMax ?? memoryBudget().responseBytesMax;
    this.#reservedBytesMax = options.responseBytesMax ?? memoryBudget().responsesBytesMax;
  }

  get reservedBytes(): number {
    return this.#reservedBytes;
  }

  /** Returns whether a response of this size may be built now. */
  hasRoomFor(bytes: number): boolean {
    return this.#reservedBytes === 0 || this.#reservedBytes + bytes <= this.#reservedBytesMax;
  }

  reserve(bytes: number): void {
    this.#reservedBytes += bytes;
  }

  release(bytes: number): void {
    this.#reservedBytes -= bytes;
  }

  /** Whether clients have too many unread bytes, as of the last `poll`. */
  get isPressed(): boolean {
    return this.#isPressed;
  }

  /** Whether a page may be read under that pressure. */
  get admitsPage(): boolean {
    return this.#options.pendingReplyBytes!() < pagesBytesMax;
  }

  /**
   * Checks whether too many bytes are unread. If so, applies backpressure for `recheckMs` and then wakes the thread to
   * check again.
   */
  poll(): boolean {
    const { pendingReplyBytes, after, wake } = this.#options;
    if (this.#isPressed || pendingReplyBytes === undefined || after === undefined) return this.#isPressed;
    if (pendingReplyBytes() < unreadBytesMax) return false;
    this.#isPressed = true;
    after(recheckMs, () => {
      this.#isPressed = false;
      wake();
    });
    return true;
  }
}
