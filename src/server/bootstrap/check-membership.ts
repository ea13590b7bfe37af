/**
 * Implements --check-membership and --expected-history. A member with data normally ignores its cluster flags. Where
 * volumes are attached automatically, a copied or leftover one would then join a cluster elsewhere, or revive an old
 * one. These checks run before the member sends a Raft message.
 *
 * Thread: main, at startup.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { PeerNetwork } from "../../peer/index.js";
import type { Config } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";
import { DataDirError } from "../disk/data-access.js";
import type { HistoryFile } from "../divergence/history-file.js";
import { sharesId } from "../divergence/history.js";
import type { ServerDependencies } from "../member/server-dependencies.js";
import { urlsOf } from "../recovery/rejoin.js";
import { initialMembers, type MemberIdentity } from "./bootstrap.js";
import { findObjectingPeer } from "./objecting-peer.js";
import { membershipAt, type StoredMembership } from "./wal-membership.js";

interface StoredState extends StoredMembership {
  readonly identity: MemberIdentity;
  readonly history: HistoryFile;
}

const refusal = (reason: string): string => `${reason}. The data was kept; see docs/helm.md#old-volumes`;

function reject(reason: string): never {
  throw new DataDirError(refusal(reason));
}

/** Returns whether the data is known to belong to the cluster that --expected-history names. */
export const hasExpectedHistory = ({ expectedHistory }: Config, { identity, formerIdentity }: HistoryFile): boolean =>
  sharesId(expectedHistory.split(","), [...identity, ...formerIdentity]);

/**
 * Throws `DataDirError` unless the stored state fits the configuration. Changes nothing. Calls `fatal` if a slow peer
 * objects after it has returned.
 */
export async function checkMembership(
  { config, network, fatal }: Pick<ServerDependencies, "config" | "fatal"> & { readonly network: PeerNetwork },
  stored: StoredState,
): Promise<void> {
  const { identity, history } = stored;
  const { members: configured, self } = initialMembers(config);
  const { members, removed } = membershipAt(stored);
  const own = members.find(({ id }) => id === identity.memberId);
  // A learner that is still catching up, and a removed member, know only their peers.
  const [found, allowed] = own === undefined ? [members, configured] : [[own], [self]];
  if (found.length > 0 && !found.some((member) => allowed.map(urlsOf).includes(urlsOf(member))))
    reject(
      `the data belongs to the cluster at ${found.map(urlsOf).join()}, but this member's peer URL is ${urlsOf(self)}`,
    );

  if (config.forceNewCluster) return;
  if (hasExpectedHistory(config, history)) return;
  if (config.expectedHistory === "") {
    if (own?.isLearner === false && members.length !== configured.length)
      reject(
        `the data belongs to a cluster of size ${members.length}, but this installation has size ${configured.length}`,
      );
  } else if (config.expectedHistory !== "any" && history.identity.length > 0) {
    reject(
      `the data belongs to another installation, or predates a recovery: its history is ${history.identity.join()}, not ${config.expectedHistory}`,
    );
  }

  // Without proof of the history, the peers are the remaining evidence.
  if (own === undefined) return;
  const peers = configured.filter((peer) => peer !== self);
  const objectionOf = ({ name }: Member): string =>
    `the data belongs to an earlier member: the cluster of ${name} expects a new one at ${urlsOf(self)}`;
  const stop = (peer: Member): void => fatal("failed to check membership", { error: refusal(objectionOf(peer)) });
  const known = { clusterId: identity.clusterId, own, members, removed };
  const objector = await findObjectingPeer({ config, network, sleep }, peers, known, stop);
  if (objector !== null) reject(objectionOf(objector));
}
