/**
 * Decides whether the member serves, holds or rejects a call, from the RPC's row in methods.ts and the member's status.
 * This precedes the parsing of the request. The checks that etcd also has are in its order, because that decides which
 * error a client gets.
 */
import { latin1Of } from "../../platform/base/index.js";
import { type CallBatchReader, CallFlag } from "../../platform/native/index.js";
import {
  ErrDiverged,
  ErrInvalidClientApiVersion,
  ErrNoLeader,
  ErrNotSupportedForLearner,
  ErrWithdrawn,
  type EtcdErrorClass,
} from "../../proto/errors/index.js";
import { decodeMemberListRequest, decodeRangeRequest, RangeRequestDescriptor, validate } from "../../proto/index.js";
import type { MemberCore } from "../../server/index.js";
import { servedMethods, type Scope } from "./methods.js";

/** The facts about a member that decide which calls it serves. */
export interface MemberStatus {
  readonly role: "voter" | "learner" | "servingLearner";
  /** Whether its data may differ from the cluster's ("disputed"), or is known to ("quarantined"). */
  readonly standing: "consistent" | "disputed" | "quarantined";
  readonly isOffline: boolean;
  readonly hasLeader: boolean;
}

/** "hold" lasts until the member has applied the login from which the call's token may come. */
type Admission = "serve" | "hold" | EtcdErrorClass;

type Call = Pick<CallBatchReader, "method" | "flags" | "bytes" | "messageStart" | "messageEnd">;

export function statusOf(core: MemberCore): MemberStatus {
  const { view } = core.cluster;
  const { local } = view;
  // A member that a replacement has demoted still has clients, and clientv3 gives up a watch that a learner rejects.
  const isLearner = local?.isLearner === true && local.replacedBy === undefined;
  return {
    role: !isLearner ? "voter" : view.isServingLearner ? "servingLearner" : "learner",
    standing: !core.isDiverged ? "consistent" : core.isQuarantined ? "quarantined" : "disputed",
    isOffline: core.withdrawal.isOffline,
    hasLeader: core.presumesLeader,
  };
}

export function admissionOf(call: Call, status: MemberStatus, mayTokenBePending: boolean): Admission {
  const { flags } = call;
  // The member's own calls, for health checks and for canceled locks, must work in every role and state.
  const isFromClient = (flags & CallFlag.Root) === 0;
  if (isFromClient && status.isOffline) return ErrWithdrawn;
  if (isFromClient && !standingAllows(status, call)) return ErrDiverged;
  if (isFromClient && !roleAllows(status, call)) return ErrNotSupportedForLearner;
  if ((flags & CallFlag.BadClientApiVersion) !== 0) return ErrInvalidClientApiVersion;
  if ((flags & CallFlag.RequireLeader) !== 0 && !status.hasLeader) return ErrNoLeader;
  return mayTokenBePending ? "hold" : "serve";
}

function standingAllows({ standing }: MemberStatus, call: Call): boolean {
  if (standing === "consistent") return true;
  const { whileDisputed, whileQuarantined } = servedMethods[call.method]!;
  return includes(standing === "disputed" ? whileDisputed : whileQuarantined, call);
}

function roleAllows({ role }: MemberStatus, call: Call): boolean {
  if (role === "voter") return true;
  const { onLearner, onServingLearner } = servedMethods[call.method]!;
  return includes(role === "learner" ? onLearner : onServingLearner, call);
}

/** Returns whether the call concerns this member or needs no peer, so that its client has no reason to move. */
export function isLocalCall(call: Call): boolean {
  return includes(servedMethods[call.method]!.local, call);
}

function includes(scope: Scope, { method, bytes, messageStart: start, messageEnd: end }: Call): boolean {
  if (scope === "all" || scope === "none") return scope === "all";
  const { request } = servedMethods[method]!;
  // Include a malformed request, so that the client gets the parse error.
  if (validate(request, bytes, start, end) !== undefined) return true;
  if (request !== RangeRequestDescriptor) return !decodeMemberListRequest(bytes, start, end).linearizable;
  const { serializable, key, rangeEnd } = decodeRangeRequest(bytes, start, end);
  return serializable || (scope === "serializableOrHealth" && rangeEnd.length === 0 && latin1Of(key) === "health");
}
