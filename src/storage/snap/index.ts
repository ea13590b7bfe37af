/**
 * Snapshots of the store in etcd's own form, a bbolt file: written for clients and members of etcd, read and checked.
 *
 * Thread: any but main and apply, which have no time for it. Invariant: what is written is the store at one commit, which
 * the caller has pinned; it comes in pieces, and the next is made when the caller wants it.
 */
export { copyFile, type CopiedFile } from "./environment-from-file.js";
export {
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
  checkSnapshotFile,
  entriesOf,
  readSnapshotPosition,
  SnapshotFileError,
  snapshotIndexOf,
  snapshotPath,
  validatedEntriesOf,
  valueOf,
  type SnapshotPosition,
} from "./snapshot-file.js";
export { snapshotChunkBytes, SnapshotFileWriter, type SnapshotState } from "./snapshot-file-writer.js";
export { digestBytes, SnapshotWriter, windowBytes } from "./snapshot-writer.js";
