/**
 * The table of served RPCs, in method index order. For any other method the edge returns Unimplemented, as grpc-go
 * does.
 */
import { type EtcdError, unmarshalMessageError, unmarshalRequestError } from "../../proto/errors/index.js";
import { methods as allMethods, type MethodDescriptor } from "../../proto/index.js";

const handedOverPaths = [
  "/v3lockpb.Lock/Lock",
  "/v3lockpb.Lock/Unlock",
  "/v3electionpb.Election/Campaign",
  "/v3electionpb.Election/Proclaim",
  "/v3electionpb.Election/Leader",
  "/v3electionpb.Election/Observe",
  "/v3electionpb.Election/Resign",
] as const;

/** Path of an RPC that the HTTP thread serves. */
export type HandedOverPath = (typeof handedOverPaths)[number];

const servedPaths = [
  "/etcdserverpb.KV/Range",
  "/etcdserverpb.KV/Put",
  "/etcdserverpb.KV/DeleteRange",
  "/etcdserverpb.KV/Txn",
  "/etcdserverpb.KV/RangeStream",
  "/etcdserverpb.KV/Compact",
  "/etcdserverpb.Lease/LeaseGrant",
  "/etcdserverpb.Lease/LeaseRevoke",
  "/etcdserverpb.Lease/LeaseKeepAlive",
  "/etcdserverpb.Lease/LeaseTimeToLive",
  "/etcdserverpb.Lease/LeaseLeases",
  "/etcdserverpb.Maintenance/Alarm",
  "/etcdserverpb.Maintenance/Status",
  "/etcdserverpb.Maintenance/Hash",
  "/etcdserverpb.Maintenance/HashKV",
  "/etcdserverpb.Maintenance/Snapshot",
  "/etcdserverpb.Maintenance/Defragment",
  "/etcdserverpb.Maintenance/MoveLeader",
  "/etcdserverpb.Maintenance/Downgrade",
  "/etcdserverpb.Cluster/MemberList",
  "/etcdserverpb.Cluster/MemberAdd",
  "/etcdserverpb.Cluster/MemberRemove",
  "/etcdserverpb.Cluster/MemberUpdate",
  "/etcdserverpb.Cluster/MemberPromote",
  "/etcdserverpb.Auth/Authenticate",
  "/etcdserverpb.Auth/AuthStatus",
  "/etcdserverpb.Auth/AuthEnable",
  "/etcdserverpb.Auth/AuthDisable",
  "/etcdserverpb.Auth/UserAdd",
  "/etcdserverpb.Auth/UserGet",
  "/etcdserverpb.Auth/UserList",
  "/etcdserverpb.Auth/UserDelete",
  "/etcdserverpb.Auth/UserChangePassword",
  "/etcdserverpb.Auth/UserGrantRole",
  "/etcdserverpb.Auth/UserRevokeRole",
  "/etcdserverpb.Auth/RoleAdd",
  "/etcdserverpb.Auth/RoleGet",
  "/etcdserverpb.Auth/RoleList",
  "/etcdserverpb.Auth/RoleDelete",
  "/etcdserverpb.Auth/RoleGrantPermission",
  "/etcdserverpb.Auth/RoleRevokePermission",
  "/etcdserverpb.Watch/Watch",
  "/tenantspb.Tenants/Change",
  "/tenantspb.Tenants/List",
  "/usagepb.Usage/List",
  "/loadpb.Load/List",
  "/withdrawalpb.Withdrawal/Drain",
  "/withdrawalpb.Withdrawal/Undrain",
  "/replacementpb.Replacement/Replace",
  "/replacementpb.Replacement/Abandon",
  "/replacementpb.Replacement/Readiness",
  ...handedOverPaths,
  "/grpc.health.v1.Health/Check",
  "/grpc.health.v1.Health/List",
  "/grpc.health.v1.Health/Watch",
] as const;

/** Path of a served RPC. */
export type ServedPath = (typeof servedPaths)[number];

/** Served RPCs by method index. */
export const servedMethods: readonly MethodDescriptor[] = servedPaths.map((path) => {
  const found = allMethods.find((method) => method.path === path);
  if (found === undefined) throw new Error(`no .proto file describes ${path}`);
  return found;
});

/** Unary RPCs that may block for as long as the client is willing to wait. */
export const blockingPaths: ReadonlySet<string> = new Set<ServedPath>([
  "/v3lockpb.Lock/Lock",
  "/v3electionpb.Election/Campaign",
]);

/** Index of `path` in the table. */
export function methodIndex(path: ServedPath): number {
  return servedPaths.indexOf(path);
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
