/** Opens the MVCC history in a stopped member's database. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { crc32c } from "../../platform/native/index.js";
import {
  Bucket,
  checksumByScan,
  type ChecksumRequest,
  RevisionKeyReader,
  type RecordVisitor,
  type ScanLimits,
  type ScanPosition,
} from "../../storage/backend/index.js";
import { History, type HistoryOptions } from "../../storage/mvcc/index.js";
import type { Entry, StoredDatabase } from "./stored-database.js";

/**
 * Adapts a `StoredDatabase` to the backend interface that the history reads. It supports only sequential scans from the
 * first record, which may be repeated.
 */
class SequentialRecords {
  readonly #database: StoredDatabase;
  readonly #key = new RevisionKeyReader();
  #entries: Iterator<Entry> | null = null;

  constructor(database: StoredDatabase) {
    this.#database = database;
  }

  get(bucket: Bucket, key: Uint8Array): Uint8Array | undefined {
    for (const entry of this.#database.entries(bucket))
      if (Buffer.compare(entry.key, key) === 0) return Uint8Array.from(entry.value);
    return undefined;
  }

  /**
   * Like the backend's method, except that a scan must start at the first record or resume where the previous call
   * stopped.
   */
  scanRecords(position: ScanPosition, limits: ScanLimits, visitor: RecordVisitor): boolean {
    if (position.main === 0 || this.#entries === null)
      this.#entries = this.#database.entries(Bucket.Key)[Symbol.iterator]();
    const key = this.#key;
    let records = 0;
    for (let bytes = 0; records < limits.records && bytes < limits.bytes; records++) {
      const step = this.#entries.next();
      if (step.done === true) break;
      const { value } = step.value;
      key.read(step.value.key, 0, step.value.key.length);
      visitor.visit(key.main, key.sub, key.tombstone, value, 0, value.length);
      bytes += value.length;
      position.main = key.main;
      position.sub = key.sub + 1;
      if (visitor.hasEnough === true) return true;
    }
    return records > 0;
  }

  checksumRecords(request: ChecksumRequest): Promise<number | undefined> {
    return checksumByScan(this, request);
  }
}

export const historyOptions = (database: StoredDatabase): HistoryOptions => ({
  backend: new SequentialRecords(database),
  yield: () => nextTurn(),
  crc32c,
});

/** Opens the history in a database and builds its key index. */
export const openHistory = (database: StoredDatabase): Promise<History> => History.open(historyOptions(database));
