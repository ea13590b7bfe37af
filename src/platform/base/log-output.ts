/**
 * Buffers log lines for one log output, so that a failing output never stops the server. Lines that cannot be written
 * (the disk is full, or the reader is stalled or gone) are queued and retried. While the queue is full, new lines are
 * dropped and counted.
 *
 * Invariant: lines are written whole and in order. Thread: main.
 */

/** Writes as much of `bytes` as the output accepts within `waitMs`. Returns the number of bytes written. */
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

  /** `onDropped` is called with the number of dropped lines once the queue has drained. */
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

  /** Writes the queued lines, blocking for at most `waitMs` in total if the reader is stalled. */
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
