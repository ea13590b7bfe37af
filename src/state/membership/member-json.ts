/**
 * Encodes and decodes the JSON that etcd stores in the `members` bucket, in ConfChange contexts and under `meta`
 * confState. IDs are JSON numbers that can exceed 2^53, so they never pass through a JavaScript number. The output
 * matches Go's encoder byte for byte (field order, omitted empty fields, escaped `<`, `>` and `&`), because snapshots
 * copy these rows verbatim.
 */
import type { Member } from "./member.js";
import type { ConfState } from "../../proto/index.js";

/** etcd-ts extensions to the context of a ConfChange, which etcd ignores. The last two are called conditions. */
interface ContextExtensions {
  /** The member that this learner is to replace. In a removal, the learner is to be added next. */
  readonly replaces?: bigint;
  /** The limit that applies to the addition of a learner, instead of each member's own --max-learners. */
  readonly maxLearners?: number;
  /** Whether a removal is rejected if the member is a voter. */
  readonly onlyIfLearner?: true;
}

/** The context of a ConfChange: the member, and whether the change promotes a learner. */
export interface ConfChangeContext extends ContextExtensions {
  readonly member: Member;
  readonly isPromote: boolean;
}

/** Thrown when membership JSON from a peer or from disk is malformed. */
export class MembershipFormatError extends Error {
  override readonly name = "MembershipFormatError";
}

const decoder = new TextDecoder("utf-8", { fatal: false });
const encoder = new TextEncoder();
/** An escape, a quote or a number. A pattern for a whole string would overflow the stack on a URL of megabytes. */
const tokens = /\\.|"|-?\d[\d.eE+-]*/g;

/** Parses JSON, converting every integer literal to a decimal string to preserve its precision. */
function parseIntegersAsText(bytes: Uint8Array): unknown {
  const text = decoder.decode(bytes);
  let isInString = false;
  const quoteInteger = (token: string): string => {
    if (token === '"') isInString = !isInString;
    return !isInString && /^-?\d+$/.test(token) ? `"${token}"` : token;
  };
  try {
    return JSON.parse(text.replace(tokens, quoteInteger));
  } catch (error) {
    throw new MembershipFormatError(`not JSON: ${text.slice(0, 200)}`, { cause: error });
  }
}

function asObject(value: unknown): Record<string, unknown> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new MembershipFormatError("JSON is not an object");
  }
  return value as Record<string, unknown>;
}

function asId(value: unknown): bigint {
  if (value === undefined || value === null) return 0n;
  if (typeof value !== "string" || !/^\d{1,20}$/.test(value)) throw new MembershipFormatError("ID is not a uint64");
  return BigInt.asUintN(64, BigInt(value));
}

function asIds(value: unknown): bigint[] {
  if (value === undefined || value === null) return [];
  if (!Array.isArray(value)) throw new MembershipFormatError("not a list of IDs");
  return value.map(asId);
}

function asStrings(value: unknown): string[] {
  if (value === undefined || value === null) return [];
  if (!Array.isArray(value) || value.some((item) => typeof item !== "string")) {
    throw new MembershipFormatError("not a list of strings");
  }
  return value as string[];
}

function memberOf(fields: Record<string, unknown>): Member {
  return {
    id: asId(fields["id"]),
    name: typeof fields["name"] === "string" ? fields["name"] : "",
    peerURLs: asStrings(fields["peerURLs"]),
    clientURLs: asStrings(fields["clientURLs"]),
    isLearner: fields["isLearner"] === true,
    ...("replacedBy" in fields && { replacedBy: asId(fields["replacedBy"]) }),
  };
}

/** Parses a row of the `members` bucket. */
export function parseMember(bytes: Uint8Array): Member {
  return memberOf(asObject(parseIntegersAsText(bytes)));
}

/** Parses a list of members, as returned by GET /members. */
export function parseMembers(bytes: Uint8Array): Member[] {
  const members = parseIntegersAsText(bytes);
  if (!Array.isArray(members)) throw new MembershipFormatError("JSON is not a list");
  return members.map((member) => memberOf(asObject(member)));
}

