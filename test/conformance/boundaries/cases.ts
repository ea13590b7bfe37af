/**
 * Derives the boundary cases from the schema. A case is a valid request in which one field, at any depth, has a boundary
 * value of its type, or an unusual encoding. A new RPC or field is covered without a change here, although it reaches
 * more code once `validValues` has an entry for it.
 */
import {
  methods,
  RequestOpDescriptor,
  TxnRequestDescriptor,
  type FieldDescriptor,
  type MessageDescriptor,
  type MethodDescriptor,
} from "../../../src/proto/index.js";
import type { Prng } from "../../support/index.js";
import { fieldsOf, isFields, varint, wireOf, type Encoded, type Entry, type Fields, type Plain } from "./message.js";

/** The values that differ between servers or change during a run. */
export interface Context {
  /** A number that no other request of the run has. */
  readonly serial: number;
  readonly learnerId: bigint;
  /** A URL on a port that belongs to the test. Members dial it, so no case may name another address. */
  readonly peerUrl: string;
  /** Create revision of the election's leader key. */
  readonly leaderRevision: bigint;
  /** --max-request-bytes. */
  readonly requestBytesMax: number;
  /** Approximate number of bytes that a Raft entry adds to a request. */
  readonly entryOverheadBytes: number;
}

/** A change to a request. */
interface Mutation {
  readonly label: string;
  /** Whether it brings the request to one of the server's size limits. */
  readonly isAtSizeLimit?: boolean;
  readonly apply: (request: Fields, context: Context) => Fields;
}

export interface Case {
  readonly method: MethodDescriptor;
  readonly label: string;
  readonly isAtSizeLimit: boolean;
  readonly build: (context: Context) => Fields;
}

/** The lease that `Session` keeps alive. */
export const fixtureLease = 7n;
export const longTtl = 36_000n;

/** Returns the fields of a valid message. They refer to the keys, users and members that `Session` creates. */
function validValues({ name }: MessageDescriptor, { serial, learnerId, peerUrl, leaderRevision }: Context): Plain {
  const range = { key: "k", range_end: "l" };
  const leader = { name: "e", key: `e/${fixtureLease}`, rev: leaderRevision, lease: fixtureLease };
  const table: Readonly<Record<string, Plain>> = {
    RangeRequest: range,
    PutRequest: { key: "k", value: "v" },
    DeleteRangeRequest: { ...range, prev_kv: 1n },
    RequestOp: { request_put: { key: "k2" } },
    // The key exists, so this comparison is false.
    Compare: { key: "k" },
    CompactionRequest: { revision: 2n, physical: 1n },
    WatchRequest: { create_request: range },
    WatchCreateRequest: range,
    LeaseGrantRequest: { TTL: longTtl, ID: BigInt(1000 + serial) },
    LeaseRevokeRequest: { ID: fixtureLease },
    LeaseKeepAliveRequest: { ID: fixtureLease },
    LeaseTimeToLiveRequest: { ID: fixtureLease },
    // A member's ID derives from its URL, and the ID of a removed member cannot be used again.
    MemberAddRequest: { peerURLs: `${peerUrl}?${serial}`, isLearner: 1n },
    MemberUpdateRequest: { ID: learnerId, peerURLs: `${peerUrl}?${serial}` },
    MemberRemoveRequest: { ID: learnerId },
    MemberPromoteRequest: { ID: learnerId },
    MoveLeaderRequest: { targetID: learnerId },
    AlarmRequest: { action: 1n, memberID: 1n, alarm: 1n },
    // A supported target would start a real downgrade.
    DowngradeRequest: { version: "3.4" },
    AuthenticateRequest: { name: "u", password: "p" },
    AuthUserAddRequest: { name: `u${serial}`, password: "p" },
    AuthUserGetRequest: { name: "u" },
    AuthUserDeleteRequest: { name: "u" },
    AuthUserChangePasswordRequest: { name: "u", password: "p" },
    AuthUserGrantRoleRequest: { user: "u", role: "r" },
    AuthUserRevokeRoleRequest: { name: "u", role: "r" },
    AuthRoleAddRequest: { name: `r${serial}` },
    AuthRoleGetRequest: { role: "r" },
    AuthRoleDeleteRequest: { role: "r" },
    AuthRoleGrantPermissionRequest: { name: "r", perm: { key: "k" } },
    AuthRoleRevokePermissionRequest: { role: "r", ...range },
    LockRequest: { name: "c", lease: fixtureLease },
    UnlockRequest: { key: "c/0" },
    CampaignRequest: { name: "c", lease: fixtureLease },
    ProclaimRequest: { leader },
    ResignRequest: { leader },
    LeaderRequest: { name: "e" },
    PrefixQuota: { prefix: "k", keys: 1000n },
    TenantRate: { prefix: "k", per_second: 1000n },
    RoleInclusion: { role: "r", included: "root" },
    AnonymousRole: { role: "r" },
    UsageRequest: { separator: "/" },
  };
  return table[name.slice(name.lastIndexOf(".") + 1)] ?? {};
}

