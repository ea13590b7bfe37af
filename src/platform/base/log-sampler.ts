/**
 * Samples repeated log lines, as zap does in etcd. For each level and message, the first 100 lines in a second are
 * written, and after that every 100th. This bounds the cost of an error that is logged once per request.
 */
const windowMs = 1000;
const first = 100;
const thereafter = 100;
/** Maximum number of distinct messages tracked. Messages should be constants; this bounds memory if some are not. */
const messagesMax = 4096;

interface Window {
  count: number;
  endMs: number;
}

export class LogSampler {
  readonly #nowMs: () => number;
  readonly #windows = new Map<string, Window>();

  /** `nowMs` is a monotonic clock in milliseconds. */
  constructor(nowMs: () => number = () => performance.now()) {
    this.#nowMs = nowMs;
  }

  /** Counts a line and returns whether it should be written. */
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
