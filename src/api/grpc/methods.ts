/**
 * The table of served RPCs, in method index order. For any other method the edge returns Unimplemented, as grpc-go
 * does.
 */
import { type EtcdError, unmarshalMessageError, unmarshalRequestError } from "../../proto/errors/index.js";
import { methods as allMethods, type MethodDescriptor } from "../../proto/index.js";
import type { ApplyHandler } from "../../server/index.js";

/**
 * Some of an RPC's calls. "serializable" applies to Range and MemberList. "serializableOrHealth" adds the read with which
 * `etcdctl endpoint health` tests a member.
 */
export type Scope = "all" | "none" | "serializable" | "serializableOrHealth";

/** What the member needs to know about an RPC, other than its schema and its handler. */
interface Traits {
  /** The thread or service that receives the later events of a call, such as its cancellation. */
  readonly owner: "apply" | "http" | "auth" | "leases" | "snapshots" | "cluster" | "health";
  /** The code that serves the calls that reach the apply thread without a Raft entry. */
  readonly applyHandler: ApplyHandler | undefined;
  /** The calls that are served in each of these roles and standings. See `MemberStatus`. */
  readonly onLearner: Scope;
  readonly onServingLearner: Scope;
  readonly whileDisputed: Scope;
  readonly whileQuarantined: Scope;
  /** The calls that concern this member or need no peer. A withdrawn member does not ask their clients to move. */
  readonly local: Scope;
  /** Whether a call may wait for as long as its client does, without any further request. */
  readonly isEndless: boolean;
  /** Whether a call is a stream that stays open until its client ends it. A shutdown does not wait for it. */
  readonly isSubscription: boolean;
  /** Whether the request reads or writes keys, to whose prefix its load is attributed. */
  readonly namesKeys: boolean;
  /** etcd's name for the span of the operation, if it has one. */
  readonly span: string | undefined;
}

const defaults: Traits = {
  owner: "apply",
  applyHandler: undefined,
  onLearner: "none",
  onServingLearner: "all",
  whileDisputed: "none",
  whileQuarantined: "none",
  local: "none",
  isEndless: false,
  isSubscription: false,
  namesKeys: false,
  span: undefined,
};

/** Describes the member without returning its keys. */
const diagnostic = { whileDisputed: "all", whileQuarantined: "all", local: "all" } as const;
/** Lets an operator end a dispute, as long as the member takes part in Raft. */
const endsDispute = { whileDisputed: "all" } as const;
/** Changes the cluster's members or its version. */
const changesCluster = { owner: "cluster", onServingLearner: "none" } as const;