const validFields = (type: MessageDescriptor, context: Context): Fields => fieldsOf(type, validValues(type, context));

/** Returns the other fields of `type` without which the server would ignore `field`. */
function companionsOf(type: MessageDescriptor, field: FieldDescriptor): Fields {
  if (field.name === "failure") return fieldsOf(type, { compare: { key: "k" } });
  // The operands of a Compare are numbered from 4, in the order of its targets.
  if (field.oneof === "targetUnion") return fieldsOf(type, { target: BigInt(field.number - 4) });
  return [];
}

/** Computes the new occurrences of a field from its current ones. */
type Replace = (current: Fields, context: Context) => Fields;

/** Returns a message of `type` in which the field at `path` is replaced. Missing parents get their valid values. */
function replaceAt(
  type: MessageDescriptor,
  fields: Fields,
  [field, ...rest]: readonly FieldDescriptor[],
  replace: (current: Fields) => Fields,
  context: Context,
): Fields {
  const current = fields.filter(([other]) => other === field);
  const isReplaced = ([other]: Entry): boolean => other === field || (other.oneof ?? null) === field!.oneof;
  const others = fields.filter((entry) => !isReplaced(entry));
  const companions = companionsOf(type, field!).filter(([added]) => !others.some(([other]) => other === added));
  if (rest.length === 0) return [...others, ...companions, ...replace(current)];
  const child = current[0]?.[1];
  const inner = isFields(child) ? child : validFields(field!.message!, context);
  return [...others, ...companions, [field!, replaceAt(field!.message!, inner, rest, replace, context)]];
}

const around = (...limits: readonly number[]): number[] => limits.flatMap((limit) => [limit - 1, limit, limit + 1]);

/** Limits of bcrypt's passwords, of a tenant's prefix, of LMDB's keys and of bbolt's keys. */
export const lengths = around(72, 1024, 1978, 32_768);

/** The limits of the integer types, and the maximum TTL of a lease. */
export const integers: readonly bigint[] = [
  ...[0n, 2n ** 31n, 2n ** 32n, 9_000_000_000n, 2n ** 53n, 2n ** 63n].flatMap((limit) => [
    limit - 1n,
    limit,
    limit + 1n,
  ]),
  -(2n ** 53n) - 1n,
  -(2n ** 63n),
  2n ** 64n - 1n,
];

/** Short texts, with one character per byte. */
const texts: Readonly<Record<string, string>> = {
  empty: "",
  "a zero byte": "\0",
  "invalid UTF-8": "\xff\xfe",
  "truncated UTF-8": "a\xe2\x82",
  "an encoded surrogate": "\xed\xa0\x80",
  "a byte order mark": "\xef\xbb\xbfu",
  "a replacement character": "\xef\xbf\xbd",
  "an astral character": "\xf0\x90\x80\x80",
  "control characters": '\r\n"\\<\xe2\x80\xa8',
  "a property of every object": "__proto__",
};

/** --max-txn-ops. */
const txnOpsMax = 128;
/** Maximum nesting depth in protobuf and JSON. */
const depthMax = 10_000;
/** By how much a gRPC message may exceed --max-request-bytes. */
const grpcOverheadBytes = 512 << 10;

function scalarsOf({ type, enum: names }: FieldDescriptor): (readonly [label: string, value: bigint | Buffer])[] {
  if (type === "message") return [];
  if (type === "string" || type === "bytes") {
    return [
      ...Object.entries(texts).map(([label, text]) => [label, Buffer.from(text, "latin1")] as const),
      ...lengths.map((length) => [`${length} bytes`, Buffer.alloc(length, "n")] as const),
    ];
  }
  const known = type === "bool" ? [0, 1] : [...(names?.byNumber.keys() ?? [])];
  const unknown = [BigInt(known.length), 31n, -1n, 2n ** 31n - 1n, 2n ** 32n + 1n, 2n ** 63n];
  return (known.length === 0 ? integers : [...known.map(BigInt), ...unknown]).map((value) => [String(value), value]);
}

