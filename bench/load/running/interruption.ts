/** Ctrl-C, and what else ends a program: the load ends at once, the program when it has cleaned up. */
import { rmSync } from "node:fs";

const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export class Interruption {
  /** The load lasts no longer than this file is there. */
  readonly whileFile: string;
  /** The first one that came. */
  signal: NodeJS.Signals | null = null;
  readonly #onSignal = (signal: NodeJS.Signals): void => {
    // npm passes on what the terminal has sent already: the second one is no second wish.
    if (this.signal === null) process.stderr.write(`\nbench: ${signal}: stopping the load and deleting its keys\n`);
    this.signal ??= signal;
    rmSync(this.whileFile, { force: true });
  };

  constructor(whileFile: string) {
    this.whileFile = whileFile;
    for (const signal of signals) process.removeAllListeners(signal).on(signal, this.#onSignal);
  }

  /** From now on signals end the program; one that came does so now. */
  end(): void {
    for (const signal of signals) process.off(signal, this.#onSignal);
    if (this.signal !== null) process.kill(process.pid, this.signal);
  }
}
