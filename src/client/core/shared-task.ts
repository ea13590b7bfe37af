/** A task that concurrent callers share, such as connecting or authenticating. */
import type { EtcdError } from "../../proto/errors/index.js";
import { onInterrupt, type WaitOptions } from "./abort.js";
import { canceled, markUnsent } from "./failures.js";

interface Run<T> {
  readonly result: Promise<T>;
  readonly aborter: AbortController;
  waiters: number;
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
    let stopWaiting: (() => void) | undefined;
    run.waiters++;
    clearTimeout(run.linger);
    try {
      return await new Promise<T>((resolve, reject) => {
        run.result.then(resolve, reject);
        stopWaiting = onInterrupt(wait, (cause) =>
          reject(markUnsent(cause === "deadline" ? this.#deadlineError() : canceled())),
        );
      });
    } finally {
      stopWaiting?.();
      if (--run.waiters === 0 && this.#run === run) run.linger = setTimeout(() => this.#end(run), lingerMs).unref();
    }
  }

  #start(): Run<T> {
    const aborter = new AbortController();
    const run: Run<T> = { result: this.#task(aborter.signal).finally(() => this.#end(run)), aborter, waiters: 0 };
    return run;
  }

  #end(run: Run<T>): void {
    clearTimeout(run.linger);
    run.aborter.abort();
    if (this.#run === run) this.#run = null;
  }
}
