/** The Cluster service. */
import * as proto from "../../../proto/index.js";
import type { Cluster, Member } from "../api/admin.js";
import type { CallOptions } from "../api/common.js";
import { checkId, checkNames } from "../arguments.js";
import { method, type Rpc } from "../rpc.js";

const list = method("Cluster/MemberList", proto.encodeMemberListRequest, proto.decodeMemberListResponse);
const add = method("Cluster/MemberAdd", proto.encodeMemberAddRequest, proto.decodeMemberAddResponse);
const update = method("Cluster/MemberUpdate", proto.encodeMemberUpdateRequest, proto.decodeMemberUpdateResponse);
const promote = method("Cluster/MemberPromote", proto.encodeMemberPromoteRequest, proto.decodeMemberPromoteResponse);
const remove = method("Cluster/MemberRemove", proto.encodeMemberRemoveRequest, proto.decodeMemberRemoveResponse);

function toMember({ ID, name, peerURLs, clientURLs, isLearner }: proto.Member): Member {
  return { id: ID, name, peerUrls: peerURLs, clientUrls: clientURLs, isLearner };
}

export class ClusterCalls implements Cluster {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  async members(options: CallOptions & { readonly serializable?: boolean | undefined } = {}): Promise<Member[]> {
    const linearizable = options.serializable !== true;
    const { members } = await this.#rpc.call(list, { linearizable }, linearizable ? "repeatable" : "local", options);
    return members.map(toMember);
  }

  async addMember(
    peerURLs: readonly string[],
    options: CallOptions & { readonly learner?: boolean | undefined } = {},
  ): Promise<Member> {
    checkNames("addMember", options, ["learner", "signal", "timeoutMs"]);
    const { member } = await this.#rpc.call(add, { peerURLs, isLearner: options.learner }, "write", options);
    return toMember(member!);
  }

  async updateMember(id: bigint, peerURLs: readonly string[], options?: CallOptions): Promise<void> {
    await this.#rpc.call(update, { ID: checkId("the member ID", id), peerURLs }, "write", options);
  }

  async promoteMember(id: bigint, options?: CallOptions): Promise<void> {
    await this.#rpc.call(promote, { ID: checkId("the member ID", id) }, "write", options);
  }

  async removeMember(id: bigint, options?: CallOptions): Promise<void> {
    await this.#rpc.call(remove, { ID: checkId("the member ID", id) }, "write", options);
  }
}
