/**
 * An exclusive file lock between processes. It is held until it is released or the process exits, even by a crash.
 *
 * Thread: any.
 */
import { addon } from "./addon.js";

/** As declared in native/addon/src/dir_lock.rs. */
export interface DirLock {
  /** False if the lock was not acquired because another process holds it. */
  readonly held: boolean;
  release(): void;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { DirLock: { acquire(path: string): DirLock } };

export const DirLock = {
  /** Tries to lock the file at `path`, creating it if necessary. Throws if the file cannot be opened. */
  acquire(path: string): DirLock {
    return native.DirLock.acquire(path);
  },
};
