/**
 * The storage backend: etcd's buckets, with etcd's keys and values, stored in LMDB with a single writer and batched
 * commits.
 *
 * Thread: the apply thread is the only writer. Other threads that read open the LMDB environment themselves.
 *
 * Invariants:
 * - A transaction contains only whole Raft entries, together with the consistent index of the last one.
 * - Changes that have not reached LMDB yet are read from memory.
 * - `flushedIndex` advances only after the disk has confirmed the flush.
 * - A failed commit or flush is reported once through `onFatal`, and the member must then exit.
 *
 * Usage on the apply thread:
 *
 *   const backend = LmdbBackend.open({ dbPath, ...lmdbBackendDefaults, onFatal, onCommit });
 *   // For each committed entry, in order:
 *   backend.put(Bucket.Lease, key, value);               // or write records through an MvccStore
 *   backend.endEntry(index, term);                       // exactly once per entry
 *   // After a batch of entries:
 *   if (backend.isFull) await backend.waitForCapacity();
 *
 * `onCommit` is called when `backend.flushedIndex` advances, so that it can be reported to the main thread.
 */
export { checkAddressSpace, mapBytesFor } from "./address-space.js";
export { Bucket, buckets, clusterVersionKey, metaKey, smallBuckets, tenantsKey, type SmallBucket } from "./bucket.js";
export {
  emptyRecordView,
  type Backend,
  type BackendEntry,
  type BackendSizes,
  type ReusableSpace,
  type RecordsDigest,
  type RecordView,
  type RecordVisitor,
  type ScanLimits,
  type ScanPosition,
} from "./backend.js";
export { checkDigest, checksumsModulus, StoreCorruptError } from "./checks.js";
export { CommitTimer } from "./commit-timer.js";
export { CorruptFile, type BucketCensus } from "./corrupt-file.js";
export { EnvironmentCopy } from "./environment-copy.js";
export {
  emptyEnvironment,
  EnvironmentWriter,
  makeEnvironment,
  summarizeEnvironment,
  type NewEnvironment,
} from "./environment-writer.js";
export { readIndexed } from "./indexed-record.js";
export { LmdbBackend } from "./lmdb-backend.js";
export {
  beginCheck,
  checkEnvironment,
  environmentFileProblem,
  environmentLockPath,
  isEnvironmentFile,
  rebuildPath,
  removeRebuild,
  replaceEnvironment,
  linkEnvironmentFile,
} from "./lmdb-file.js";
export { lmdbBackendDefaults, type CommitReport, type LmdbBackendOptions } from "./lmdb-options.js";
export { keyBytesMaxOf, nameBytesMax } from "./long-keys.js";
export { MemoryBackend } from "./memory-backend.js";
export type { PinnedFile } from "./pinned-file.js";
export { PinnedReader, type PinnedRead } from "./pinned-reader.js";
export type { ChecksumRequest } from "./backend.js";
export type { RecordSummary, RevisionRange } from "../../platform/native/index.js";
export { RebuildError, type CopyPace, type Rebuild, type StartRebuild } from "./rebuild.js";
export { checksumByScan, isInRanges } from "./record-selection.js";
export type { FetchedRecords, RecordFetcher } from "./record-fetcher.js";
export { recordChecksum, summarizeRecords } from "./record-summaries.js";
export {
  revisionKey,
  revisionKeyBytes,
  RevisionKeyError,
  RevisionKeyReader,
  tombstoneKeyBytes,
} from "./revision-key.js";
export { decodeUint64, encodeUint64 } from "./uint64.js";
export { largeDatabaseBytes } from "./unverified-mark.js";
export {
  volumeSpaceAsync,
  freeBytesForRebuild,
  volumeSpaceSync,
  volumeShares,
  type VolumeShares,
  type VolumeSpace,
} from "./volume.js";
export { recordOverheadBytes, reusableBytesFor, storedBytesOf, TreeSizeEstimate } from "./sizes.js";
