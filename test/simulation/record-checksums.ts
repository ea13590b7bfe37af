/** Gives a `MemoryBackend` the record checksums that LMDB has. Key index checkpoints and state samples need them. */
import {
  checksumsModulus,
  emptyRecordView,
  recordChecksum,
  type Backend,
  type MemoryBackend,
  type RecordVisitor,
} from "../../src/storage/backend/index.js";

/** The totals of the records before `position`. */
class Totals implements RecordVisitor {
  readonly position = { main: 0, sub: 0 };
  count = 0;
  removedCount = 0;
  stored = 0;
  written = 0;

  visit(...[, , , , , , checksum]: Parameters<RecordVisitor["visit"]>): void {
    this.count++;
    this.stored = (this.stored + checksum!) % checksumsModulus;
    this.written = (this.written + checksum!) % checksumsModulus;
  }

  remove(checksum: number): void {
    this.count--;
    this.removedCount++;
    this.stored = (this.stored - checksum + checksumsModulus) % checksumsModulus;
  }
}

export function addRecordChecksums(backend: Backend & Pick<MemoryBackend, "removedEarlier">): void {
  const { scanRecords, deleteRecord, finishInstall } = backend;
  let totals = new Totals();
  const currentTotals = (): Totals => {
    backend.scanRecords(totals.position, { records: Infinity, bytes: Infinity }, totals);
    return totals;
  };
  backend.scanRecords = (position, limits, visitor) =>
    scanRecords.call(backend, position, limits, {
      visit: (main, sub, tombstone, bytes, start, end) =>
        visitor.visit(
          main,
          sub,
          tombstone,
          bytes,
          start,
          end,
          recordChecksum(main, sub, tombstone, bytes.subarray(start, end)),
        ),
      get hasEnough() {
        return visitor.hasEnough === true;
      },
    });
  backend.deleteRecord = (main, sub, tombstone) => {
    const view = emptyRecordView();
    backend.readRecord(main, sub, tombstone, view);
    currentTotals().remove(recordChecksum(main, sub, tombstone, view.bytes.subarray(view.start, view.end)));
    deleteRecord.call(backend, main, sub, tombstone);
  };
  backend.finishInstall = (fresh, adopt) =>
    finishInstall.call(backend, fresh, () => {
      totals = new Totals();
      adopt();
    });
  backend.checksumTotals = currentTotals;
  backend.recordsDigest = () => {
    const { count, stored } = currentTotals();
    return { count, sum: stored };
  };
  backend.writtenDigest = () => {
    const { count, removedCount, written } = currentTotals();
    const earlier = backend.removedEarlier;
    return { count: count + removedCount + earlier.count, sum: (written + earlier.sum) % checksumsModulus };
  };
}
