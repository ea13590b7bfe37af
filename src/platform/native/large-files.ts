/**
 * Large files go piece by piece, since at once they would hold up the log's flushes and every thread that wants memory;
 * `native/core/src/sys/large_files.rs` says how.
 * Thread: any.
 */
import { rm } from "node:fs/promises";
import { addon } from "./addon.js";

/** As declared in native/addon/src/large_files.rs. */
interface DeferredFreeFile {
  /** Another thread frees its blocks, once it has no name and nobody else has it open. */
  free(): void;
}

// The addon is built from this tree, or published with this version.
const native = addon as {
  DeferredFreeFile: { open(path: string): DeferredFreeFile };
  dropMappedPages(path: string, inode: bigint): void;
  writeThrough(fd: number, bytes: number): Promise<void>;
};

/** To be called before the file at `path`, if there is one, is removed or replaced; `free` follows. */
export const holdForRemoval = (path: string): DeferredFreeFile => native.DeferredFreeFile.open(path);

/** Removes a file, if it is there. */
export async function removeLargeFile(path: string): Promise<void> {
  const file = holdForRemoval(path);
  await rm(path, { force: true }).finally(() => file.free());
}

/**
 * Lets LMDB close a file quickly that was at `path` and has been replaced; nothing happens if it has not. The calling
 * thread must have it open, and is held for up to a second.
 */
export const dropMappedPages = (path: string, inode: bigint): void => native.dropMappedPages(path, inode);

/** Resolves when the first bytes of an open file have left the system's cache for the disk. That is no flush. */
export const writeThrough = (fd: number, bytes: number): Promise<void> => native.writeThrough(fd, bytes);
