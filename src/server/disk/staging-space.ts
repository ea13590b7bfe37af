/** Checks for disk space before a restore or conversion writes anything large. */
import { statSync } from "node:fs";
import { dirname } from "node:path";
import { bytesText } from "../../platform/base/index.js";
import type { BoltFile } from "../../storage/bolt/index.js";
import { freeBytesForRebuild, volumeSpaceSync, volumeShares } from "../../storage/backend/index.js";
import { environmentBytesOf } from "../../storage/snap/index.js";
import type { DataDirs } from "./member-paths.js";
import { RestoreError } from "./new-data-dir.js";

/** A new WAL starts with one segment in use and one preallocated. */
const walSegments = 2;
/**
 * Space for LMDB's reader table and first pages. The table is memory-mapped, so writing to it on a full disk raises
 * SIGBUS.
 */
const emptyDatabaseBytes = 1 << 20;

/** Estimates the size of the database that is built from a file in `staging`. */
export function estimatedBytes(file: BoltFile, staging: DataDirs): number {
  return environmentBytesOf(file, volumeSpaceSync(dirname(staging.dataDir)).freeBytes);
}

/** Throws RestoreError unless a converted member would still have the space that it needs to accept writes. */
export function requireSpaceToConvert(staging: DataDirs, databaseBytes: number): void {
  const { volumeBytes } = volumeSpaceSync(dirname(staging.dataDir));
  requireSpace(staging, freeBytesForRebuild(databaseBytes, volumeBytes) + volumeShares(volumeBytes).floorBytes);
}

/** Throws `RestoreError` unless there is space for a database of this size and a new WAL. */
export function requireSpace(staging: DataDirs, databaseBytes: number): void {
  const [snapDir, walDir] = [dirname(staging.dataDir), dirname(staging.walDir)];
  const walBytes = walSegments * volumeShares(volumeSpaceSync(walDir).volumeBytes).segmentBytes;
  const isOneVolume = statSync(snapDir).dev === statSync(walDir).dev;
  requireFreeBytes(snapDir, emptyDatabaseBytes + databaseBytes + (isOneVolume ? walBytes : 0));
  requireFreeBytes(walDir, walBytes);
}

/** Throws `RestoreError` unless `directory` has space for the database that is built from a file. */
export function requireSpaceToCopy(file: BoltFile, directory: string): void {
  requireFreeBytes(directory, emptyDatabaseBytes + environmentBytesOf(file, volumeSpaceSync(directory).freeBytes));
}

function requireFreeBytes(directory: string, needed: number): void {
  const { freeBytes } = volumeSpaceSync(directory);
  if (freeBytes >= needed) return;
  throw new RestoreError(
    `not enough disk space: at least ${bytesText(needed)} are needed in ${directory}, ${bytesText(freeBytes)} are free`,
  );
}
