/**
 * Shortens the wait for an election of a member that has just started (--initial-election-tick-advance): once it is
 * connected to others, it would hear of a leader within two heartbeats, and need not give one a whole election timeout.
 */
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { none } from "../../raft/index.js";
import type { MemberCore } from "../member/member-core.js";

/** As in etcd, which looks for 5 s. */
const pollIntervalMs = 50;
const pollsMax = 100;
/** What is left of the timeout. */
const ticksLeft = 2;

interface FirstElectionOptions {
  readonly core: MemberCore;
  readonly network: Pick<PeerNetwork, "activeSince">;
  readonly config: Pick<Config, "electionTimeout" | "heartbeatInterval" | "initialElectionTickAdvance">;
  readonly logger: Logger;
  readonly memberId: bigint;
}

/** Returns what ends it. */
export function advanceFirstElection({ core, network, config, logger, memberId }: FirstElectionOptions): () => void {
  const electionTicks = Math.floor(config.electionTimeout / config.heartbeatInterval);
  const fields = { "election-ticks": electionTicks };
  if (!config.initialElectionTickAdvance) {
    logger.info("skipping initial election tick advance", fields);
    return () => {};
  }
  let polls = 0;
  const timer = setInterval(() => {
    const peers = [...core.cluster.view.members.keys()].filter((id) => id !== memberId);
    const active = peers.filter((id) => network.activeSince(id) !== null).length;
    if (++polls === pollsMax || core.leader !== none) clearInterval(timer);
    else if (active > 1) {
      clearInterval(timer);
      logger.info("initialized peer connections; fast-forwarding election ticks", {
        "local-member-id": memberIdText(memberId),
        "forward-ticks": electionTicks - ticksLeft,
        ...fields,
        "active-remote-members": active,
      });
      for (let i = 0; i < electionTicks - ticksLeft; i++) core.raft.node.tick();
      core.raft.pump();
    }
  }, pollIntervalMs);
  timer.unref();
  return () => clearInterval(timer);
}
