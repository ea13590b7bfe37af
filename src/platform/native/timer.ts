/**
 * A reusable one-shot timer for deadlines that are usually canceled or moved. Canceling one of Node's timers leaves
 * libuv's timer running, so the thread still wakes up at the old deadline. This one does not, and allocates nothing.
 *
 * Thread: the one that created it. It does not keep the thread alive.
 */
import { addon } from "./addon.js";

/** As declared in native/addon/src/timer.rs. */
export interface LoopTimer {
  /** Runs the callback after `delayMs`, a whole number, in place of any earlier deadline. */
  start(delayMs: number): void;
  stop(): void;
  /** Frees the timer. Later calls of any method do nothing. */
  close(): void;
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { LoopTimer: new (callback: () => void) => LoopTimer };

export function createLoopTimer(callback: () => void): LoopTimer {
  return new native.LoopTimer(callback);
}
