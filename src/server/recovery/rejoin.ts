/**
 * Asks the cluster to replace a member that has lost its data (--rejoin-after-loss). The old ID is removed, and a learner
 * with the same URLs is added, which requests its promotion once it has caught up. Thread: main, at startup.
 */
import { ErrTooManyLearners, ErrUnhealthy } from "../../proto/errors/index.js";
import { clusterRpc } from "../../proto/index.js";
import type { Member } from "../../state/membership/index.js";
import { requestFromPeer } from "../bootstrap/peer-views.js";
import type { ApiClient, JoinPorts } from "./ports.js";

/** etcd rejects an addition until its peers have been connected for five seconds. */
const additionAttemptsMax = 30;
const retryMs = 1000;

/** Returns null if `peer` has replaced `former`, and otherwise the reason why it has not. */
export async function requestReplacement(
  ports: JoinPorts,
  { former, peer }: { readonly former: Member; readonly peer: Member },
): Promise<string | null> {
  const { id: formerId, peerURLs } = former;
  const response = await requestFromPeer(ports.network, peer, { topic: "replaceMember", peerURLs, formerId });
  if (response === null) return `no response from ${peer.name}`;
  if ("error" in response) return `${peer.name}: ${response.error.message}`;
  if (response.value !== null) return null;
  const failures: string[] = [];
  for (const url of peer.clientURLs) {
    const client = ports.connect({ member: peer, url });
    try {
      await replaceAsClient(ports, client, former);
      return null;
    } catch (error) {
      const { message } = error as Error;
      failures.push(message.startsWith(`${url}: `) ? message : `${url}: ${message}`);
    } finally {
      client.close();
    }
  }
  return failures.join("; ");
}

/**
 * Replaces the member through the client API of an etcd member, which accepts membership changes only from clients. With
 * authentication enabled, this is rejected unless the client certificate names an administrator.
 */
async function replaceAsClient(
  { config, sleep }: JoinPorts,
  client: ApiClient,
  { id, peerURLs }: Member,
): Promise<void> {
  const { members } = await client.invoke(clusterRpc.MemberList, { linearizable: true });
  // etcd would accept the removal, and then reject the addition.
  if (members.filter(({ ID, isLearner }) => isLearner && ID !== id).length >= config.maxLearners)
    throw new ErrTooManyLearners();
  await client.invoke(clusterRpc.MemberRemove, { ID: id });
  for (let attempt = 1; ; attempt++) {
    try {
      return void (await client.invoke(clusterRpc.MemberAdd, { peerURLs, isLearner: true }));
    } catch (error) {
      if (!(error instanceof ErrUnhealthy) || attempt === additionAttemptsMax) throw error;
      await sleep(retryMs);
    }
  }
}
