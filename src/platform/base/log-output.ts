/**
 * One output of the log. The server outlives it: lines that a full disk, a reader that pauses or one that is gone does
 * not take wait here, and further ones are lost when too many wait, until there is room again.
 * Invariant: lines come whole and in order. Thread: main.
 */

/** Takes what fits of a line, or of its rest, within `waitMs`; returns how many bytes that were. */
export type LogSink = (bytes: Uint8Array, waitMs: number) => number;

const pendingBytesMax = 256 << 10;
const retryMs = 1000;

export class LogOutput {
  readonly #sink: LogSink;
  readonly #onDropped: (lines: number) => void;
  readonly #pending: Uint8Array[] = [];
  #pendingBytes = 0;
  #droppedLines = 0;
  #retryTimer: NodeJS.Timeout | null = null;

  /** `onLost` is told how many lines were lost, once there is room again. */
  constructor(sink: LogSink, onDropped: (lines: number) => void) {
    this.#sink = sink;
    this.#onDropped = onDropped;
  }

  add(line: Uint8Array): void {
    if (this.#pendingBytes >= pendingBytesMax) this.flush();
    if (this.#pendingBytes >= pendingBytesMax) {
      this.#droppedLines++;
      return;
    }
    this.#pending.push(line);
    this.#pendingBytes += line.length;
    this.flush();
  }

  /** Writes what waits. A reader that pauses is given `waitMs` in all. */
  flush(waitMs = 0): void {
    const untilMs = performance.now() + waitMs;
    while (this.#pending.length > 0) {
      const line = this.#pending[0]!;
      const written = this.#sink(line, Math.max(0, untilMs - performance.now()));
      this.#pendingBytes -= written;
      if (written < line.length) {
        this.#pending[0] = line.subarray(written);
        if (this.#retryTimer === null) this.#retryTimer = setTimeout(() => this.#retryFlush(), retryMs).unref();
        return;
      }
      this.#pending.shift();
    }
    const dropped = this.#droppedLines;
    this.#droppedLines = 0;
    if (dropped > 0) this.#onDropped(dropped);
  }

  #retryFlush(): void {
    this.#retryTimer = null;
    this.flush();
  }
}
