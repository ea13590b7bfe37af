/**
 * Passwords, hashed and checked one after another in a job, since each takes a processor for 50 to 100 ms. What waits
 * has a bound. Thread: main.
 */
import { ErrTooManyRequests } from "../proto/errors/index.js";
import type { JobPool } from "./job-pool.js";

/** More would wait for a minute. */
const waitingMax = 1000;

export class Passwords {
  readonly #jobs: Pick<JobPool, "hashPassword" | "verifyPassword">;
  readonly #cost: number;
  #waiting = 0;
  #last: Promise<unknown> = Promise.resolve();

  /** `cost`: --bcrypt-cost. */
  constructor(jobs: Pick<JobPool, "hashPassword" | "verifyPassword">, cost: number) {
    this.#jobs = jobs;
    this.#cost = cost;
  }

  /** Rejects with ErrTooManyRequests when too many wait, as `fits` does. */
  hash(password: string): Promise<string> {
    return this.#queue(() => this.#jobs.hashPassword(password, this.#cost));
  }

  /** Whether the password has that hash. */
  verify(password: string, hash: Uint8Array): Promise<boolean> {
    return this.#queue(() => this.#jobs.verifyPassword(password, hash));
  }

  #queue<T>(run: () => Promise<T>): Promise<T> {
    if (this.#waiting >= waitingMax) return Promise.reject(new ErrTooManyRequests());
    this.#waiting++;
    const done = this.#last.then(run).finally(() => this.#waiting--);
    this.#last = done.catch(() => {});
    return done;
  }
}
