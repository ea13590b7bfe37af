/**
 * bbolt database files, as etcd keeps and sends them: written in one pass from sorted buckets, read with every byte
 * checked, and verified as `bbolt check` does.
 *
 * Thread: any; nothing here waits or knows of a clock. A writer's and a file's user give each other turns by steps.
 * Invariants: a file is `layout.fileBytes` long, to the byte; memory does not grow with the file; nothing that a file
 * says is trusted: damage is a BoltError.
 *
 *   const file = BoltFile.open(path);
 *   const header = file.bucket("members");
 *   if (header !== undefined) for (const { key, value } of file.entries(header)) …;
 *   const findings = checkBolt(file);                              // empty: the file is sound
 *   file.close();
 *
 * Writing: see `file-writer.ts`.
 */
export { BoltFile, type BoltEntry, type ByteSource } from "./bolt-file.js";
export { checkBolt } from "./check.js";
export { BoltError } from "./errors.js";
export {
  runToCompletion,
  sizeBuckets,
  writeBuckets,
  type BoltLayout,
  type BucketSource,
  type EntryCursor,
  type TreeSize,
  type TreeSource,
} from "./file-writer.js";
export { pageBytes } from "./format.js";
export { PageOutput } from "./page-output.js";
