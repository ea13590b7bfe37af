/**
 * Bounds what clients may leave lying: while replies of `pendingBytesMax` bytes wait for clients that do not read, no
 * further long read begins, but for pages, one at a time in each queue: one slow reader must not stop everybody's
 * lists. Short reads, writes and watches go on. The edge closes connections that take hardly anything meanwhile, so that
 * the others' turn comes, and serves none that leaves several answers lying.
 */
import type { LongRead } from "./read-call.js";

const pendingBytesMax = 256 << 20;
/** Nor does a page begin while so much waits: a client may have asked for a thousand before it lets one lie. */
const pagesBytesMax = 2 * pendingBytesMax;
/** The limit of a read that is a page. */
const pageKeysMax = 10_000;
/** Whether there is room again is asked so often. */
const recheckMs = 20;

export interface ReplyPressureOptions {
  /** Bytes of replies that clients have not taken yet; without it there is no bound. */
  readonly pendingReplyBytes?: (() => number) | undefined;
  /** Runs a function once, after so many milliseconds. */
  readonly after?: ((milliseconds: number, run: () => void) => void) | undefined;
  /** A turn has something to do. */
  readonly wake: () => void;
}

export class ReplyPressure {
  readonly #options: ReplyPressureOptions;
  #isActive = false;

  constructor(options: ReplyPressureOptions) {
    this.#options = options;
  }

  /** As of the last `feel`. */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** Whether one of the reads that wait may begin, as of the last `feel`, while `active` others are under way. */
  canStart(waiting: readonly LongRead[], active: number): boolean {
    return this.#nextOf(waiting, active) !== -1;
  }

  /** Takes the read that is to begin now. */
  takeNext(waiting: LongRead[], active: number): LongRead | undefined {
    if (waiting.length === 0) return undefined;
    this.poll();
    const at = this.#nextOf(waiting, active);
    return at === -1 ? undefined : waiting.splice(at, 1)[0];
  }

  #nextOf(waiting: readonly LongRead[], active: number): number {
    if (!this.#isActive) return waiting.length > 0 ? 0 : -1;
    if (active > 0 || this.#options.pendingReplyBytes!() >= pagesBytesMax) return -1;
    return waiting.findIndex(({ limit }) => limit > 0 && limit <= pageKeysMax);
  }

  /** Looks whether too much waits; if so, looks again a little later, and wakes the thread. */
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
