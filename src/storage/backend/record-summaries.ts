/** Implements `Backend.verifyRecords`, on a reader thread or on the calling one. */
import type { RecordReads, RecordSnapshot, RecordSummary } from "../../platform/native/index.js";
import type { Backend, ScanLimits, ScanPosition, VerifyOptions } from "./backend.js";
import { checksumOf, corruptionError } from "./checks.js";
import { tombstoneKeyBytes, writeRevisionKey } from "./revision-key.js";

const key = new Uint8Array(tombstoneKeyBytes);
const keyView = new DataView(key.buffer);

/** Computes the checksum of a record with this value. */
export function recordChecksum(main: number, sub: number, tombstone: boolean, value: Uint8Array): number {
  return checksumOf(key.subarray(0, writeRevisionKey(keyView, key, 0, main, sub, tombstone)), value);
}

/** Summarizes the records that one call of `scanRecords` visits. */
export function summarizeRecords(
  backend: Pick<Backend, "scanRecords">,
  position: ScanPosition,
  limits: ScanLimits,
): RecordSummary[] {
  const records: RecordSummary[] = [];
  backend.scanRecords(position, limits, {
    visit: (main, sub, tombstone, bytes, start, end, checksum) => {
      checksum ??= recordChecksum(main, sub, tombstone, bytes.subarray(start, end));
      records.push({ main, sub, tombstone, checksum, valueBytes: end - start });
    },
  });
  return records;
}

export async function verifyOnReaderThread(
  reads: RecordReads,
  state: RecordSnapshot,
  position: ScanPosition,
  options: VerifyOptions,
): Promise<RecordSummary[]> {
  const records = await reads.verify(state, { ...position, ...options }).catch((error: unknown) => {
    throw corruptionError((error as Error).message);
  });
  const last = records.at(-1);
  if (last !== undefined) [position.main, position.sub] = [last.main, last.sub + 1];
  return records;
}
