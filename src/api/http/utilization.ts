/** Measures how much of a core another thread uses. Thread: any. */
import { readFileSync, realpathSync } from "node:fs";

/** Unit of the CPU times in /proc. */
const tickMs = 10;

/** Returns the file with the calling thread's CPU time, or "" if the system has none. */
export function ownStatFile(): string {
  try {
    return realpathSync.native("/proc/thread-self/stat");
  } catch {
    return "";
  }
}

export class Utilization {
  readonly #statFile: string;
  #last = { cpuMs: 0, atMs: 0 };

  /** `statFile` is the thread's `ownStatFile`. */
  constructor(statFile: string) {
    this.#statFile = statFile;
  }

  /** Returns the fraction of the time since the last call for which the thread has run, or 0 if that is unknown. */
  poll(): number {
    const before = this.#last;
    const { cpuMs, atMs } = (this.#last = { cpuMs: this.#cpuMs(), atMs: performance.now() });
    // An interval of a few ticks would magnify their rounding.
    return (cpuMs - before.cpuMs) / Math.max(atMs - before.atMs, 10 * tickMs);
  }

  #cpuMs(): number {
    try {
      const afterName = readFileSync(this.#statFile, "latin1").split(") ").at(-1)!;
      const [userTicks, systemTicks] = afterName.split(" ").slice(11);
      return tickMs * (Number(userTicks) + Number(systemTicks));
    } catch {
      return this.#last.cpuMs;
    }
  }
}
