/**
 * Schedules password hashes, each of which takes 50 to 100 ms of CPU time. One runs at normal priority, so that logins
 * progress on a saturated machine. The others run at low priority, on the cores that requests leave idle.
 *
 * Invariants: the queue is bounded. A hash that has started runs to its end and keeps its thread, even if its caller has
 * gone, so canceling a login never makes a password cheaper to try.
 * Thread: main.
 */
import { ErrContextCanceled, ErrTooManyRequests } from "../proto/errors/index.js";
import type { JobPool } from "./job-pool.js";

/** Maximum number of waiting operations. A full queue takes one thread about a minute to drain. */
const waitingMax = 1000;

type Hasher = Pick<JobPool, "hashPassword" | "verifyPassword">;

interface PasswordsOptions {
  /** The value of --bcrypt-cost. */
  readonly cost: number;
  readonly threadsMax: number;
  readonly nowMs: () => number;
}

interface Operation {
  readonly sinceMs: number;
  /** Starts the hash, and returns a promise for its end. Throws if its thread cannot be created. */
  readonly start: (isBackground: boolean) => Promise<void>;
}

export class Passwords {
  readonly #jobs: Hasher;
  readonly #options: PasswordsOptions;
  /** In arrival order. */
  readonly #waiting = new Set<Operation>();
  #isForegroundBusy = false;
  #backgroundCount = 0;
  /** Time after which the last caller gave up during its hash. Infinity if none has since the queue was empty. */
  #timeoutMs = Infinity;

  constructor(jobs: Hasher, options: PasswordsOptions) {
    this.#jobs = jobs;
    this.#options = options;
  }

  /** Returns the password's hash. Like `verify`, it rejects with ErrTooManyRequests if the queue is full. */
  hash(password: string): Promise<string> {
    return this.#queue((isBackground) => this.#jobs.hashPassword(password, this.#options.cost, isBackground));
  }

  /** Returns whether the password matches the hash. Rejects with ErrContextCanceled if `signal` aborts before its turn. */
  verify(password: string, hash: Uint8Array, signal?: AbortSignal): Promise<boolean> {
    return this.#queue((isBackground) => this.#jobs.verifyPassword(password, hash, isBackground), signal);
  }

  #queue<T>(run: (isBackground: boolean) => Promise<T>, signal?: AbortSignal): Promise<T> {
    const { nowMs } = this.#options;
    if (this.#waiting.size >= waitingMax) return Promise.reject(new ErrTooManyRequests());
    return new Promise((resolve, reject) => {
      const operation: Operation = {
        sinceMs: nowMs(),
        start: (isBackground) => run(isBackground).then(resolve, reject),
      };
      signal?.addEventListener("abort", () => {
        if (this.#waiting.delete(operation)) reject(new ErrContextCanceled());
        else this.#timeoutMs = nowMs() - operation.sinceMs;
      });
      this.#waiting.add(operation);
      this.#startWaiting();
    });
  }

  #startWaiting(): void {
    while (this.#waiting.size > 0) {
      if (!this.#isForegroundBusy) this.#startInForeground();
      else if (!this.#tryStartInBackground()) return;
    }
    this.#timeoutMs = Infinity;
  }

  #startInForeground(): void {
    this.#startNext(false, () => (this.#isForegroundBusy = false));
    this.#isForegroundBusy = true;
  }

  #tryStartInBackground(): boolean {
    if (1 + this.#backgroundCount >= this.#options.threadsMax) return false;
    try {
      this.#startNext(true, () => this.#backgroundCount--);
    } catch {
      // The system has no thread to spare. The operation keeps its place until a running one ends.
      return false;
    }
    this.#backgroundCount++;
    return true;
  }

  #startNext(isBackground: boolean, release: () => void): void {
    const operation = this.#next();
    void operation.start(isBackground).then(() => {
      release();
      this.#startWaiting();
    });
    this.#waiting.delete(operation);
  }

  /**
   * Returns the oldest operation whose caller is not about to time out. In strict arrival order, an overloaded member
   * would start each hash just before its caller gives up and retries, and no login would ever succeed. A caller that
   * has outlasted the timeout evidently has a longer one, so it is not passed over permanently.
   */
  #next(): Operation {
    const nowMs = this.#options.nowMs();
    let operation: Operation | undefined;
    for (operation of this.#waiting) {
      const timeouts = (nowMs - operation.sinceMs) / this.#timeoutMs;
      if (timeouts < 0.5 || timeouts > 1.5) break;
    }
    return operation!;
  }
}
