/**
 * Writes, reads and verifies snapshots of the store in etcd's format, a bbolt file. They are written for clients and
 * for peers that run etcd.
 *
 * Thread: any except the main and apply threads, which must not block for this long.
 *
 * Invariant: a written snapshot is the store as of one commit, which the caller has pinned. It is produced in chunks,
 * each only when the caller requests it.
 *
 *   const read = reader.pin();                                     // a PinnedReader
 *   const writer = new SnapshotFileWriter(read);
 *   const layout = runToCompletion(writer.size());
 *   for (const chunk of writer.write(layout)) if (chunk !== null) send(chunk);
 *   read.release();
 */
export { copyFile, type CopiedFile } from "./environment-from-file.js";
export {
  announcedBytesOf,
  checkDigest,
  databaseBytes,
  fileFormatOf,
  formatHeadBytes,
  formatOfHead,
  hasDigest,
  placeholderContent,
  type FileFormat,
} from "./file-format.js";
export {
  bumpedRevisionMax,
  checkSnapshotFile,
  entriesOf,
  environmentBytesOf,
  readSnapshotPosition,
  SnapshotFileError,
  snapshotIndexOf,
  snapshotPath,
  validatedEntriesOf,
  valueOf,
  type SnapshotPosition,
} from "./snapshot-file.js";
export { appliedIndexOf, snapshotChunkBytes, SnapshotFileWriter, type SnapshotState } from "./snapshot-file-writer.js";
export { digestBytes, SnapshotWriter, windowBytes } from "./snapshot-writer.js";
export { etcdQuotaFor } from "./etcd-quota.js";
