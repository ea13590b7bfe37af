/** How far a long step is, on stderr: a line that changes on a terminal, else a log line now and then. */
import { bytesText } from "../../platform/base/index.js";
import { isTerminal, log, printError, standard } from "../cli/index.js";

const lineMs = 200;
const logMs = 5000;

export class Progress {
  readonly #what: string;
  readonly #amount: (done: number) => string;
  readonly #isTerminal = isTerminal(standard.error);
  readonly #began = performance.now();
  #shown = performance.now();
  #hasLine = false;

  /** `what` is done, as in "converting the database"; `amount` says how much, bytes when not given. */
  constructor(what: string, amount: (done: number) => string = bytesText) {
    this.#what = what;
    this.#amount = amount;
  }

  readonly update = (done: number, total: number): void => {
    const now = performance.now();
    if (now - this.#shown < (this.#isTerminal ? lineMs : logMs)) return;
    this.#shown = now;
    const rate = `${this.#amount(Math.round((done * 1000) / (now - this.#began)))}/s`;
    const percent = Math.min(100, Math.floor((done * 100) / Math.max(total, 1)));
    if (!this.#isTerminal) return log("info", this.#what, { done: this.#amount(done), percent, rate });
    this.#hasLine = true;
    printError(`\r${this.#what}: ${percent} % of ${this.#amount(total)}, ${rate}\x1b[K`);
  };

  /** Takes the changing line away. */
  end(): void {
    if (this.#hasLine) printError("\r\x1b[K");
    this.#hasLine = false;
  }
}
