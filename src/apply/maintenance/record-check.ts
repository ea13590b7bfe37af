/**
 * Verifies all records while the member serves: after a start that has not read them, and then periodically. The backend
 * verifies each record as the compactor scans it. Their sum shows whether any is lost or stale.
 *
 * Thread: apply.
 */
import { durationText, type Clock, type Logger } from "../../platform/base/index.js";
import type { Registry } from "../../platform/metrics/index.js";
import type { RecordSummary } from "../../platform/native/index.js";
import { checkDigest, checksumsModulus, type Backend, type RecordsDigest } from "../../storage/backend/index.js";

/** One pass over the records that exist when it is created. No record may be removed before the pass has seen it. */
export class RecordCheck {
  readonly revision: number;
  readonly #expected: RecordsDigest;
  readonly #found = { count: 0, sum: 0 };

  /** Must be created between entries. `revision` is the store's current one. */
  constructor(backend: Backend, revision: number) {
    this.revision = revision;
    this.#expected = backend.recordsDigest!();
  }

  visit({ main, checksum }: RecordSummary): void {
    if (main > this.revision) return;
    this.#found.count++;
    this.#found.sum = (this.#found.sum + checksum) % checksumsModulus;
  }

  /** Throws `StoreCorruptError` unless the visited records are those that were written. */
  finish(): void {
    checkDigest(this.#found, this.#expected);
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
