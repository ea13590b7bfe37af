/** The JSON encoding of `MemberView`. IDs are hexadecimal, and the member list is the text of GET /members. */
import { formatMembers, memberIdText, parseMembers } from "../state/membership/index.js";
import type { MemberView } from "./peer-rpc.js";

export function formatMemberView(view: MemberView): string {
  const fields = { ...view, members: formatMembers(view.members) };
  return JSON.stringify(fields, (_key, value: unknown) => (typeof value === "bigint" ? memberIdText(value) : value));
}

/** Throws if the fields are malformed. */
export function parseMemberView(fields: Readonly<Record<string, unknown>>): MemberView {
  const id = (text: unknown): bigint => BigInt(`0x${String(text)}`);
  const { usedIds } = fields;
  if (!Array.isArray(usedIds)) throw new TypeError("usedIds is not a list");
  return {
    clusterId: id(fields["clusterId"]),
    members: parseMembers(Buffer.from(String(fields["members"]))),
    memberId: id(fields["memberId"]),
    configuredId: id(fields["configuredId"]),
    isFounding: fields["isFounding"] === true,
    leaderId: id(fields["leaderId"]),
    appliedIndex: Number(fields["appliedIndex"]),
    usedIds: usedIds.map(id),
  };
}
