/** Options and defaults of the LMDB backend. */
import { bufferBytes } from "../../platform/base/index.js";
import type { StartRebuild } from "./rebuild.js";

/** Statistics of one commit, passed to `onCommit` once it is flushed. */
export interface CommitReport {
  readonly changes: number;
  readonly bytes: number;
  /** Time from the start of the write transaction until its flush was confirmed: etcd's backend commit duration. */
  readonly seconds: number;
  /** The part of `seconds` spent until the pages were handed to the kernel. The remainder is the flush. */
  readonly writeSeconds: number;
  readonly flushedIndex: number;
}

export interface LmdbBackendOptions {
  /** The LMDB file (`<data-dir>/member/snap/db`). Created, with its parent directories, if absent. */
  readonly dbPath: string;
  /** --backend-batch-interval: time that a change waits for its write transaction to start. */
  readonly batchIntervalMs: number;
  /** Number of such intervals that a small transaction may wait while entries keep arriving. See `CommitTimer`. */
  readonly batchIntervalsMax: number;
  /** --backend-batch-limit: number of pending changes that starts a write transaction immediately. */
  readonly batchChangesMax: number;
  /** A write transaction is started at the end of the entry that brings it to this many changes. */
  readonly transactionChangesMax: number;
  /** Like `transactionChangesMax`, but in bytes held in memory. */
  readonly transactionBytesMax: number;
  /** Limit on the bytes of unflushed changes in memory. `isFull` is true once it is reached. */
  readonly overlayBytesMax: number;
  /** Whether to compress new records. Existing records are not rewritten, and both forms can always be read. */
  readonly compresses: boolean;
  /** Whether a large file is opened without verifying its records. The caller must then do that; see `isUnverified`. */
  readonly defersVerification?: boolean;
  /** --quota-backend-bytes. The map is much larger than this, so that LMDB itself never runs out of space. */
  readonly quotaBytes: number;
  /** Minimum interval between size computations, which read every database's header and are too costly per commit. */
  readonly sizesAgeMsMax: number;
  /**
   * Called once if a commit or flush fails. The member must exit without running exit handlers (SIGKILL), because
   * lmdb's handler would flush again and mark lost data as durable.
   */
  readonly onFatal: (error: Error) => void;
  /** Called when a commit is flushed. Feeds etcd_disk_backend_commit_duration_seconds and progress reports. */
  readonly onCommit?: (report: CommitReport) => void;
  /** Called instead of starting a commit that is postponed by one more interval. */
  readonly onPostponed?: () => void;
  /** Starts building a replacement environment on another thread. Required for `defragment` and `beginInstall`. */
  readonly startRebuild?: StartRebuild | undefined;
}

/** Default options. The batch interval and limit are etcd's defaults. */
export const lmdbBackendDefaults = {
  batchIntervalMs: 100,
  batchIntervalsMax: 5,
  batchChangesMax: 10_000,
  transactionChangesMax: 1_000,
  transactionBytesMax: Math.min(8 << 20, bufferBytes("transaction")),
  overlayBytesMax: bufferBytes("overlay"),
  compresses: false,
  quotaBytes: 2 * 1024 ** 3,
  sizesAgeMsMax: 100,
} as const;
