/** Acquires the file lock that a running etcd holds on its database. */
import { existsSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { CommandError } from "../cli/index.js";
import { DirLock } from "../../platform/native/index.js";

const retryMs = 50;
/** Exit code of a Go panic. etcd's tools panic when they cannot acquire the lock. */
const panicCode = 2;

/**
 * Waits up to `timeoutMs` (0 means indefinitely) for the lock. Returns null if the file does not exist. Throws
 * CommandError on timeout.
 */
export async function lockDatabase(path: string, timeoutMs: number): Promise<DirLock | null> {
  const startMs = performance.now();
  while (existsSync(path)) {
    const lock = DirLock.acquire(path);
    if (lock.held) return lock;
    if (timeoutMs > 0 && performance.now() - startMs >= timeoutMs)
      throw new CommandError(panicCode, `${path} is in use by another process: stop that server first`);
    await delay(retryMs);
  }
  return null;
}
