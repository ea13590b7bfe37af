/**
 * Decides when the backend commits changes that have not filled a transaction.
 *
 * A commit costs two disk flushes, which delay the WAL's, and about as much CPU time as several writes. The WAL already
 * makes the changes durable, so a commit is postponed while small writes keep arriving. After an isolated write or a
 * burst, the file and its reported size are still current within one or two intervals.
 *
 * Thread: apply.
 */
import type { LmdbBackendOptions } from "./lmdb-options.js";

/** Writes count as steady if an interval has this many entries. */
const steadyEntriesMin = 5;
/** A transaction of this size is never postponed. That bounds how far the size that the quota checks can lag. */
const postponedBytesMax = 512 << 10;

type CommitTimerOptions = Pick<LmdbBackendOptions, "batchIntervalMs" | "batchIntervalsMax" | "onPostponed">;

/** Calls `run` after the delay. Returns a function that cancels the call. */
type StartTimer = (delayMs: number, run: () => void) => () => void;

const startTimeout: StartTimer = (delayMs, run) => {
  const timeout = setTimeout(run, delayMs).unref();
  return () => clearTimeout(timeout);
};

export class CommitTimer {
  readonly #options: CommitTimerOptions;
  readonly #commit: () => void;
  readonly #startTimer: StartTimer;
  #cancelTimer: (() => void) | undefined;
  /** Number of intervals that have expired since the first uncommitted entry. */
  #intervals = 0;
  /** Number of entries in the current interval. */
  #entries = 0;
  #bytes = 0;

  constructor(options: CommitTimerOptions, commit: () => void, startTimer = startTimeout) {
    this.#options = options;
    this.#commit = commit;
    this.#startTimer = startTimer;
  }

  /** Called after each entry that leaves `bytes` uncommitted. */
  entryEnded(bytes: number): void {
    this.#entries++;
    this.#bytes = bytes;
    if (this.#cancelTimer === undefined) this.#start();
  }

  /** Called when everything has been committed, for any reason. */
  stop(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#intervals = this.#entries = 0;
  }

  #start(): void {
    this.#cancelTimer = this.#startTimer(this.#options.batchIntervalMs, this.#expired);
  }

  readonly #expired = (): void => {
    const isSteady = this.#entries >= steadyEntriesMin && this.#bytes < postponedBytesMax;
    if (!isSteady || ++this.#intervals >= this.#options.batchIntervalsMax) {
      this.stop();
      return this.#commit();
    }
    this.#entries = 0;
    this.#start();
    this.#options.onPostponed?.();
  };
}
