/**
 * Frees large files incrementally. Freeing one all at once would stall WAL fsyncs and every thread that allocates
 * memory. See `native/core/src/sys/large_files.rs`.
 *
 * Thread: any.
 */
import { rm } from "node:fs/promises";
import { addon } from "./addon.js";

/** As declared in native/addon/src/large_files.rs. */
interface DeferredFreeFile {
  /** Frees the file's blocks on a background thread, once it is unlinked and no longer open elsewhere. */
  free(): void;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  DeferredFreeFile: { open(path: string): DeferredFreeFile };
  dropMappedPages(path: string, inode: bigint, fileBytes: number): void;
  writeThrough(fd: number, bytes: number, evicts: boolean): Promise<void>;
  allocateAfterEnd(path: string, bytes: number): Promise<boolean>;
};

/**
 * Opens the file at `path`, if it exists, so that it can be freed incrementally. Call this before removing or replacing
 * the file, and `free` afterward.
 */
export const holdForRemoval = (path: string): DeferredFreeFile => native.DeferredFreeFile.open(path);

/** Removes a file if it exists, and frees its blocks in the background. */
export async function removeLargeFile(path: string): Promise<void> {
  const file = holdForRemoval(path);
  await rm(path, { force: true }).finally(() => file.free());
}

/**
 * Releases the mapped pages of a file that was at `path` and has been replaced, so that LMDB can close it quickly. Does
 * nothing if it has not been replaced. The calling thread must have the file open, and blocks for up to a second.
 */
export const dropMappedPages: (path: string, inode: bigint, fileBytes: number) => void = native.dropMappedPages;

/**
 * Resolves when the first `bytes` bytes of an open file have been written back from the page cache. This is not an
 * fsync.
 */
export const writeThrough = (fd: number, bytes: number): Promise<void> => native.writeThrough(fd, bytes, true);

/** Like `writeThrough`, but for a whole file, which stays in the page cache. */
export const writeBack = (fd: number): Promise<void> => native.writeThrough(fd, 0, false);

/**
 * Allocates `bytes` after the end of a file without changing its size. Resolves to false if the disk is full. Does
 * nothing on a file system that cannot do this.
 */
export const allocateAfterEnd = (path: string, bytes: number): Promise<boolean> => native.allocateAfterEnd(path, bytes);
