/**
 * Verifies all records while the member serves: after a start that has not read them, and then periodically. The backend
 * verifies each record as it is read. Their sum shows whether any is lost or stale.
 *
 * Thread: apply.
 */
import { durationText, type Clock, type Logger } from "../../platform/base/index.js";
import type { Registry } from "../../platform/metrics/index.js";
import type { RecordSummary } from "../../platform/native/index.js";
import {
  checkDigest,
  checksumsModulus,
  type Backend,
  type RecordsDigest,
  type ScanLimits,
} from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";

/** One pass over the records that exist when it is created. */
export class RecordCheck {
  /** The store's epoch. A snapshot makes the check obsolete. */
  readonly epoch: number;
  readonly #backend: Backend;
  readonly #store: MvccStore;
  readonly #revision: number;
  readonly #position = { main: 0, sub: 0 };
  readonly #expected: RecordsDigest;
  readonly #found = { count: 0, sum: 0 };

  /** Must be created between entries. */
  constructor(backend: Backend, store: MvccStore) {
    this.epoch = store.epoch;
    this.#backend = backend;
    this.#store = store;
    this.#revision = store.currentRevision;
    this.#expected = backend.recordsDigest!();
  }

  /**
   * Verifies the next records, and returns their number: 0 if the check has succeeded, and undefined if it is obsolete.
   * All removals must be flushed, and there may be no more until it resolves. Rejects with `StoreCorruptError`.
   */
  async read(limits: ScanLimits): Promise<number | undefined> {
    const isPast = this.#position.main > this.#revision;
    const records = isPast ? [] : await this.#backend.verifyRecords(this.#position, { ...limits, isBackground: true });
    if (this.epoch !== this.#store.epoch) return undefined;
    for (const record of records) this.#add(record);
    if (records.length === 0) checkDigest(this.#found, this.#expected);
    return records.length;
  }

  /** Called for each record that a compaction has verified and removed. */
  removed(record: RecordSummary): void {
    const { main, sub } = this.#position;
    if (record.main > main || (record.main === main && record.sub >= sub)) this.#add(record);
  }

  #add({ main, checksum }: RecordSummary): void {
    if (main > this.#revision) return;
    this.#found.count++;
    this.#found.sum = (this.#found.sum + checksum) % checksumsModulus;
  }
}

interface RecordChecksOptions {
  readonly backend: Backend;
  /** Resolves after the next complete `RecordCheck`. */
  readonly compactor: { checkRecords(): Promise<void> };
  /** Time between the end of a check and the start of the next. 0 disables the periodic ones. */
  readonly intervalMs: number;
  readonly after: (milliseconds: number, run: () => void) => void;
  readonly clock: Clock;
  readonly registry: Registry;
  readonly logger: Logger;
  readonly fatal: (error: unknown) => void;
}

/** Schedules all checks of a member that has just opened its backend. */
export function scheduleRecordChecks(options: RecordChecksOptions): void {
  const { backend, compactor, intervalMs, after, clock, registry, logger, fatal } = options;
  const lastVerified = registry.gauge("etcd_disk_backend_verified_timestamp_seconds");
  const verified = (): void => {
    lastVerified.set(Math.floor(((clock.timeOrigin ?? 0) + clock.now()) / 1000));
    if (intervalMs > 0) after(intervalMs, () => void check().catch(fatal));
  };
  const check = async (): Promise<void> => {
    const startMs = clock.now();
    await compactor.checkRecords();
    backend.recordsVerified?.();
    logger.info("verified all records of the database", { took: durationText(clock.now() - startMs) });
    verified();
  };
  if (backend.isUnverified === true) check().catch(fatal);
  else verified();
}
