/**
 * Reads, writes and checks bbolt database files, the format in which etcd stores and sends its data. Files are written
 * sequentially from sorted buckets, read with full bounds checking, and verified like `bbolt check` does.
 *
 * Thread: any. All code is synchronous and uses no timers. Long operations are generators, so that the caller can yield
 * between steps.
 *
 * Invariants: a written file is exactly `layout.fileBytes` long. The writer's memory use does not grow with the file.
 * File contents are never trusted, and corruption is reported as a `BoltError`.
 *
 *   const file = BoltFile.open(path);
 *   const header = file.bucket("members");
 *   if (header !== undefined) for (const { key, value } of file.entries(header)) …;
 *   const findings = checkBolt(file);                              // empty if the file is valid
 *   file.close();
 *
 * For writing, see `file-writer.ts`.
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
  type TreeSource,
} from "./file-writer.js";
export { pageBytes } from "./format.js";
export { PageOutput } from "./page-output.js";
