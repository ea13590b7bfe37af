/**
 * Locks the pages of a memory-mapped file in RAM. See `native/core/src/sys/memory_lock.rs`.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

/** As declared in native/addon/src/memory_lock.rs. */
export interface MemoryLock {
  /**
   * Locks the pages added since the last call, or the whole file if it was replaced. Resolves to the number of locked
   * bytes, which is 0 while the file is not mapped. Rejects if the system denies the lock. Runs on libuv's thread pool.
   */
  extend(): Promise<number>;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { MemoryLock: { of(path: string): MemoryLock } };

/** Creates a MemoryLock for the file at `path`. Nothing is locked until `extend` is called. */
export const memoryLockOf = (path: string): MemoryLock => native.MemoryLock.of(path);
