/**
 * The deadlines of a connection's calls, on one timer. Nearly all calls finish in time, and a timer for each would cost a
 * tenth of a call's CPU time. The timer does not keep the process alive.
 */
// Unlike the globals, these are not replaced by a test runner's fake timers, which would leave the timer stopped.
import { clearTimeout, setTimeout } from "node:timers";
import { msUntil } from "./abort.js";

export interface Expiring {
  /** A `performance.now()` timestamp, or Infinity. */
  readonly deadline: number;
  expire(): void;
}

export class Deadlines {
  readonly #pending = new Set<Expiring>();
  #timer: NodeJS.Timeout | undefined;
  /** When the timer is due. No pending deadline is earlier. */
  #timerDeadline = Infinity;

  add(item: Expiring): void {
    this.#pending.add(item);
    this.#checkAt(item.deadline);
  }

  delete(item: Expiring): void {
    this.#pending.delete(item);
  }

  #checkAt(deadline: number): void {
    if (deadline >= this.#timerDeadline) return;
    clearTimeout(this.#timer);
    this.#timerDeadline = deadline;
    this.#timer = setTimeout(() => this.#expireDue(), msUntil(deadline)).unref();
  }

  #expireDue(): void {
    const nowMs = performance.now();
    let next = Infinity;
    this.#timerDeadline = Infinity;
    for (const item of this.#pending) {
      if (item.deadline > nowMs) {
        next = Math.min(next, item.deadline);
      } else {
        this.#pending.delete(item);
        item.expire();
      }
    }
    this.#checkAt(next);
  }
}