/** Returns a transaction with `depth` levels. It is encoded directly, because recursion would overflow the stack. */
function nestedTxn(depth: number): Encoded {
  const tagOf = (type: MessageDescriptor, name: string): Buffer => varint(type.byName.get(name)!.number * 8 + 2);
  const heads: Buffer[] = [];
  let length = 0;
  for (let level = 1; level < depth; level++) {
    for (const tag of [tagOf(RequestOpDescriptor, "request_txn"), tagOf(TxnRequestDescriptor, "success")]) {
      heads.push(Buffer.concat([tag, varint(length)]));
      length += heads.at(-1)!.length;
    }
  }
  const json = `${'{"success":[{"request_txn":'.repeat(depth - 1)}{}${"}]}".repeat(depth - 1)}`;
  return { wire: Buffer.concat(heads.toReversed()), json };
}

/** Returns a field that the schema lacks. In JSON, it holds `depth` nested arrays. */
function unknownField(depth: number): Entry {
  const field = { ...TxnRequestDescriptor.fields[0]!, number: 2 ** 29 - 1, name: "unknown", repeated: false };
  return [field, { wire: Buffer.alloc(depth), json: "[".repeat(depth) + "]".repeat(depth) }];
}

/** Returns the replacement that keeps a field, and gives it a value other than the default if it is absent. */
function validOf(field: FieldDescriptor): Replace {
  const { message } = field;
  const scalar = field.type === "bytes" || field.type === "string" ? Buffer.of(0) : 1n;
  return (current, context) =>
    current.length > 0 ? current : [[field, message ? validFields(message, context) : scalar]];
}

/** Returns the encodings of a field of `type` that protobuf allows, but that Go's encoders never produce. */
function encodingsOf(type: MessageDescriptor, field: FieldDescriptor): (readonly [label: string, replace: Replace])[] {
  const valid = validOf(field);
  const from =
    (change: (entry: Entry, context: Context) => Fields): Replace =>
    (current, context) =>
      change(valid(current, context)[0]!, context);
  const isVarint = !["bytes", "string", "message"].includes(field.type);
  const empty: Entry = [field, field.message ? [] : isVarint ? 0n : Buffer.alloc(0)];
  const encodings: (readonly [string, Replace])[] = [
    ["as an explicit default", () => [empty]],
    ["before its default", from((entry) => [entry, empty])],
    ["after its default", from((entry) => [empty, entry])],
    ["with overlong varints", from(([, value]) => [[field, value, "overlong"]])],
  ];
  const mistyped: Entry = [{ ...field, name: "unknown" }, isVarint ? Buffer.of(1) : 1n];
  if (!storesUnknownFields(type)) encodings.push(["with another wire type", from((entry) => [entry, mistyped])]);
  const split = ([, value]: Entry): Fields =>
    isFields(value) ? value.map((part) => [field, [part]]) : [[field, value]];
  if (field.message !== undefined) encodings.push(["in parts", from(split)]);
  for (const other of type.fields.filter((each) => each !== field && (each.oneof ?? null) === field.oneof))
    encodings.push([`around ${other.name}`, from((entry, context) => [entry, ...validOf(other)([], context), entry])]);
  return encodings.map(([label, replace]) => [`${encodedLabel} ${label}`, replace]);
}

/** The word in the label of each case that exists only in protobuf's wire format, and not in JSON. */
export const encodedLabel = "wire-encoded";

/** etcd stores the unknown fields of a permission and of a user's options, which etcd-ts drops. */
const storesUnknownFields = ({ name }: MessageDescriptor): boolean => name.startsWith("authpb.");

/** Returns the replacements for one field. */
function replacementsOf(field: FieldDescriptor): (readonly [label: string, replace: Replace])[] {
  const { message, repeated, name } = field;
  const scalars = scalarsOf(field);
  const valid = validOf(field);
  const replacements: (readonly [string, Replace])[] = [
    ["absent", () => []],
    ["twice", (current, context) => [...valid(current, context), ...valid(current, context)]],
    ...scalars.map(([label, value]) => [label, () => [[field, value]]] as const satisfies readonly [string, Replace]),
  ];
  if (message !== undefined) replacements.push(["empty", () => [[field, []]]]);
  if (message !== undefined && !storesUnknownFields(message)) {
    const extended: Replace = (_, context) => [[field, [...validFields(message, context), unknownField(1)]]];
    replacements.push(["with an unknown field", extended]);
  }
  for (const count of repeated ? around(txnOpsMax) : [])
    replacements.push([
      `${count} times`,
      (current, context) => Array.from({ length: count }, () => valid(current, context)[0]!),
    ]);
  // A level of transactions takes two levels of messages.
  for (const depth of message === TxnRequestDescriptor ? around(txnOpsMax, Math.floor(depthMax / 3), depthMax / 2) : [])
    replacements.push([`${depth} levels`, () => [[field, nestedTxn(depth)]]]);
  // Other values fail to parse as URLs, and would never be stored.
  for (const [label, value] of name === "peerURLs" ? scalars : []) {
    const urlOf = ({ peerUrl, serial }: Context): Buffer => Buffer.from(`${peerUrl}?${serial}`);
    replacements.push([
      `a URL with ${label}`,
      (_, context) => [[field, Buffer.concat([urlOf(context), value as Buffer])]],
    ]);
  }
  if (name === "peerURLs")
    replacements.push([
      "a URL with port 65536",
      (_, { serial }) => [[field, Buffer.from(`http://127.0.0.1:65536?${serial}`)]],
    ]);
  return replacements;
}

