/**
 * Keeps the pages of a mapped file in memory; `native/core/src/sys/memory_lock.rs` says how.
 * Thread: any.
 */
import { addon } from "./addon.js";

/** As declared in native/addon/src/memory_lock.rs. */
export interface MemoryLock {
  /**
   * Locks what the file has grown by since, or the file that has taken its place; resolves with the bytes that are locked,
   * 0 while it is not mapped. Rejects where the system refuses. Works on a thread of libuv's pool.
   */
  extend(): Promise<number>;
}

// The addon is built from this tree, or published with this version.
const native = addon as { MemoryLock: { of(path: string): MemoryLock } };

/** For the file at `path`; nothing is locked yet. */
export const memoryLockOf = (path: string): MemoryLock => native.MemoryLock.of(path);
