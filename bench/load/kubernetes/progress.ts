/** Shows progress on stderr: in one line that a terminal overwrites, and otherwise in a line now and then. */
import { timeText } from "../../../src/tools/tuning/index.js";
import { limitNames, limits, measuredMs, outcomeOf, type Trial } from "./limits.js";
import { nodesText } from "./verdict.js";

const logIntervalMs = 10_000;
const clearLine = process.stderr.isTTY ? "\r\x1b[K" : "";

export class Progress {
  /** The last line without its numbers, and when it was printed. */
  #step = "";
  #printedAtMs = 0;

  show(nodes: number, text: string): void {
    const line = `bench: ${nodesText(nodes)}: ${text}`;
    const { isTTY, columns } = process.stderr;
    if (isTTY) return void process.stderr.write(clearLine + (columns > 0 ? line.slice(0, columns - 1) : line));
    const step = text.replace(/\d+/g, "");
    if (step === this.#step && performance.now() - this.#printedAtMs < logIntervalMs) return;
    [this.#step, this.#printedAtMs] = [step, performance.now()];
    console.error(line);
  }

  showResult(trial: Trial): void {
    const measured = limitNames.filter((name) => !Number.isNaN(measuredMs(trial, name)));
    const figures = measured.map((name) => `, ${limits[name].title} ${timeText(measuredMs(trial, name))}`);
    this.log(`${nodesText(trial.nodes)}: ${outcomeOf(trial)}${figures.join("")}`);
  }

  /** Prints a line that stays. */
  log(text: string): void {
    console.error(`${clearLine}bench: ${text}`);
  }
}
