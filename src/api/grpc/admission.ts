/** What a call is refused for before anything of its request is looked at: what etcd's interceptors check, in order. */
import {
  ErrInvalidClientApiVersion,
  ErrNoLeader,
  ErrNotCapable,
  ErrNotSupportedForLearner,
  type EtcdError,
} from "../../proto/errors/index.js";
import { type CallBatchReader, CallFlag } from "../../platform/native/index.js";
import type { MemberCore } from "../../server/index.js";
import { decodeRangeRequest, RangeRequestDescriptor, validate } from "../../proto/index.js";
import { servedMethods } from "./methods.js";

/**
 * Null: the call or stream that has just come goes on. `flags` are the call's; `isKeptFromLearner`: the member is a
 * learner, and learners do not serve this.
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
 * Whether a learner answers the call that the reader stands at: it answers what it can without the others, and hands
 * out its data.
 */
export function isServedByLearners({ method, bytes, messageStart, messageEnd }: CallBatchReader): boolean {
  const { path } = servedMethods[method]!;
  if (path === "/etcdserverpb.Maintenance/Status" || path === "/etcdserverpb.Maintenance/Snapshot") return true;
  if (path !== "/etcdserverpb.KV/Range") return false;
  // What cannot be parsed is said to be so.
  if (validate(RangeRequestDescriptor, bytes, messageStart, messageEnd) !== undefined) return true;
  return decodeRangeRequest(bytes, messageStart, messageEnd).serializable;
}
