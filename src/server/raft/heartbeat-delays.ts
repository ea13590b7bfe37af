/**
 * Detects and logs late heartbeats on the leader, as etcd does. They indicate an overloaded disk or CPU.
 *
 * Thread: main.
 */
import { durationText, type Logger } from "../../platform/base/index.js";
import { memberIdText } from "../../state/membership/index.js";

export class HeartbeatDelays {
  readonly #intervalMs: number;
  readonly #logger: Logger;
  /** Time of the previous heartbeat, or null if this member was not the leader at the previous tick. */
  #lastMs: number | null = null;
  /** Number of late heartbeats, counted once per follower. */
  count = 0;

  constructor(intervalMs: number, logger: Logger) {
    this.#intervalMs = intervalMs;
    this.#logger = logger;
  }

  /** Records that heartbeats are being sent to `followers`, which is null if this member is not the leader. */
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
          "heartbeat-interval": durationText(this.#intervalMs),
          "expected-duration": durationText(expectedMs),
          "exceeded-duration": durationText(exceededMs),
        },
      );
    }
  }
}