const table = {
  "/etcdserverpb.KV/Range": {
    applyHandler: "range",
    namesKeys: true,
    span: "range",
    onLearner: "serializable",
    local: "serializableOrHealth",
  },
  "/etcdserverpb.KV/Put": { namesKeys: true, span: "put" },
  "/etcdserverpb.KV/DeleteRange": { namesKeys: true, span: "delete_range" },
  "/etcdserverpb.KV/Txn": { applyHandler: "txn", namesKeys: true, span: "txn" },
  "/etcdserverpb.KV/RangeStream": { applyHandler: "rangeStream", namesKeys: true },
  "/etcdserverpb.KV/Compact": { span: "compact" },
  "/etcdserverpb.Lease/LeaseGrant": { span: "lease_grant" },
  "/etcdserverpb.Lease/LeaseRevoke": { span: "lease_revoke" },
  "/etcdserverpb.Lease/LeaseKeepAlive": { owner: "leases", isSubscription: true },
  "/etcdserverpb.Lease/LeaseTimeToLive": {},
  "/etcdserverpb.Lease/LeaseLeases": {},
  "/etcdserverpb.Maintenance/Alarm": {},
  "/etcdserverpb.Maintenance/Status": { ...diagnostic, applyHandler: "status", onLearner: "all" },
  "/etcdserverpb.Maintenance/Hash": { ...diagnostic, applyHandler: "hash" },
  "/etcdserverpb.Maintenance/HashKV": { ...diagnostic, applyHandler: "hashKv" },
  "/etcdserverpb.Maintenance/Snapshot": { owner: "snapshots", onLearner: "all", local: "all" },
  "/etcdserverpb.Maintenance/Defragment": { applyHandler: "defragment", local: "all" },
  "/etcdserverpb.Maintenance/MoveLeader": { ...endsDispute, owner: "cluster", local: "all" },
  "/etcdserverpb.Maintenance/Downgrade": changesCluster,
  "/etcdserverpb.Cluster/MemberList": {
    ...endsDispute,
    applyHandler: "memberList",
    whileQuarantined: "serializable",
    local: "serializable",
  },
  "/etcdserverpb.Cluster/MemberAdd": changesCluster,
  "/etcdserverpb.Cluster/MemberRemove": { ...changesCluster, ...endsDispute },
  "/etcdserverpb.Cluster/MemberUpdate": changesCluster,
  "/etcdserverpb.Cluster/MemberPromote": changesCluster,
  "/etcdserverpb.Auth/Authenticate": { ...endsDispute, applyHandler: "authenticate", owner: "auth" },
  "/etcdserverpb.Auth/AuthStatus": { applyHandler: "authStatus" },
  "/etcdserverpb.Auth/AuthEnable": {},
  "/etcdserverpb.Auth/AuthDisable": {},
  "/etcdserverpb.Auth/UserAdd": {},
  "/etcdserverpb.Auth/UserGet": { applyHandler: "userGet" },
  "/etcdserverpb.Auth/UserList": { applyHandler: "userList" },
  "/etcdserverpb.Auth/UserDelete": {},
  "/etcdserverpb.Auth/UserChangePassword": {},
  "/etcdserverpb.Auth/UserGrantRole": {},
  "/etcdserverpb.Auth/UserRevokeRole": {},
  "/etcdserverpb.Auth/RoleAdd": {},
  "/etcdserverpb.Auth/RoleGet": { applyHandler: "roleGet" },
  "/etcdserverpb.Auth/RoleList": { applyHandler: "roleList" },
  "/etcdserverpb.Auth/RoleDelete": {},
  "/etcdserverpb.Auth/RoleGrantPermission": { applyHandler: "grant" },
  "/etcdserverpb.Auth/RoleRevokePermission": {},
  "/etcdserverpb.Watch/Watch": { applyHandler: "watch", isEndless: true, isSubscription: true },
  "/tenantspb.Tenants/Change": {},
  "/tenantspb.Tenants/List": { applyHandler: "tenantList" },
  "/usagepb.Usage/List": { applyHandler: "usage" },
  "/loadpb.Load/List": { onLearner: "all", local: "all" },
  "/withdrawalpb.Withdrawal/Drain": { owner: "cluster", local: "all" },
  "/withdrawalpb.Withdrawal/Undrain": { owner: "cluster", local: "all" },
  "/replacementpb.Replacement/Replace": changesCluster,
  "/replacementpb.Replacement/Abandon": changesCluster,
  "/replacementpb.Replacement/Readiness": { owner: "cluster" },
  "/v3lockpb.Lock/Lock": { owner: "http", isEndless: true },
  "/v3lockpb.Lock/Unlock": { owner: "http" },
  "/v3electionpb.Election/Campaign": { owner: "http", isEndless: true },
  "/v3electionpb.Election/Proclaim": { owner: "http" },
  "/v3electionpb.Election/Leader": { owner: "http" },
  "/v3electionpb.Election/Observe": { owner: "http", isEndless: true, isSubscription: true },
  "/v3electionpb.Election/Resign": { owner: "http" },
  "/grpc.health.v1.Health/Check": diagnostic,
  "/grpc.health.v1.Health/List": diagnostic,
  "/grpc.health.v1.Health/Watch": { ...diagnostic, owner: "health", isSubscription: true },
} as const satisfies Record<string, Partial<Traits>>;

/** Path of a served RPC. */
export type ServedPath = keyof typeof table;
/** Path of an RPC that the HTTP thread serves. */
export type HandedOverPath = { [P in ServedPath]: (typeof table)[P] extends { owner: "http" } ? P : never }[ServedPath];

export type ServedMethod = MethodDescriptor & Traits;

/** Served RPCs by method index. */
export const servedMethods: readonly ServedMethod[] = Object.entries(table).map(([path, traits]) => {
  const found = allMethods.find((method) => method.path === path);
  if (found === undefined) throw new Error(`no .proto file describes ${path}`);
  return { ...found, ...defaults, ...traits };
});

/** Index of `path` in the table. */
export function methodIndex(path: ServedPath): number {
  return servedMethods.findIndex((method) => method.path === path);
}

/**
 * Returns the error for a message that failed to parse with the reason `text`. grpc-go words it differently for
 * streaming methods.
 */
export function unmarshalError(index: number, text: string): EtcdError {
  const { clientStreams, serverStreams } = servedMethods[index]!;
  return clientStreams || serverStreams ? unmarshalMessageError(text) : unmarshalRequestError(text);
}

/** Returns the edge's code for the kind of method: 0 unary, 1 client streaming, 2 server streaming, 3 bidirectional. */
export function methodKind(method: MethodDescriptor): 0 | 1 | 2 | 3 {
  if (method.clientStreams) return method.serverStreams ? 3 : 1;
  return method.serverStreams ? 2 : 0;
}
