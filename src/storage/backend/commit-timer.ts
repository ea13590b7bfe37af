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

export class CommitTimer {
  readonly #options: CommitTimerOptions;
  readonly #commit: () => void;
  #timer: NodeJS.Timeout | undefined;
  /** Number of intervals that have expired since the first uncommitted entry. */
  #intervals = 0;
  /** Number of entries in the current interval. */
  #entries = 0;
  #bytes = 0;

  constructor(options: CommitTimerOptions, commit: () => void) {
    this.#options = options;
    this.#commit = commit;
  }

  /** Called after each entry that leaves `bytes` uncommitted. */
  entryEnded(bytes: number): void {
    this.#entries++;
    this.#bytes = bytes;
    if (this.#timer === undefined) this.#start();
  }

  /** Called when everything has been committed, for any reason. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#intervals = this.#entries = 0;
  }

  #start(): void {
    this.#timer = setTimeout(this.#expired, this.#options.batchIntervalMs).unref();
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
