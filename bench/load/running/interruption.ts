/**
 * Handles Ctrl-C and other termination signals: the load stops immediately, and the program exits after cleaning up.
 */

const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export class Interruption {
  readonly #stopLoad: (() => void) | undefined;
  /** The first signal received, or null. */
  signal: NodeJS.Signals | null = null;
  readonly #onSignal = (signal: NodeJS.Signals): void => {
    // npm forwards the signal that the terminal has already sent, so a second signal does not mean a second interrupt.
    if (this.signal === null) process.stderr.write(`\nbench: ${signal}: stopping the load and deleting its keys\n`);
    this.signal ??= signal;
    this.#stopLoad?.();
  };

  constructor(stopLoad?: () => void) {
    this.#stopLoad = stopLoad;
    for (const signal of signals) process.removeAllListeners(signal).on(signal, this.#onSignal);
  }

  /** Restores the default signal handling, and re-raises the signal if one was received. */
  end(): void {
    for (const signal of signals) process.off(signal, this.#onSignal);
    if (this.signal !== null) process.kill(process.pid, this.signal);
  }
}