/** Returns the paths of all fields of a message, without descending into a message of an enclosing type. */
function pathsOf(type: MessageDescriptor, outer: readonly MessageDescriptor[] = []): FieldDescriptor[][] {
  return type.fields.flatMap((field) => {
    const { message } = field;
    const isLeaf = message === undefined || message === type || outer.includes(message);
    return [[field], ...(isLeaf ? [] : pathsOf(message, [...outer, type]).map((path) => [field, ...path]))];
  });
}

/** Returns the mutations that fill a string or bytes field until the request reaches a size limit. */
function sizeMutationsOf(type: MessageDescriptor, path: readonly FieldDescriptor[], name: string): Mutation[] {
  const field = path.at(-1)!;
  if (field.type !== "string" && field.type !== "bytes") return [];
  const sized = (label: string, bytesOf: (context: Context) => number): Mutation => ({
    label: `${name}: ${label}`,
    isAtSizeLimit: true,
    apply: (request, context) => {
      const filled = (length: number): Fields =>
        replaceAt(type, request, path, () => [[field, Buffer.alloc(length, "n")]], context);
      const bytes = bytesOf(context);
      return filled(2 * bytes - wireOf(filled(bytes)).length);
    },
  });
  return [
    // The request ID in an entry has one of two lengths.
    ...[-2, -1, 0, 1].map((by) => sized(`entry limit ${by}`, (it) => it.requestBytesMax - it.entryOverheadBytes + by)),
    ...around(0).map((by) => sized(`gRPC limit ${by}`, (it) => it.requestBytesMax + grpcOverheadBytes + by)),
  ];
}

function mutationsOf(type: MessageDescriptor): Mutation[] {
  const ofFields = pathsOf(type).flatMap((path) => {
    const name = path.map((field) => field.name).join(".");
    const field = path.at(-1)!;
    const replacements = [...replacementsOf(field), ...encodingsOf(path.at(-2)?.message ?? type, field)];
    const replaced = replacements.map(([label, replace]): Mutation => ({
      label: `${name}: ${label}`,
      apply: (request, context) => replaceAt(type, request, path, (current) => replace(current, context), context),
    }));
    return [...replaced, ...sizeMutationsOf(type, path, name)];
  });
  const ofUnknownField = [1, ...around(depthMax - 1)].map((depth): Mutation => ({
    label: `an unknown field with ${depth} levels`,
    apply: (request) => [...request, unknownField(depth)],
  }));
  return [...ofFields, ...ofUnknownField];
}

function caseOf(method: MethodDescriptor, mutations: readonly Mutation[]): Case {
  return {
    method,
    label: `${method.path} ${mutations.map(({ label }) => label).join(" and ")}`,
    isAtSizeLimit: mutations.some(({ isAtSizeLimit }) => isAtSizeLimit === true),
    build: (context) =>
      mutations.reduce((request, { apply }) => apply(request, context), validFields(method.request, context)),
  };
}

/** Returns every case with one mutation, and `pairs` random cases with two. */
export function requestCases(prng: Prng, pairs: number): Case[] {
  const all = methods.map((method) => ({ method, mutations: mutationsOf(method.request) }));
  const singles = all.flatMap(({ method, mutations }) =>
    mutations.map((mutation) => ({ method, mutation, mutations })),
  );
  const small = singles.filter(({ mutation }) => mutation.isAtSizeLimit !== true);
  const paired = Array.from({ length: pairs }, () => {
    const { method, mutation, mutations } = prng.pick(small);
    return caseOf(method, [mutation, prng.pick(mutations.filter(({ isAtSizeLimit }) => isAtSizeLimit !== true))]);
  });
  return [...singles.map(({ method, mutation }) => caseOf(method, [mutation])), ...paired];
}
