/**
 * Notices heartbeats that a leader sends late, as etcd does: a disk or a processor cannot follow.
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { printDuration } from "../../platform/config/index.js";
import { memberIdText } from "../../state/membership/index.js";

export class HeartbeatDelays {
  readonly #intervalMs: number;
  readonly #logger: Logger;
  /** null: this member did not lead then. */
  #lastMs: number | null = null;
  /** Heartbeats that were late. */
  count = 0;

  constructor(intervalMs: number, logger: Logger) {
    this.#intervalMs = intervalMs;
    this.#logger = logger;
  }

  /** A leader sends its heartbeats to `followers` now; null: this member does not lead. */
  sent(nowMs: number, followers: (() => Iterable<bigint>) | null): void {
    const lastMs = this.#lastMs;
    this.#lastMs = followers === null ? null : nowMs;
    if (followers === null || lastMs === null) return;
    const expectedMs = 2 * this.#intervalMs;
    const exceededMs = nowMs - lastMs - expectedMs;
    if (exceededMs <= 0) return;
    for (const id of followers()) {
      this.count++;
      this.#logger.warn(
        "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
        {
          to: memberIdText(id),
          "heartbeat-interval": printDuration(this.#intervalMs),
          "expected-duration": printDuration(expectedMs),
          "exceeded-duration": printDuration(exceededMs),
        },
      );
    }
  }
}
