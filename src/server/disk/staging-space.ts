/** Checks for disk space before a restore or conversion writes anything large. */
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { bytesText } from "../../platform/base/index.js";
import type { BoltFile } from "../../storage/bolt/index.js";
import { buckets, freeBytesForRebuild, volumeSpaceSync, volumeShares } from "../../storage/backend/index.js";
import { entriesOf } from "../../storage/snap/index.js";
import type { DataDirs } from "./member-paths.js";
import { RestoreError } from "./new-data-dir.js";

/** A new WAL starts with one segment in use and one preallocated. */
const walSegments = 2;
/**
 * Space for LMDB's reader table and first pages. The table is memory-mapped, so writing to it on a full disk raises
 * SIGBUS.
 */
const emptyDatabaseBytes = 1 << 20;
/** Upper estimate of the bytes of LMDB pages needed per byte of keys and values. */
const pageOverhead = 2;
/** If this much space is free beyond the file's size, that size is a good enough estimate. */
const ampleBytes = 2 ** 30;

/** Estimates the size of the database built from a file. The file may be mostly free pages, which are not copied. */
export function estimatedBytes(file: BoltFile, fileBytes: number, staging: DataDirs): number {
  if (volumeSpaceSync(dirname(staging.dataDir)).freeBytes > fileBytes + ampleBytes) return fileBytes;
  let bytes = 0;
  for (const bucket of buckets)
    for (const { key, value } of entriesOf(file, bucket)) bytes += key.length + value.length;
  return Math.min(fileBytes, pageOverhead * bytes);
}

/** Throws RestoreError unless a converted member would still have the space that it needs to accept writes. */
export function requireSpaceToConvert(staging: DataDirs, databaseBytes: number): void {
  requireSpace(staging, freeBytesForRebuild(databaseBytes, volumeSpaceSync(dirname(staging.dataDir)).volumeBytes));
}

/** Throws `RestoreError` unless there is space for a database of this size and a new WAL. */
export function requireSpace(staging: DataDirs, databaseBytes: number): void {
  const [snapDir, walDir] = [dirname(staging.dataDir), dirname(staging.walDir)];
  const walBytes = walSegments * volumeShares(volumeSpaceSync(walDir).volumeBytes).segmentBytes;
  const isOneVolume = statSync(snapDir).dev === statSync(walDir).dev;
  const needs = [
    [snapDir, emptyDatabaseBytes + databaseBytes + (isOneVolume ? walBytes : 0)],
    [walDir, walBytes],
  ] as const;
  for (const [directory, needed] of needs) {
    const { freeBytes } = volumeSpaceSync(directory);
    if (freeBytes >= needed) continue;
    throw new RestoreError(
      `not enough disk space: at least ${bytesText(needed)} are needed in ${directory}, ${bytesText(freeBytes)} are free`,
    );
  }
}
