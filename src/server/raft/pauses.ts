/**
 * Notices that the process was paused for so long that the other members may have elected another leader. A leader
 * that appended the waiting proposals at once would lose them, so it holds them until it has had time to read its
 * peers' messages.
 *
 * Thread: main.
 */
import type { Config } from "../../platform/config/index.js";
import type { RaftNode } from "../../raft/index.js";

/** Number of ticks after a pause for which proposals are held. */
const holdTicks = 3;

export class Pauses {
  readonly #node: Pick<RaftNode, "role" | "confState">;
  readonly #pauseMsMin: number;
  readonly #nowMs: () => number;
  #tickMs = Infinity;
  #ticksLeft = 0;

  constructor(
    node: Pick<RaftNode, "role" | "confState">,
    config: Pick<Config, "electionTimeout">,
    nowMs: () => number,
  ) {
    this.#node = node;
    this.#pauseMsMin = config.electionTimeout;
    this.#nowMs = nowMs;
  }

  /** Whether this member is a leader that has just resumed, and may have been replaced. */
  get isLeaderInDoubt(): boolean {
    if (this.#node.role !== "leader" || this.#node.confState.voters.length === 1) return false;
    return this.#ticksLeft > 0 || this.#nowMs() - this.#tickMs >= this.#pauseMsMin;
  }

  /** Must be called once per heartbeat interval. */
  tick(nowMs: number): void {
    this.#ticksLeft = nowMs - this.#tickMs >= this.#pauseMsMin ? holdTicks : Math.max(0, this.#ticksLeft - 1);
    this.#tickMs = nowMs;
  }
}
