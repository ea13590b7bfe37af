/** Counts operations in progress, so that a shutdown can wait for them. */
export class WaitGroup {
  #count = 0;
  readonly #waiters: (() => void)[] = [];

  add(): void {
    this.#count++;
  }

  done(): void {
    if (--this.#count === 0) while (this.#waiters.length > 0) this.#waiters.pop()!();
  }

  /** Resolves when no operation is in progress. */
  async idle(): Promise<void> {
    if (this.#count > 0) await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }
}
