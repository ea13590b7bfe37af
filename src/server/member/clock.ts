/** The time and the timers of a member's main thread. */
import { createLoopTimer, type LoopTimer } from "../../platform/native/index.js";

export type CancelTimer = () => void;

export interface MemberClock {
  /** Returns the monotonic time in milliseconds. */
  readonly nowMs: () => number;
  /** Returns the wall-clock time in Unix milliseconds. */
  readonly wallMs: () => number;
  /** Creates a timer that is cheap to restart. */
  readonly createTimer: (callback: () => void) => LoopTimer;
  /** Calls `run` once. Like `every`, it does not keep the process alive. */
  readonly after: (delayMs: number, run: () => void) => CancelTimer;
  readonly every: (intervalMs: number, run: () => void) => CancelTimer;
  /** Calls `run` after the thread has handled its pending events. */
  readonly defer: (run: () => void) => void;
}

export const systemClock: MemberClock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  createTimer: createLoopTimer,
  after(delayMs, run) {
    const timer = setTimeout(run, delayMs).unref();
    return () => clearTimeout(timer);
  },
  every(intervalMs, run) {
    const timer = setInterval(run, intervalMs).unref();
    return () => clearInterval(timer);
  },
  defer: (run) => void setImmediate(run),
};