/** Parses a ConfChange's context. */
export function parseConfChangeContext(bytes: Uint8Array): ConfChangeContext {
  const fields = asObject(parseIntegersAsText(bytes));
  return {
    member: memberOf(fields),
    isPromote: fields["isPromote"] === true,
    ...("replaces" in fields && { replaces: asId(fields["replaces"]) }),
    ...("maxLearners" in fields && { maxLearners: Number(fields["maxLearners"]) }),
    ...(fields["onlyIfLearner"] === true && { onlyIfLearner: true }),
  };
}

const escapes: Readonly<Record<string, string>> = {
  "<": "\\u003c",
  ">": "\\u003e",
  "&": "\\u0026",
  "\u2028": "\\u2028",
  "\u2029": "\\u2029",
};

function goString(text: string): string {
  return JSON.stringify(text).replace(/[<>&\u2028\u2029]/g, (character) => escapes[character]!);
}

/** Encodes a list of strings. Go encodes a nil slice as null, and our empty lists always correspond to nil slices. */
function goStrings(strings: readonly string[]): string {
  return strings.length === 0 ? "null" : `[${strings.map(goString).join(",")}]`;
}

function raftAttributeFields({ peerURLs, isLearner }: Member): string[] {
  return [`"peerURLs":${goStrings(peerURLs)}`, ...(isLearner ? ['"isLearner":true'] : [])];
}

function attributeFields({ name, clientURLs }: Member): string[] {
  return [
    ...(name === "" ? [] : [`"name":${goString(name)}`]),
    ...(clientURLs.length === 0 ? [] : [`"clientURLs":${goStrings(clientURLs)}`]),
  ];
}

/** Encodes a member's RaftAttributes as in etcd's v2 store. */
export function formatRaftAttributes(member: Member): string {
  return `{${raftAttributeFields(member).join(",")}}`;
}

/** Encodes a member's Attributes as in etcd's v2 store. */
export function formatAttributes(member: Member): string {
  return `{${attributeFields(member).join(",")}}`;
}

/**
 * Encodes a row of the `members` bucket. This is also the context of a ConfChange that adds a member (including at
 * bootstrap) or updates its URLs.
 */
export function formatMember(member: Member): Uint8Array {
  return formatMemberWith(member, member.replacedBy === undefined ? [] : [`"replacedBy":${member.replacedBy}`]);
}

/** Encodes the context of a ConfChange that adds or removes `member`. */
export function formatContext(member: Member, extensions: ContextExtensions): Uint8Array {
  const fields = Object.entries(extensions).map(([name, value]) => `"${name}":${String(value)}`);
  return formatMemberWith(member, fields);
}

function formatMemberWith(member: Member, extensions: readonly string[]): Uint8Array {
  const fields = [`"id":${member.id}`, ...raftAttributeFields(member), ...attributeFields(member), ...extensions];
  return encoder.encode(`{${fields.join(",")}}`);
}

/** Encodes a list of members as a JSON array. */
export function formatMembers(members: readonly Member[]): string {
  return `[${members.map((member) => Buffer.from(formatMember(member)).toString()).join(",")}]`;
}

/** Encodes the context of a ConfChange that promotes learner `id`. */
export function formatPromoteContext(id: bigint): Uint8Array {
  return encoder.encode(`{"id":${id},"peerURLs":null,"isPromote":true}`);
}

/** Parses the `meta` confState value. */
export function parseConfState(bytes: Uint8Array): ConfState {
  const fields = asObject(parseIntegersAsText(bytes));
  return {
    voters: asIds(fields["voters"]),
    learners: asIds(fields["learners"]),
    votersOutgoing: asIds(fields["voters_outgoing"]),
    learnersNext: asIds(fields["learners_next"]),
    autoLeave: fields["auto_leave"] === true,
  };
}

/** Encodes the `meta` confState value. Empty lists are omitted, but auto_leave is always present. */
export function formatConfState(state: ConfState): Uint8Array {
  const list = (name: string, ids: readonly bigint[]): string[] =>
    ids.length === 0 ? [] : [`"${name}":[${ids.join(",")}]`];
  return encoder.encode(
    `{${[
      ...list("voters", state.voters),
      ...list("learners", state.learners),
      ...list("voters_outgoing", state.votersOutgoing),
      ...list("learners_next", state.learnersNext),
      `"auto_leave":${state.autoLeave}`,
    ].join(",")}}`,
  );
}
