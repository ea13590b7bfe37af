/**
 * Runs scheduled compactions one at a time, in time slices between the iterations of the apply loop, and responds to
 * the calls that wait for their completion.
 *
 * After each batch of --compaction-batch-limit records, it sleeps for --compaction-sleep-interval. After as many removals,
 * it also waits until they are on disk, so that LMDB's writer has less than two batches at a time. It does not wait for
 * fewer: a large store has thousands of batches with few removals each, and a commit can take 100 ms there. On a nearly
 * full disk it does, because a removal needs space before it frees any.
 *
 * A check of all records (`record-check.ts`) uses the same scan. It becomes part of the next compaction, if there is one,
 * so that no record disappears before the check has seen it, and frequent compactions cannot starve it.
 *
 * No time slice runs while an entry is partly applied (a long delete), because the removals are not part of any entry's
 * effects.
 */
import { bytesText, type Clock, durationText, type Logger } from "../../platform/base/index.js";
import { ErrCompacted, type EtcdErrorClass } from "../../proto/errors/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import type { Backend } from "../../storage/backend/index.js";
import type { Compaction, KeyValueHash, MvccStore } from "../../storage/mvcc/index.js";
import type { ApplyMetrics } from "../requests/metrics.js";
import { headerBytesMax, type HeaderWriter, noCall } from "../requests/response.js";
import { CompactionFields } from "../../proto/index.js";
import { revisionError } from "../requests/errors.js";
import { RecordCheck } from "./record-check.js";

const defaultBatchLimit = 1000;
const defaultSleepMs = 10;
/**
 * Further time slices of the key index are spaced out. The kernel makes a thread that never sleeps wait for its share of a
 * busy CPU, and requests would wait with it.
 */
const unpacedIndexSlices = 100;
/** Limits on the records that are read at once. They bound a time slice, and the disk reads ahead of a WAL sync. */
const slice = { records: 500, bytes: 1 << 20 };

export interface CompactorOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  /** --compaction-batch-limit. Defaults to 1000 if 0 or unset. */
  readonly batchLimit?: number | undefined;
  /** --compaction-sleep-interval. Defaults to 10 ms if 0 or unset. */
  readonly sleepMs?: number | undefined;
  readonly sleep: (milliseconds: number) => Promise<void>;
  /** Yields to the other tasks queued on this thread. */
  readonly yield: () => Promise<void>;
  /** Returns true while an entry is partly applied. */
  readonly isBusy: () => boolean;
  /** Returns the first revision that watchers still have to read, or Infinity if there is none. */
  readonly firstUnread: () => number;
  /** Awaited once the key index is compacted, before any record up to `revision` is removed. */
  readonly beforeRemoval?: (revision: number) => Promise<void> | undefined;
  /** Schedules an iteration of the apply loop to send a response. */
  readonly wake: () => void;
  readonly clock: Clock;
  readonly metrics: ApplyMetrics;
  readonly logger: Logger;
  readonly fatal: (error: unknown) => void;
}

/** A call that waits until all compactions scheduled before it are done. */
interface WaitingCall {
  readonly callId: number;
  readonly raftTerm: number;
  readonly revision: number;
  readonly rejection: EtcdErrorClass | null;
}

export class Compactor {
  readonly #options: CompactorOptions;
  readonly #batchLimit: number;
  readonly #sleepMs: number;
  readonly #fields = new CompactionFields();
  #waiting: WaitingCall[] = [];
  #running = false;
  /** Set while a check of all records is wanted. Called when it has succeeded. */
  #onChecked: (() => void) | null = null;
  /** True while that check runs without a compaction. */
  #isOnlyChecking = false;
  #stopped = false;
  /** Incremented when a snapshot replaces the store. Work started in an earlier epoch is abandoned. */
  #epoch = 0;
  #holds = 0;
  /** Callbacks that resume compaction when the last running `withoutCompaction` call finishes. */
  readonly #holdWaiters: (() => void)[] = [];
  /** Revision of a compaction that is finished but not yet durable, or Infinity. */
  #unflushedRevision = Infinity;

  constructor(options: CompactorOptions) {
    this.#options = options;
    const { batchLimit = 0, sleepMs = 0 } = options;
    this.#batchLimit = batchLimit > 0 ? batchLimit : defaultBatchLimit;
    this.#sleepMs = sleepMs > 0 ? sleepMs : defaultSleepMs;
  }

  /**
   * Schedules the CompactionRequest in `bytes[start, end)` and responds to the call, unless `callId` is `noCall`. Returns
   * the error, or null on success.
   *
   * A physical request gets its response when all pending compactions are done, even if its revision was already
   * compacted. A request for a future revision is rejected immediately.
   */
  apply(bytes: Uint8Array, start: number, end: number, callId: number, raftTerm: number): EtcdErrorClass | null {
    const { store, replies } = this.#options;
    const fields = this.#fields;
    fields.read(bytes, start, end);
    const rejection = revisionError(store.compact(fields.revision));
    if (rejection === null) this.#start();
    if (callId === noCall) return rejection;
    if (fields.physical && (rejection === null || rejection === ErrCompacted)) {
      this.#respondWhenDone({ callId, raftTerm, rejection });
    } else if (rejection !== null) replies.status(callId, rejection.code, rejection.message);
    else this.#reply(callId, raftTerm);
    return rejection;
  }

