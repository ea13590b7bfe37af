/**
 * Admission checks that run before a request is parsed. They are the checks of etcd's interceptors, in the same order.
 */
import {
  ErrInvalidClientApiVersion,
  ErrNoLeader,
  ErrNotCapable,
  ErrNotSupportedForLearner,
  type EtcdError,
} from "../../proto/errors/index.js";
import { latin1Of } from "../../platform/base/index.js";
import { type CallBatchReader, CallFlag } from "../../platform/native/index.js";
import type { MemberCore } from "../../server/index.js";
import {
  decodeMemberListRequest,
  decodeRangeRequest,
  MemberListRequestDescriptor,
  RangeRequestDescriptor,
  validate,
} from "../../proto/index.js";
import { servedMethods } from "./methods.js";

/**
 * Returns the error with which to reject a new call or stream, or null to admit it. `flags` are the call's flags.
 * `isUnsupportedOnLearner` is true if this member is a learner and learners do not serve the call.
 */
export function admissionError(
  core: Pick<MemberCore, "clusterVersion" | "leader">,
  flags: number,
  isUnsupportedOnLearner: boolean,
): EtcdError | null {
  if (core.clusterVersion === null) return new ErrNotCapable();
  if (isUnsupportedOnLearner) return new ErrNotSupportedForLearner();
  if ((flags & CallFlag.BadClientApiVersion) !== 0) return new ErrInvalidClientApiVersion();
  if ((flags & CallFlag.RequireLeader) !== 0 && core.leader === 0n) return new ErrNoLeader();
  return null;
}

/**
 * Returns true if every learner serves the current call: Status, Snapshot, Load and serializable ranges, which need no
 * peers.
 */
function isServedByLearners({ method, bytes, messageStart, messageEnd }: CallBatchReader): boolean {
  const { path } = servedMethods[method]!;
  if (path === "/etcdserverpb.Maintenance/Status" || path === "/etcdserverpb.Maintenance/Snapshot") return true;
  if (path === "/loadpb.Load/List") return true;
  if (path !== "/etcdserverpb.KV/Range") return false;
  // Admit a malformed request, so that the client gets the parse error.
  if (validate(RangeRequestDescriptor, bytes, messageStart, messageEnd) !== undefined) return true;
  return decodeRangeRequest(bytes, messageStart, messageEnd).serializable;
}

/** Whether each method changes the cluster's members or its version. */
const changesCluster = servedMethods.map(({ path }) =>
  /\.Cluster\/(?!MemberList$)|\/(Downgrade|Replace|Abandon)$/.test(path),
);

/** Returns true if this member is a learner that must reject the current call. */
export function isRejectedAsLearner({ cluster: { view } }: MemberCore, record: CallBatchReader): boolean {
  // A member that a replacement has demoted still has clients, and clientv3 gives up a watch that a learner rejects.
  if (view.local?.isLearner !== true || view.local.replacedBy !== undefined) return false;
  return view.isServingLearner ? changesCluster[record.method]! : !isServedByLearners(record);
}

/** The calls that describe a member without returning its keys, and that need no peers. */
const diagnosticPaths = /\/(Status|Hash|HashKV)$|^\/grpc\.health\./;
/** The calls with which an operator can end a dispute, as long as the member takes part in Raft. */
const membershipPaths = /\/(Authenticate|MemberList|MemberRemove|MoveLeader)$/;

/** Returns true if a diverged member serves the current call. */
export function isServedWhileDiverged(
  { isQuarantined }: Pick<MemberCore, "isQuarantined">,
  record: CallBatchReader,
): boolean {
  const { path } = servedMethods[record.method]!;
  if (diagnosticPaths.test(path)) return true;
  if (!isQuarantined) return membershipPaths.test(path);
  return isSerializableMemberList(record);
}

/** The calls that act on the member that receives them. */
const maintenancePaths = /\/(Defragment|MoveLeader|Drain|Undrain)$/;

/** Returns true if the current call concerns this member, or needs no peer, so that its client has no reason to move. */
export function isServedWhileWithdrawn(record: CallBatchReader): boolean {
  const { path } = servedMethods[record.method]!;
  return (
    diagnosticPaths.test(path) ||
    maintenancePaths.test(path) ||
    isServedByLearners(record) ||
    isSerializableMemberList(record) ||
    isHealthRead(record)
  );
}

/** Returns true for the read with which `etcdctl endpoint health` tests a member. */
function isHealthRead({ method, bytes, messageStart, messageEnd }: CallBatchReader): boolean {
  if (servedMethods[method]!.path !== "/etcdserverpb.KV/Range") return false;
  // `isServedByLearners` has accepted every malformed request.
  const { key, rangeEnd } = decodeRangeRequest(bytes, messageStart, messageEnd);
  return rangeEnd.length === 0 && latin1Of(key) === "health";
}

function isSerializableMemberList({ method, bytes, messageStart, messageEnd }: CallBatchReader): boolean {
  if (servedMethods[method]!.path !== "/etcdserverpb.Cluster/MemberList") return false;
  if (validate(MemberListRequestDescriptor, bytes, messageStart, messageEnd) !== undefined) return true;
  return !decodeMemberListRequest(bytes, messageStart, messageEnd).linearizable;
}
