/** Detects a hang as the absence of progress. Elapsed time alone is never a failure. */
import { patience } from "../support/until.js";
import { isLongRun } from "../../src/platform/base/test-tier.test-support.js";

/**
 * Seconds without output or a test result after which a test file counts as hung. Waits within tests time out
 * sooner, and report what they waited for.
 */
export const stallSecondsMax = (isLongRun() ? 30 : 15) * 60 * patience;

export class StallTimer {
  readonly #timer: NodeJS.Timeout;

  /** Calls `onStall` once `seconds` have passed without a call to `progress`. */
  constructor(seconds: number, onStall: () => void) {
    this.#timer = setTimeout(onStall, seconds * 1000);
  }

  progress(): void {
    this.#timer.refresh();
  }

  stop(): void {
    clearTimeout(this.#timer);
  }
}