  /** Whether a compaction has yet to finish, or to be flushed. */
  get isRunning(): boolean {
    return this.#running && (!this.#isOnlyChecking || this.#options.store.pendingCompactions.length > 0);
  }

  /** Resolves when all records have been verified. Corruption is fatal. Only one call may be pending. */
  checkRecords(): Promise<void> {
    return new Promise((resolve) => {
      this.#onChecked = resolve;
      this.#start();
    });
  }

  /** Starts running the pending compactions and check, unless they are already running. */
  #start(): void {
    if (this.#running || this.#stopped) return;
    if (this.#options.store.pendingCompactions.length === 0 && this.#onChecked === null) return;
    this.#running = true;
    this.#run().catch((error: unknown) => this.#options.fatal(error));
  }

  /** Resumes the compactions that a restart interrupted. */
  resume(): void {
    for (const { revision } of this.#options.store.pendingCompactions) {
      this.#options.logger.info("resume scheduled compaction", { "scheduled-compact-revision": revision });
    }
    this.#start();
  }

  /**
   * Called when a snapshot has replaced the store. Abandons current work and runs the new store's pending compactions.
   */
  restored(): void {
    this.#epoch++;
    this.#running = this.#isOnlyChecking = false;
    this.#unflushedRevision = Infinity;
    this.#respondToWaiting();
    this.resume();
  }

  /** Stops compacting. The backend is not accessed again. */
  stop(): void {
    this.#stopped = true;
  }

  /** Responds to the call once every compaction scheduled so far is finished and durable. */
  #respondWhenDone(call: Omit<WaitingCall, "revision">): void {
    const last = this.#options.store.pendingCompactions.at(-1)?.revision ?? this.#unflushedRevision;
    this.#waiting.push({ ...call, revision: last === Infinity ? -1 : last });
    if (last === Infinity) this.#respondToWaiting();
  }

