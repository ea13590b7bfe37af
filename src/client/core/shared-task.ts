/** A task that concurrent callers share, such as connecting or authenticating. */
import type { EtcdError } from "../../proto/errors/index.js";
import { onInterrupt, type WaitOptions } from "./abort.js";
import { canceled, markUnsent } from "./failures.js";

interface Waiter<T> {
  resolve(result: T): void;
  reject(error: unknown): void;
}

interface Run<T> {
  readonly aborter: AbortController;
  /** Not reactions of one promise, which could not be removed and would pile up during an outage. */
  readonly waiters: Set<Waiter<T>>;
  linger?: NodeJS.Timeout;
}

/** How long a task continues without callers. Callers with short deadlines would otherwise never see it finish. */
const lingerMs = 3000;

/** Each caller waits with its own deadline and signal. */
export class SharedTask<T> {
  readonly #task: (signal: AbortSignal) => Promise<T>;
  readonly #deadlineError: () => EtcdError;
  #run: Run<T> | null = null;

  constructor(task: (signal: AbortSignal) => Promise<T>, deadlineError: () => EtcdError) {
    this.#task = task;
    this.#deadlineError = deadlineError;
  }

  /** Returns the result of the run that is in progress, or else of a new one. */
  async join(wait: WaitOptions): Promise<T> {
    if (wait.signal?.aborted === true) throw markUnsent(canceled());
    const run = (this.#run ??= this.#start());
    let waiter!: Waiter<T>;
    const result = new Promise<T>((resolve, reject) => (waiter = { resolve, reject }));
    const stopWaiting = onInterrupt(wait, (cause) =>
      waiter.reject(markUnsent(cause === "deadline" ? this.#deadlineError() : canceled())),
    );
    run.waiters.add(waiter);
    clearTimeout(run.linger);
    try {
      return await result;
    } finally {
      stopWaiting();
      run.waiters.delete(waiter);
      if (run.waiters.size === 0 && this.#run === run) run.linger = setTimeout(() => this.#end(run), lingerMs).unref();
    }
  }

  #start(): Run<T> {
    const run: Run<T> = { aborter: new AbortController(), waiters: new Set() };
    this.#task(run.aborter.signal)
      .finally(() => this.#end(run))
      .then(
        (result) => run.waiters.forEach((waiter) => waiter.resolve(result)),
        (error: unknown) => run.waiters.forEach((waiter) => waiter.reject(error)),
      );
    return run;
  }

  #end(run: Run<T>): void {
    clearTimeout(run.linger);
    run.aborter.abort();
    if (this.#run === run) this.#run = null;
  }
}
