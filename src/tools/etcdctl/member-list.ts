/** The MemberList call, shared by `member list` and by the commands that address all members. */
import type { EtcdClient } from "../../client/index.js";
import { decodeMemberListResponse, encodeMemberListRequest, type MemberListResponse } from "../../proto/index.js";

export interface DecodedResponse<T> {
  readonly message: T;
  readonly bytes: Uint8Array;
}

export async function memberList(
  client: EtcdClient,
  deadline: number,
  linearizable: boolean,
): Promise<DecodedResponse<MemberListResponse>> {
  const request = encodeMemberListRequest({ linearizable });
  const bytes = await client.call("/etcdserverpb.Cluster/MemberList", request, { deadline, isRepeatable: true });
  return { message: decodeMemberListResponse(bytes), bytes };
}