  /** Runs `work` with compaction paused. The deletions that compaction has already made are flushed to disk first. */
  async withoutCompaction<T>(work: () => Promise<T>): Promise<T> {
    this.#holds++;
    try {
      while (this.#options.isBusy()) await this.#options.yield();
      await this.#options.backend.flush();
      return await work();
    } finally {
      if (--this.#holds === 0) for (const resume of this.#holdWaiters.splice(0)) resume();
    }
  }

  async #run(): Promise<void> {
    const { store } = this.#options;
    const epoch = this.#epoch;
    await this.#waitForTurn(epoch);
    while (this.#mayRun(epoch)) {
      const compaction = store.beginCompaction();
      if (compaction !== undefined) await this.#compact(compaction, epoch);
      else if (this.#onChecked !== null) await this.#onlyCheck(epoch);
      else break;
    }
    if (epoch === this.#epoch) this.#running = false;
  }

  #mayRun(epoch: number): boolean {
    return !this.#stopped && epoch === this.#epoch;
  }

  /**
   * Yields until the next time slice of compaction may run: no entry is partly applied, and compaction is not paused.
   * Returns false if the compactor was stopped or the store was replaced.
   */
  async #waitForTurn(epoch: number): Promise<boolean> {
    do {
      if (this.#holds > 0) await new Promise<void>((resume) => this.#holdWaiters.push(resume));
      await this.#options.yield();
    } while (this.#mayRun(epoch) && (this.#holds > 0 || this.#options.isBusy()));
    return this.#mayRun(epoch);
  }

  async #compact(compaction: Compaction, epoch: number): Promise<void> {
    const { backend, clock, firstUnread, metrics, store } = this.#options;
    while (firstUnread() <= compaction.scheduled.revision) if (!(await this.#waitForTurn(epoch))) return;
    if (!(await this.#compactIndex(compaction, epoch))) return;
    await this.#options.beforeRemoval?.(compaction.scheduled.revision);
    const startedAt = clock.now();
    if (!(await this.#scan(compaction, epoch))) return;
    const hash = store.endCompaction(compaction);
    this.#unflushedRevision = hash.revision;
    await backend.flush();
    if (!this.#mayRun(epoch)) return;
    this.#unflushedRevision = Infinity;
    const milliseconds = clock.now() - startedAt;
    metrics.compacted(milliseconds, compaction.removed, Math.floor(((clock.timeOrigin ?? 0) + clock.now()) / 1000));
    this.#log(compaction, hash, milliseconds);
    this.#respondToWaiting();
  }

  async #compactIndex(compaction: Compaction, epoch: number): Promise<boolean> {
    const { clock, logger, metrics, sleep } = this.#options;
    logger.info("compact tree index", { revision: compaction.scheduled.revision });
    let milliseconds = 0;
    let more = true;
    for (let slices = 0; more; slices++) {
      if (slices >= unpacedIndexSlices) await sleep(1);
      if (!(await this.#waitForTurn(epoch))) return false;
      const startedAt = clock.now();
      more = compaction.stepIndex();
      milliseconds += clock.now() - startedAt;
    }
    metrics.indexCompacted(milliseconds);
    return true;
  }

  /** Checks the records, unless a compaction is scheduled before that has finished. */
  async #onlyCheck(epoch: number): Promise<void> {
    this.#isOnlyChecking = true;
    await this.#scan(null, epoch);
    if (epoch === this.#epoch) this.#isOnlyChecking = false;
  }

  /** Passes the records to the compaction, and to a check if one is wanted. Returns false if the scan was abandoned. */
  async #scan(compaction: Compaction | null, epoch: number): Promise<boolean> {
    const { backend, clock, metrics, sleep, store } = this.#options;
    if (this.#onChecked !== null) await this.#waitForTurn(epoch);
    if (!this.#mayRun(epoch)) return false;
    const check = this.#onChecked === null ? null : new RecordCheck(backend, store.currentRevision);
    const lastRevision = check?.revision ?? compaction!.scheduled.revision;
    // Make the scheduled revision, and all records that will be removed, durable before removing anything.
    let removalsMax = await this.#flush();
    const position = { main: 0, sub: 0 };
    const batch = { records: 0, milliseconds: 0 };
    let flushedRemovals = 0;
    for (;;) {
      if (!this.#mayRun(epoch) || (compaction === null && store.pendingCompactions.length > 0)) return false;
      const limits = { ...slice, records: Math.min(slice.records, this.#batchLimit - batch.records, removalsMax) };
      const records = await backend.verifyRecords(position, { ...limits, isBackground: true });
      if (!(await this.#waitForTurn(epoch))) return false;
      const startedAt = clock.now();
      for (const record of records) {
        compaction?.visit(record);
        check?.visit(record);
      }
      batch.milliseconds += clock.now() - startedAt;
      batch.records += records.length;
      const isDone = records.length === 0 || position.main > lastRevision;
      const unflushed = (compaction?.removed ?? 0) - flushedRemovals;
      const isShortOfSpace = removalsMax < this.#batchLimit && unflushed >= removalsMax;
      if (!isDone && batch.records < this.#batchLimit && !isShortOfSpace) continue;
      if (compaction !== null) metrics.compactionPaused(batch.milliseconds);
      if (isDone) break;
      batch.records = batch.milliseconds = 0;
      const mustFlush = unflushed >= removalsMax;
      if (mustFlush) flushedRemovals += unflushed;
      [removalsMax] = await Promise.all([mustFlush ? this.#flush() : removalsMax, sleep(this.#sleepMs)]);
    }
    if (check !== null) this.#endCheck(check);
    return true;
  }

  /** Flushes the backend, and returns the number of removals after which to do so again. */
  async #flush(): Promise<number> {
    const { backend } = this.#options;
    await backend.flush();
    return backend.removalsMax?.(this.#batchLimit) ?? this.#batchLimit;
  }

  #endCheck(check: RecordCheck): void {
    check.finish();
    this.#onChecked!();
    this.#onChecked = null;
  }

  #respondToWaiting(): void {
    const { store, replies, wake } = this.#options;
    const first = Math.min(this.#unflushedRevision, store.pendingCompactions[0]?.revision ?? Infinity);
    const due = this.#waiting.filter(({ revision }) => revision < first);
    this.#waiting = this.#waiting.filter(({ revision }) => revision >= first);
    for (const { callId, raftTerm, rejection } of due) {
      if (rejection !== null) replies.status(callId, rejection.code, rejection.message);
      else this.#reply(callId, raftTerm);
    }
    if (due.length > 0) wake();
  }

  #reply(callId: number, raftTerm: number): void {
    const { store, replies, header } = this.#options;
    header.raftTerm = raftTerm;
    const at = replies.begin(callId, ReplyKind.MessageAndEnd, headerBytesMax);
    replies.finish(header.write(store.currentRevision, replies.bytes, at));
  }

  #log(compaction: Compaction, { hash, revision, compactRevision }: KeyValueHash, milliseconds: number): void {
    const { backend, logger } = this.#options;
    // This also refreshes the sizes that the main thread receives, so that a restriction ends with the response.
    const { total, inUse } = backend.sizes(0);
    logger.info("finished scheduled compaction", {
      "compact-revision": revision,
      took: durationText(milliseconds),
      "number-of-keys-compacted": compaction.removed,
      hash,
      "current-db-size-bytes": total,
      "current-db-size": bytesText(total),
      "current-db-size-in-use-bytes": inUse,
      "current-db-size-in-use": bytesText(inUse),
    });
    if (compaction.scheduled.isHashValid) {
      logger.info("storing new hash", { hash, revision, "compact-revision": compactRevision });
    } else logger.info("previous compaction was interrupted, skip storing compaction hash value");
  }
}
