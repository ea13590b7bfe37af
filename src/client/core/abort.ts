/** Waiting with an AbortSignal or a deadline. */

/** Maximum timeout. gRPC timeouts have at most eight digits, and Node's timers are limited to 24 days. */
const waitMsMax = 99_999_999;

/**
 * Each signal has one event listener however many calls share it, because Node warns about more than ten. The last call
 * removes it, because Node never frees a result of `AbortSignal.any` that has a listener.
 */
const registrations = new WeakMap<AbortSignal, { readonly callbacks: Set<() => void>; listener(): void }>();
const doNothing = (): void => {};

/**
 * Calls `callback` when `signal` is aborted, unless that has already happened. Returns a function that cancels this.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal === undefined) return doNothing;
  let registration = registrations.get(signal);
  if (registration === undefined) {
    const callbacks = new Set<() => void>();
    registration = { callbacks, listener: () => callbacks.forEach((each) => each()) };
    registrations.set(signal, registration);
    signal.addEventListener("abort", registration.listener);
  }
  const { callbacks, listener } = registration;
  callbacks.add(callback);
  return () => {
    if (!callbacks.delete(callback) || callbacks.size > 0) return;
    registrations.delete(signal);
    signal.removeEventListener("abort", listener);
  };
}

/** An AbortController that also follows other signals. Unlike `AbortSignal.any`, it can be detached from them. */
export class LinkedAbortController extends AbortController {
  readonly #detachers: (() => void)[] = [];

  constructor(...parents: readonly (AbortSignal | undefined)[]) {
    super();
    for (const parent of parents) {
      if (parent?.aborted === true) this.abort(parent.reason);
      else if (!this.signal.aborted) this.#detachers.push(onAbort(parent, () => this.abort(parent?.reason)));
    }
  }

  override abort(reason?: unknown): void {
    this.detach();
    super.abort(reason);
  }

  detach(): void {
    for (const detach of this.#detachers.splice(0)) detach();
  }
}

/** Resolves after `ms`, or as soon as `signal` is aborted. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = (): void => {
      clearTimeout(timer);
      detach();
      resolve();
    };
    const timer = setTimeout(finish, ms);
    const detach = onAbort(signal, finish);
  });
}

/** Returns the whole milliseconds until `deadline`, but at least 1, because 0 would mean no timeout. */
export function msUntil(deadline: number): number {
  return Math.min(Math.max(1, Math.ceil(deadline - performance.now())), waitMsMax);
}

export interface WaitOptions {
  /** Deadline, as a `performance.now()` timestamp. */
  readonly deadline?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Calls `interrupt` at the deadline or when the signal is aborted. Returns a function that cancels this. */
export function onInterrupt(
  { deadline = Infinity, signal }: WaitOptions,
  interrupt: (cause: "deadline" | "signal") => void,
): () => void {
  const timer = deadline === Infinity ? undefined : setTimeout(interrupt, msUntil(deadline), "deadline");
  const detach = signal === undefined ? doNothing : onAbort(signal, () => interrupt("signal"));
  return () => {
    clearTimeout(timer);
    detach();
  };
}

/** Pauses of random, growing length between the attempts of a loop. */
export class Backoff {
  #pauseMs = 0;

  /** Starts again with the shortest pause. */
  reset(): void {
    this.#pauseMs = 0;
  }

  wait(signal?: AbortSignal): Promise<void> {
    this.#pauseMs = Math.min(500, Math.max(20, this.#pauseMs * 2));
    return sleep(this.#pauseMs * (0.5 + Math.random() / 2), signal);
  }
}

/** Waits for `work`, which continues if the wait is interrupted. The result is then that of `otherwise`. */
export async function waitOr<T>(work: Promise<T>, wait: WaitOptions, otherwise: () => T): Promise<T> {
  let stopWaiting = doNothing;
  const interrupted = new Promise<unknown>((resolve) => {
    if (wait.signal?.aborted === true) resolve("signal");
    else stopWaiting = onInterrupt(wait, resolve);
  });
  try {
    return await Promise.race([work, interrupted.then(otherwise)]);
  } finally {
    stopWaiting();
  }
}
