/**
 * Hashes and verifies passwords off the main thread, one at a time, because each takes 50 to 100 ms of CPU time. The queue
 * is bounded. Thread: main.
 */
import { SerialQueue } from "../platform/base/index.js";
import { ErrTooManyRequests } from "../proto/errors/index.js";
import type { JobPool } from "./job-pool.js";

/** Maximum number of queued operations. A full queue already takes about a minute to drain. */
const waitingMax = 1000;

export class Passwords {
  readonly #jobs: Pick<JobPool, "hashPassword" | "verifyPassword">;
  readonly #cost: number;
  readonly #operations = new SerialQueue();
  #waiting = 0;

  /** `cost` is the value of --bcrypt-cost. */
  constructor(jobs: Pick<JobPool, "hashPassword" | "verifyPassword">, cost: number) {
    this.#jobs = jobs;
    this.#cost = cost;
  }

  /** Returns the password's hash. Like `verify`, it rejects with ErrTooManyRequests if the queue is full. */
  hash(password: string): Promise<string> {
    return this.#queue(() => this.#jobs.hashPassword(password, this.#cost));
  }

  /** Returns whether the password matches the hash. */
  verify(password: string, hash: Uint8Array): Promise<boolean> {
    return this.#queue(() => this.#jobs.verifyPassword(password, hash));
  }

  #queue<T>(run: () => Promise<T>): Promise<T> {
    if (this.#waiting >= waitingMax) return Promise.reject(new ErrTooManyRequests());
    this.#waiting++;
    return this.#operations.run(run).finally(() => this.#waiting--);
  }
}
