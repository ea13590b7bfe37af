/**
 * --rejoin-after-loss: a member that has lost its log, or entries of it, may have acknowledged what it does not know any
 * more. It must not vote again, so it comes back as another one: the old one is removed from the cluster, and a learner
 * is added with the same URLs, which asks for its vote once it has caught up. Thread: main, at start.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Logger } from "../../platform/base/index.js";
import { GrpcClient } from "../../client/index.js";
import type { Config } from "../../platform/config/index.js";
import { ErrMemberNotFound, ErrUnhealthy } from "../../proto/errors/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import type { ClusterMembers, PeerRpcResponse, PeerNetwork } from "../../peer/index.js";
import { decodeMemberAddResponse, encodeMemberAddRequest, encodeMemberRemoveRequest } from "../../proto/index.js";
import { memberClientOptions } from "../../platform/tls/index.js";
import { BootstrapError, type NewMember } from "../bootstrap/bootstrap.js";

/** How long another member may take for a change of membership. */
const changeTimeoutMs = 10_000;
/** Members refuse changes until they have been connected with each other for five seconds. */
const unhealthyMsMax = 30_000;
const retryMs = 1000;

const urlsOf = ({ peerURLs }: Member): string => peerURLs.toSorted().join();
/** It has told the cluster of itself, and so may have voted. */
export const hasStarted = ({ name, clientURLs }: Member): boolean => name !== "" && clientURLs.length > 0;

interface Dependencies {
  readonly config: Config;
  readonly logger: Logger;
  readonly network: Pick<PeerNetwork, "sendRequest">;
}

/** Who `self`, which has no data, is to be in a cluster that is there; null: that is only being founded. */
export async function rejoin(
  { clusterId, members }: ClusterMembers,
  self: Member,
  { config, logger, network }: Dependencies,
): Promise<NewMember | null> {
  const peers = members.filter((member) => urlsOf(member) !== urlsOf(self) && hasStarted(member));
  if (peers.length === 0) return null;
  const previous = members.find((member) => urlsOf(member) === urlsOf(self));
  // A founder that starts late, or one that was added and waits to be started.
  if (previous !== undefined && !hasStarted(previous))
    return previous.id === self.id ? null : { founders: [], joined: peers, memberId: previous.id, clusterId };
  const failures: string[] = [];
  const voters = peers.filter(({ isLearner }) => !isLearner);
  for (const { other, url } of voters.flatMap((each) => each.clientURLs.map((one) => ({ other: each, url: one })))) {
    const client = new GrpcClient(url, changeTimeoutMs, memberClientOptions(config));
    try {
      const memberId = await retryWhileUnhealthy(
        async () => (await replaceAsMember(network, other, self)) ?? replaceAsClient(client, previous, self),
      );
      const ids = {
        "former-member-id": previous && memberIdText(previous.id),
        "local-member-id": memberIdText(memberId),
      };
      logger.warn("rejoining the cluster as a learner with a new member ID", ids);
      return { founders: [], joined: peers, memberId, clusterId };
    } catch (error) {
      failures.push(`${url}: ${(error as Error).message}`);
    } finally {
      client.close();
    }
  }
  throw new BootstrapError(`cannot rejoin as a new member: ${failures.join("; ")}`);
}

/** Tries again while the cluster says that it is not healthy, which it does for a while after a member has ended. */
async function retryWhileUnhealthy<T>(change: () => Promise<T>): Promise<T> {
  const untilMs = performance.now() + unhealthyMsMax;
  for (;;) {
    try {
      return await change();
    } catch (error) {
      if (!(error instanceof ErrUnhealthy) || performance.now() > untilMs) throw error;
      await sleep(retryMs);
    }
  }
}

/** Returns the new member's ID; null: `other` is of etcd, and takes such wishes from clients alone. */
async function replaceAsMember(
  network: Pick<PeerNetwork, "sendRequest">,
  peer: Member,
  { peerURLs }: Member,
): Promise<bigint | null> {
  const response = await new Promise<PeerRpcResponse<"replaceMember">>((resolve) =>
    network.sendRequest(peer, { topic: "replaceMember", peerURLs }, resolve),
  );
  if (response === null) return null;
  if ("error" in response) throw response.error;
  return response.value;
}

/** Returns the new member's ID. While users are on, this is refused, unless the certificate names an administrator. */
async function replaceAsClient(
  client: GrpcClient,
  previous: Member | undefined,
  { peerURLs }: Member,
): Promise<bigint> {
  if (previous !== undefined) {
    const removal = encodeMemberRemoveRequest({ ID: previous.id });
    await client.unary("/etcdserverpb.Cluster/MemberRemove", removal).catch((error: unknown) => {
      // Another attempt may have got so far.
      if (!(error instanceof ErrMemberNotFound)) throw error;
    });
  }
  const addition = encodeMemberAddRequest({ peerURLs: [...peerURLs], isLearner: true });
  const { member } = decodeMemberAddResponse(await client.unary("/etcdserverpb.Cluster/MemberAdd", addition));
  if (member === undefined) throw new Error("MemberAdd response has no member");
  return member.ID;
}
