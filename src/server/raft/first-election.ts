/**
 * Shortens the first election timeout after startup (--initial-election-tick-advance). Once the member is connected to
 * its peers, an existing leader would reach it within two heartbeats, so it need not wait a full election timeout.
 */
import { memberIdText } from "../../state/membership/index.js";
import { none, type RaftNode } from "../../raft/index.js";
import type { MemberDependencies } from "../member/member-dependencies.js";

/** Time after startup during which the timeout may be shortened. */
const startupMs = 5000;
/** Number of connected peers that it takes. */
const peersMin = 2;
/** Number of ticks of the election timeout that are not skipped. */
const ticksLeft = 2;

type FirstElectionOptions = Pick<MemberDependencies, "config" | "network" | "logger" | "nowMs">;

export class FirstElection {
  readonly #options: FirstElectionOptions;
  readonly #electionTicks: number;
  /** Time from which the timeout is left alone. */
  #endMs = -Infinity;

  constructor(options: FirstElectionOptions) {
    const { config, logger, nowMs } = options;
    this.#options = options;
    this.#electionTicks = Math.floor(config.electionTimeout / config.heartbeatInterval);
    if (config.initialElectionTickAdvance) this.#endMs = nowMs() + startupMs;
    else logger.info("skipping initial election tick advance", { "election-ticks": this.#electionTicks });
  }

  /** Must be called on every tick. Gives `node` additional ticks at most once. */
  tick(node: RaftNode, nowMs: number): void {
    if (node.leader !== none) this.#endMs = -Infinity;
    if (nowMs >= this.#endMs) return;
    const { network, logger } = this.#options;
    const { voters, learners } = node.confState;
    const connected = [...voters, ...learners].filter((id) => id !== node.id && network.activeSince(id) !== null);
    if (connected.length < peersMin) return;
    this.#endMs = -Infinity;
    const skipped = this.#electionTicks - ticksLeft;
    logger.info("initialized peer connections; fast-forwarding election ticks", {
      "local-member-id": memberIdText(node.id),
      "forward-ticks": skipped,
      "election-ticks": this.#electionTicks,
      "active-remote-members": connected.length,
    });
    for (let i = 0; i < skipped; i++) node.tick();
  }
}
