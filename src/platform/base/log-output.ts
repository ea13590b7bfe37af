/**
 * One output of the log. The server outlives it: lines that a full disk, a reader that pauses or one that is gone does
 * not take wait here, and further ones are lost when too many wait, until there is room again.
 * Invariant: lines come whole and in order. Thread: main.
 */

/** Takes what fits of a line, or of its rest, within `waitMs`; returns how many bytes that were. */
export type TakeWhatFits = (bytes: Uint8Array, waitMs: number) => number;

const waitingBytesMax = 256 << 10;
const retryMs = 1000;

export class LogOutput {
  readonly #take: TakeWhatFits;
  readonly #onLost: (lines: number) => void;
  readonly #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #lost = 0;
  #retry: NodeJS.Timeout | null = null;

  /** `onLost` is told how many lines were lost, once there is room again. */
  constructor(take: TakeWhatFits, onLost: (lines: number) => void) {
    this.#take = take;
    this.#onLost = onLost;
  }

  add(line: Uint8Array): void {
    if (this.#waitingBytes >= waitingBytesMax) this.flush();
    if (this.#waitingBytes >= waitingBytesMax) {
      this.#lost++;
      return;
    }
    this.#waiting.push(line);
    this.#waitingBytes += line.length;
    this.flush();
  }

  /** Writes what waits. A reader that pauses is given `waitMs` in all. */
  flush(waitMs = 0): void {
    const untilMs = performance.now() + waitMs;
    while (this.#waiting.length > 0) {
      const line = this.#waiting[0]!;
      const written = this.#take(line, Math.max(0, untilMs - performance.now()));
      this.#waitingBytes -= written;
      if (written < line.length) {
        this.#waiting[0] = line.subarray(written);
        if (this.#retry === null) this.#retry = setTimeout(() => this.#tryAgain(), retryMs).unref();
        return;
      }
      this.#waiting.shift();
    }
    const lost = this.#lost;
    this.#lost = 0;
    if (lost > 0) this.#onLost(lost);
  }

  #tryAgain(): void {
    this.#retry = null;
    this.flush();
  }
}
