/**
 * Which lines are written when the same one comes again and again: of those with one level and message the first hundred
 * in a second, and then each hundredth, as zap does in etcd. What goes wrong for each of many messages costs little then.
 */
const windowMs = 1000;
const first = 100;
const thereafter = 100;
/** Messages are constants of the code; should some be made up as they are written, the memory they take is bounded. */
const messagesMax = 4096;

interface Window {
  count: number;
  endMs: number;
}

export class LogSampler {
  readonly #nowMs: () => number;
  readonly #windows = new Map<string, Window>();

  /** `nowMs`: milliseconds that never go back. */
  constructor(nowMs: () => number = () => performance.now()) {
    this.#nowMs = nowMs;
  }

  /** Whether one more such line is to be written. */
  shouldLog(level: string, message: string): boolean {
    const now = this.#nowMs();
    const window = this.#windowOf(level + message);
    if (now >= window.endMs) {
      window.count = 0;
      window.endMs = now + windowMs;
    }
    const count = ++window.count;
    return count <= first || (count - first) % thereafter === 0;
  }

  #windowOf(key: string): Window {
    const found = this.#windows.get(key);
    if (found !== undefined) return found;
    if (this.#windows.size >= messagesMax) this.#windows.clear();
    const created = { count: 0, endMs: -Infinity };
    this.#windows.set(key, created);
    return created;
  }
}
