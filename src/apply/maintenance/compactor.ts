/**
 * Runs scheduled compactions one at a time, in time slices between the iterations of the apply loop, and responds to
 * the calls that wait for their completion.
 *
 * `Pacer` sets the speed, unless --compaction-batch-limit or --compaction-sleep-interval is set.
 *
 * A check of all records (`record-check.ts`) runs between the slices, at the fixed pace.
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
import { Pacer, slowestPace } from "./pacer.js";
import { RecordCheck } from "./record-check.js";
import { RemovalFlushes } from "./removal-flushes.js";

/**
 * Further time slices of the key index are spaced out. The kernel makes a thread that never sleeps wait for its share of a
 * busy CPU, and requests would wait with it.
 */
const unpacedIndexSlices = 100;
/** Limits on the records of one time slice. On a busy host, the reader thread waits for a CPU before each. */
const slice = { records: 1000, bytes: 8 << 20 };
/** Limits on a slice of a check. It holds up a compaction, so it is shorter. */
const checkSlice = { records: 500, bytes: 1 << 20 };
/** During a compaction, a slice of a check is followed by a pause of this many times its duration. */
const checkPauseFactor = 9;

export interface CompactorOptions {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  /** --compaction-batch-limit. If only the other one is set, it is 1000. */
  readonly batchLimit?: number | undefined;
  /** --compaction-sleep-interval. If only the other one is set, it is 10 ms. */
  readonly sleepMs?: number | undefined;
  readonly sleep: (milliseconds: number) => Promise<void>;
  /** Yields to the other tasks queued on this thread. */
  readonly yield: () => Promise<void>;
  /** Returns true while an entry is partly applied. */
  readonly isBusy: () => boolean;
  /** Returns the first revision that watchers or long reads still need, or Infinity if there is none. */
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
  readonly pacer: Pacer;
  readonly #batch: { readonly records: number; readonly sleepMs: number };
  /** True if the options set the pace. */
  readonly #isPaceFixed: boolean;
  readonly #fields = new CompactionFields();
  #waiting: WaitingCall[] = [];
  #running = false;
  /** The check of all records that is in progress. */
  #check: RecordCheck | null = null;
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
    this.#batch = {
      records: batchLimit > 0 ? batchLimit : slowestPace.records,
      sleepMs: sleepMs > 0 ? sleepMs : slowestPace.sleepMs,
    };
    this.#isPaceFixed = batchLimit > 0 || sleepMs > 0;
    this.pacer = options.metrics.latencyObserver = new Pacer(options);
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
    return this.#running;
  }

  /** Resolves when all records have been verified. Corruption is fatal. Only one call may be pending. */
  checkRecords(): Promise<void> {
    return new Promise((resolve) => {
      this.#checkRecords().then((isComplete) => isComplete && resolve(), this.#options.fatal);
    });
  }

  /** Runs a check, between the slices of any compaction. Returns false if the compactor was stopped. */
  async #checkRecords(): Promise<boolean> {
    const { backend, clock, isBusy, sleep, store } = this.#options;
    for (let records = 0; !this.#stopped;) {
      const [startedAt, isCompacting] = [clock.now(), this.#running];
      const read = await this.#hold(async () => {
        do await this.#options.yield();
        while (isBusy());
        if (this.#stopped) return undefined;
        const isNew = this.#check?.epoch !== store.epoch;
        const check = isNew ? (this.#check = new RecordCheck(backend, store)) : this.#check!;
        // The reader threads must see all records that the check expects, and none that is removed.
        if (isNew || this.#running) await backend.flush();
        if (this.#stopped) return undefined;
        return check.read({ ...checkSlice, records: Math.min(checkSlice.records, this.#batch.records - records) });
      });
      if (read === 0) {
        this.#check = null;
        return true;
      }
      records += read ?? 0;
      if (isCompacting) await sleep(checkPauseFactor * (clock.now() - startedAt));
      if (records < this.#batch.records) continue;
      records = 0;
      await sleep(this.#batch.sleepMs);
    }
    return false;
  }

  /** Starts running the pending compactions, unless they are already running. */
  #start(): void {
    if (this.#running || this.#stopped || this.#options.store.pendingCompactions.length === 0) return;
    this.#running = this.pacer.isActive = true;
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
    this.#running = this.pacer.isActive = false;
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
  withoutCompaction<T>(work: () => Promise<T>): Promise<T> {
    return this.#hold(async () => {
      while (this.#options.isBusy()) await this.#options.yield();
      await this.#options.backend.flush();
      return await work();
    });
  }

  async #hold<T>(work: () => Promise<T>): Promise<T> {
    this.#holds++;
    try {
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
      if (compaction === undefined) break;
      await this.#compact(compaction, epoch);
    }
    if (epoch === this.#epoch) this.#running = this.pacer.isActive = false;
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
    const { backend, clock, firstUnread, metrics, sleep, store } = this.#options;
    while (firstUnread() <= compaction.scheduled.revision) {
      await sleep(1);
      if (!(await this.#waitForTurn(epoch))) return;
    }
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
    const { clock, logger, metrics } = this.#options;
    logger.info("compact tree index", { revision: compaction.scheduled.revision });
    let milliseconds = 0;
    const waitForTurn = (): Promise<boolean> => this.#waitForTurn(epoch);
    for (let slices = 0, workMs = 0, more = true; more; slices++) {
      await (slices > unpacedIndexSlices && this.#holds === 0 ? this.pacer.share(workMs, waitForTurn) : waitForTurn());
      if (!this.#mayRun(epoch)) return false;
      const startedAt = clock.now();
      more = compaction.stepIndex();
      workMs = clock.now() - startedAt;
      milliseconds += workMs;
    }
    metrics.indexCompacted(milliseconds);
    return true;
  }

  /** Passes the compaction the records that it needs. Returns false if the scan was abandoned. */
  async #scan(compaction: Compaction, epoch: number): Promise<boolean> {
    const { backend, clock, metrics, sleep } = this.#options;
    if (!this.#mayRun(epoch)) return false;
    const flushes = new RemovalFlushes(this.#options, this.#isPaceFixed ? this.#batch.records : this.pacer);
    // Make the scheduled revision, and all records that will be removed, durable before removing anything.
    await flushes.begin();
    const batch = { records: 0, milliseconds: 0 };
    for (let pause: Promise<void> | undefined; this.#mayRun(epoch);) {
      const plannedAt = clock.now();
      const wanted = compaction.skip(Math.min(slice.records, this.#batch.records - batch.records, flushes.removalsMax));
      const skipMs = clock.now() - plannedAt;
      const limits = { ...slice, records: wanted, isBackground: true };
      const [records] = await Promise.all([
        wanted > 0 ? backend.verifyRecords({ ...compaction.position }, limits) : [],
        pause,
      ]);
      if (!(await this.#waitForTurn(epoch))) return false;
      const startedAt = clock.now();
      for (const record of records) if (compaction.visit(record)) this.#check?.removed(record);
      const workMs = skipMs + clock.now() - startedAt;
      batch.milliseconds += workMs;
      batch.records += records.length;
      const isDone = (wanted > 0 && records.length === 0) || compaction.position.main > compaction.scheduled.revision;
      const isBatchFull = batch.records >= this.#batch.records;
      if (isDone || isBatchFull) metrics.compactionPaused(batch.milliseconds);
      if (isDone) return true;
      if (isBatchFull) batch.records = batch.milliseconds = 0;
      if (!this.#isPaceFixed) pause = this.pacer.pause(workMs, records.length);
      const fixedSleep = this.#isPaceFixed && isBatchFull ? sleep(this.#batch.sleepMs) : undefined;
      await Promise.all([flushes.removed(compaction.removed), fixedSleep]);
    }
    return false;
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
