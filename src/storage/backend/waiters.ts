/** Promises that wait for a condition of the backend. All of them reject if the backend fails. */
interface Waiter {
  readonly isReached: () => boolean;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export class Waiters {
  #waiters: Waiter[] = [];
  #failure: Error | undefined;

  get failure(): Error | undefined {
    return this.#failure;
  }

  /** Resolves once `isReached` returns true. It is checked immediately and on every `wake`. */
  wait(isReached: () => boolean): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (isReached()) return Promise.resolve();
    return new Promise((resolve, reject) => this.#waiters.push({ isReached, resolve, reject }));
  }

  /** Rechecks all conditions and resolves the waiters whose condition holds. */
  wake(): void {
    const reached = this.#waiters.filter((waiter) => waiter.isReached());
    this.#waiters = this.#waiters.filter((waiter) => !reached.includes(waiter));
    for (const waiter of reached) waiter.resolve();
  }

  /** Rejects all current and future waiters. */
  fail(error: Error): void {
    this.#failure = error;
    for (const waiter of this.#waiters) waiter.reject(error);
    this.#waiters = [];
  }
}
