/** The lock that etcd has on its database while it runs. */
import { existsSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { CommandError } from "../cli/index.js";
import { DirLock } from "../../platform/native/index.js";

const retryMs = 50;
/** etcd's tools end by a panic where the lock is not to be had. */
const panicCode = 2;

/** Waits up to `timeoutMs` (0: for ever) for the lock; null: there is no such file. The command ends without it. */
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
