/**
 * Reports the progress of a long operation on stderr: as a line that updates in place on a terminal, otherwise as
 * periodic log lines.
 */
import { bytesText } from "../../platform/base/index.js";
import { isTerminal, log, printError, standardFiles } from "../cli/index.js";

const terminalIntervalMs = 200;
const logIntervalMs = 5000;

export class Progress {
  readonly #label: string;
  readonly #formatAmount: (done: number) => string;
  readonly #isTerminal = isTerminal(standardFiles.error);
  readonly #startMs = performance.now();
  #lastShownMs = performance.now();
  #hasLine = false;

  /**
   * `label` names the operation, such as "converting the database". `formatAmount` formats a quantity; the default
   * treats it as bytes.
   */
  constructor(label: string, formatAmount: (done: number) => string = bytesText) {
    this.#label = label;
    this.#formatAmount = formatAmount;
  }

  readonly update = (done: number, total: number): void => {
    const now = performance.now();
    if (now - this.#lastShownMs < (this.#isTerminal ? terminalIntervalMs : logIntervalMs)) return;
    this.#lastShownMs = now;
    const rate = `${this.#formatAmount(Math.round((done * 1000) / (now - this.#startMs)))}/s`;
    const percent = Math.min(100, Math.floor((done * 100) / Math.max(total, 1)));
    if (!this.#isTerminal) return log("info", this.#label, { done: this.#formatAmount(done), percent, rate });
    this.#hasLine = true;
    printError(`\r${this.#label}: ${percent} % of ${this.#formatAmount(total)}, ${rate}\x1b[K`);
  };

  /** Erases the progress line from the terminal. */
  end(): void {
    if (this.#hasLine) printError("\r\x1b[K");
    this.#hasLine = false;
  }
}
