/**
 * Writes ended segments to LMDB, one write transaction at a time, on libuv's thread pool.
 *
 * LMDB could overlap a commit with the previous flush, but that is unsafe: the kernel reports a failed writeback to
 * only one fdatasync, so a flush after the failed one would confirm lost data. While a transaction runs, ended segments
 * queue up. The next transaction includes all of them, up to `changesMax`, so a slow disk results in larger
 * transactions rather than a growing backlog.
 *
 * As observed with strace -f, the pool thread writes the pages with writev and the meta page with pwrite64, which makes
 * the transaction visible. It then calls fdatasync, writes the flushed meta page with pwrite64 through a descriptor
 * opened with O_DSYNC, and finishes with status 0. An error in any step but the last is reported as the status. Error
 * injection shows that LMDB ignores an error in the last step. A subsequent `Env.sync` returns immediately if that page
 * was written, and otherwise repeats the flush and reports its error. A transaction is therefore flushed only after
 * status 0 and a successful `sync`.
 *
 * lmdb's public API is not sufficient: `transactionSync` runs the same fdatasync on the calling thread even with the
 * no-flush flag, and the `flushed` promise settles on status 0 but never on an error.
 */
import { describeStatus, writeCallback, type LmdbEnv } from "./lmdb-native.js";
import type { RecordCompression } from "./record-compression.js";
import type { SegmentQueue } from "./segment-queue.js";

export interface FlushedTransaction {
  readonly segments: number;
  readonly changes: number;
  readonly bytes: number;
  /** Time from the start of the transaction until its flush was confirmed. */
  readonly seconds: number;
  /** The part of `seconds` spent until the pages were written. The remainder is the flush. */
  readonly writeSeconds: number;
}

export class LmdbCommitter {
  /**
   * May be replaced while no transaction is in flight, if the buckets have the same database numbers in the new one.
   */
  env: LmdbEnv;
  /** Replaces the flush after each transaction, for an environment that does not sync. */
  writeBack: (() => Promise<void>) | null = null;
  /** Segments with later entries wait. Call `start` after raising it. */
  indexMax = Infinity;
  readonly #queue: SegmentQueue;
  readonly #compression: RecordCompression | null;
  readonly #changesMax: number;
  readonly #onWriting: (() => void) | undefined;
  readonly #onFlushed: (flushed: FlushedTransaction) => void;
  readonly #onError: (error: Error) => void;
  #writing = 0;
  /** True while the transaction in flight has not finished writing its pages. */
  #isWritingPages = false;
  #startedNs = 0n;
  #writtenNs = 0n;
  #failed = false;
  #halted = false;
  #onHalted: (() => void) | null = null;

  constructor(fields: {
    env: LmdbEnv;
    queue: SegmentQueue;
    compression: RecordCompression | null;
    changesMax: number;
    /** Called just before a transaction starts to write pages. */
    onWriting?: () => void;
    onFlushed: (flushed: FlushedTransaction) => void;
    onError: (error: Error) => void;
  }) {
    this.env = fields.env;
    this.#queue = fields.queue;
    this.#compression = fields.compression;
    this.#changesMax = fields.changesMax;
    this.#onWriting = fields.onWriting;
    this.#onFlushed = fields.onFlushed;
    this.#onError = fields.onError;
  }

  /** True if every started transaction is visible to readers. Its flush may still be pending. */
  get isSettled(): boolean {
    return !this.#isWritingPages;
  }

  /** Starts a write transaction if segments are queued and none is in flight. */
  start(): void {
    if (this.#halted || this.#writing > 0 || this.#failed || this.#queue.endedCount === 0) return;
    if (this.#queue.at(0).consistentIndex > this.indexMax) return;
    let changes = this.#queue.at(0).changes;
    let count = 1;
    for (; count < this.#queue.endedCount; count++) {
      changes += this.#queue.at(count).changes;
      if (changes > this.#changesMax || this.#queue.at(count).consistentIndex > this.indexMax) break;
      this.#queue.at(count - 1).linkTo(this.#queue.at(count));
    }
    this.#writing = count;
    this.#startedNs = process.hrtime.bigint();
    if (this.#compression === null) this.#write();
    else void this.#compression.pack(this.#queue, count).then(() => this.#write());
  }

  #write(): void {
    this.#onWriting?.();
    this.#isWritingPages = true;
    this.env.startWriting(this.#queue.at(0).address, this.#newCallback());
  }

  /** Stops starting transactions. Resolves when the one in flight is flushed; never resolves if it fails. */
  halt(): Promise<void> {
    this.#halted = true;
    if (this.#writing === 0 && !this.#failed) return Promise.resolve();
    return new Promise((resolve) => (this.#onHalted = resolve));
  }

  /** Resumes writing after `halt`. */
  resume(): void {
    this.#halted = false;
    this.start();
  }

  #newCallback(): (status: number) => void {
    const previousId = this.env.info().lastTxnId;
    let hasEnded = false;
    return writeCallback({
      visible: () => {
        this.#isWritingPages = false;
        this.#writtenNs = process.hrtime.bigint();
        // LMDB's flush loops forever unless this transaction has the highest ID in the meta pages.
        if (!hasEnded && this.env.info().lastTxnId <= previousId) this.#fail("a meta page of the file is corrupt");
      },
      ended: (status) => {
        hasEnded = true;
        this.#isWritingPages = false;
        if (this.#failed) return;
        if (status !== 0) this.#fail(describeStatus(status));
        else if (this.writeBack === null) this.env.sync(this.#onSync);
        else this.writeBack().then(() => this.#onSync(), this.#onSync);
      },
    });
  }

  readonly #onSync = (error?: Error): void => {
    if (this.#failed) return;
    if (error !== undefined) this.#fail(error.message);
    else this.#finish();
  };

  #finish(): void {
    const segments = this.#writing;
    let changes = 0;
    let bytes = 0;
    for (let i = 0; i < segments; i++) {
      const segment = this.#queue.at(i);
      if (!segment.appendsSucceeded()) {
        this.#fail("LMDB rejected a record because a later revision is already stored, or the file is corrupt");
        return;
      }
      changes += segment.changes;
      bytes += segment.bytes;
    }
    this.#writing = 0;
    const seconds = Number(process.hrtime.bigint() - this.#startedNs) / 1e9;
    const writeSeconds = Math.max(0, Number(this.#writtenNs - this.#startedNs) / 1e9);
    this.#onFlushed({ segments, changes, bytes, seconds, writeSeconds });
    if (this.#halted) this.#onHalted?.();
    else this.start();
  }

  #fail(reason: string): void {
    this.#failed = true;
    this.#onError(new Error(`backend: the write transaction or its flush failed: ${reason}`));
  }
}
