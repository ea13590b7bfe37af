/**
 * Shortens the first election timeout after startup (--initial-election-tick-advance). Once the member is connected to
 * its peers, an existing leader would reach it within two heartbeats, so it need not wait a full election timeout.
 */
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { none } from "../../raft/index.js";
import type { MemberCore } from "../member/member-core.js";

/** Poll interval for peer connections. As in etcd, polling stops after 5 s. */
const pollIntervalMs = 50;
const pollsMax = 100;
/** Number of ticks of the election timeout that remain after fast-forwarding. */
const ticksLeft = 2;

interface FirstElectionOptions {
  readonly core: MemberCore;
  readonly network: Pick<PeerNetwork, "activeSince">;
  readonly config: Pick<Config, "electionTimeout" | "heartbeatInterval" | "initialElectionTickAdvance">;
  readonly logger: Logger;
  readonly memberId: bigint;
}

/** Fast-forwards the election timer once peers are connected. Returns a function that cancels the polling. */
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
