/**
 * Keeps the database's file in memory (--memory-mlock), as it grows and when another takes its place.
 * Thread: main; what is to be read from the disk for it is read on a thread of libuv's pool.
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

  /** Resolves once all that is there is in memory. Rejects where the system does not allow it. */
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
      // Writes go on: they do not depend on it.
      if (!this.#hasFailed) this.#logger.warn(`failed to lock part of the database in memory. ${advice}`, { error });
      this.#hasFailed = true;
    }
    this.#isExtending = false;
  }
}

const advice = "Raise the locked memory limit (ulimit -l unlimited, or LimitMEMLOCK=infinity in a systemd unit)";
