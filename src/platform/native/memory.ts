/**
 * Configures V8's heaps, locks files in RAM, and returns unused memory to the operating system.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  collectGarbage(): void;
  MemoryLock: { of(path: string): MemoryLock };
  releaseMemory(includesProgram: boolean): Promise<void>;
  setV8Loading(isLoading: boolean): void;
};

/** While a thread is loading, V8 grows its heap instead of collecting it. Has no effect before Node.js 24. */
export const setV8Loading: (isLoading: boolean) => void = native.setV8Loading;

/**
 * Makes every thread that has loaded the addon run an incremental garbage collection, starting in its next event loop
 * iteration, and shrink its heap. On its own, V8 does this only after a heap has grown.
 */
export const collectGarbage: () => void = native.collectGarbage;

/**
 * Releases malloc's free memory, and the pages of the Node executable that have not been used recently. Pages that are
 * needed again return through minor page faults. Runs on libuv's thread pool.
 */
export const releaseMemory = (): Promise<void> => native.releaseMemory(true);

/** Like `releaseMemory`, but keeps the pages of the executable, which a busy member needs. */
export const releaseHeap = (): Promise<void> => native.releaseMemory(false);

/** Locks the pages of a memory-mapped file in RAM. As declared in native/addon/src/memory_lock.rs. */
export interface MemoryLock {
  /**
   * Locks the pages added since the last call, or the whole file if it was replaced. Resolves to the number of locked
   * bytes, which is 0 while the file is not mapped. Rejects if the system denies the lock. Runs on libuv's thread pool.
   */
  extend(): Promise<number>;
}

/** Creates a MemoryLock for the file at `path`. Nothing is locked until `extend` is called. */
export const memoryLockOf = (path: string): MemoryLock => native.MemoryLock.of(path);
