/** The WAL's counters for the etcd_disk_wal_* metrics. They are kept in Rust, and read when metrics are collected. */
import { walBuckets, walStatsNumbers, type WalHandle } from "../../platform/native/index.js";

/** Histogram counts per bucket of `walBuckets`, plus one overflow bucket, and sums in seconds. */
export interface WalStats {
  /** These times include the write that precedes each sync. */
  readonly fsyncCounts: Float64Array;
  readonly fsyncSeconds: number;
  readonly writeCounts: Float64Array;
  readonly writeSeconds: number;
  readonly writtenBytes: number;
}

export function readStats(handle: Pick<WalHandle, "stats">): WalStats {
  const numbers = new Float64Array(walStatsNumbers);
  handle.stats(numbers);
  const counts = walBuckets.length + 1;
  return {
    fsyncCounts: numbers.subarray(0, counts),
    fsyncSeconds: numbers[counts]!,
    writeCounts: numbers.subarray(counts + 1, counts * 2 + 1),
    writeSeconds: numbers[counts * 2 + 1]!,
    writtenBytes: numbers[counts * 2 + 2]!,
  };
}
