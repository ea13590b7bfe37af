/**
 * Keeps the database file locked in memory (--memory-mlock), including when it grows or is replaced.
 *
 * Thread: main. Pages are read from disk on a thread of libuv's pool.
 */
import type { Logger } from "../../platform/base/index.js";
import { memoryLockOf, type MemoryLock } from "../../platform/native/index.js";

const pollIntervalMs = 1000;

export class DatabaseLock {
  readonly #lock: MemoryLock;
  readonly #logger: Logger;
  readonly #timer: NodeJS.Timeout;
  #isExtending = false;
  #hasFailed = false;

  /** Resolves once the whole file is locked in memory. Rejects if the operating system does not allow that. */
  static async hold(dbPath: string, logger: Logger): Promise<DatabaseLock> {
    const lock = memoryLockOf(dbPath);
    try {
      const bytes = await lock.extend();
      logger.info("locked the database in memory", { "locked-bytes": bytes });
    } catch (error) {
      throw new Error(`--memory-mlock: cannot lock the database in memory: ${(error as Error).message}. ${advice}`, {
        cause: error,
      });
    }
    return new DatabaseLock(lock, logger);
  }

  private constructor(lock: MemoryLock, logger: Logger) {
    this.#lock = lock;
    this.#logger = logger;
    this.#timer = setInterval(() => void this.#extendLock(), pollIntervalMs).unref();
  }

  release(): void {
    clearInterval(this.#timer);
  }

  async #extendLock(): Promise<void> {
    if (this.#isExtending) return;
    this.#isExtending = true;
    try {
      await this.#lock.extend();
      this.#hasFailed = false;
    } catch (error) {
      // Only warn, because writes do not depend on the lock.
      if (!this.#hasFailed) this.#logger.warn(`failed to lock part of the database in memory. ${advice}`, { error });
      this.#hasFailed = true;
    }
    this.#isExtending = false;
  }
}

const advice = "Raise the locked memory limit (ulimit -l unlimited, or LimitMEMLOCK=infinity in a systemd unit)";
