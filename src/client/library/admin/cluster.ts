/** The Cluster service. */
import { clusterRpc, type Member as MemberMessage } from "../../../proto/index.js";
import type { Cluster, Member } from "../api/admin.js";
import type { CallOptions } from "../api/common.js";
import { checkId, checkNames } from "../arguments.js";
import type { Rpc } from "../rpc.js";

function toMember({ ID, name, peerURLs, clientURLs, isLearner }: MemberMessage): Member {
  return { id: ID, name, peerUrls: peerURLs, clientUrls: clientURLs, isLearner };
}

export class ClusterCalls implements Cluster {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  async members(options: CallOptions & { readonly serializable?: boolean | undefined } = {}): Promise<Member[]> {
    const linearizable = options.serializable !== true;
    const { members } = await this.#rpc.call(
      clusterRpc.MemberList,
      { linearizable },
      options,
      linearizable ? "repeatable" : "local",
    );
    return members.map(toMember);
  }

  async addMember(
    peerURLs: readonly string[],
    options: CallOptions & { readonly learner?: boolean | undefined } = {},
  ): Promise<Member> {
    checkNames("addMember", options, ["learner", "signal", "timeoutMs"]);
    const { member } = await this.#rpc.call(clusterRpc.MemberAdd, { peerURLs, isLearner: options.learner }, options);
    return toMember(member!);
  }

  async updateMember(id: bigint, peerURLs: readonly string[], options?: CallOptions): Promise<void> {
    await this.#rpc.call(clusterRpc.MemberUpdate, { ID: checkId("the member ID", id), peerURLs }, options);
  }

  async promoteMember(id: bigint, options?: CallOptions): Promise<void> {
    await this.#rpc.call(clusterRpc.MemberPromote, { ID: checkId("the member ID", id) }, options);
  }

  async removeMember(id: bigint, options?: CallOptions): Promise<void> {
    await this.#rpc.call(clusterRpc.MemberRemove, { ID: checkId("the member ID", id) }, options);
  }
}
