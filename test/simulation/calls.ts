/** Recognizes the errors that the simulation's clients expect. */
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { ErrDiverged, ErrNoLeader, ErrNotSupportedForLearner, GrpcCode } from "../../src/proto/errors/index.js";

/** Returns whether the reply is the error for a call that requires a leader when none is known. */
export function isNoLeader(reply: Reply | null): boolean {
  return reply?.code === GrpcCode.Unavailable && reply.text === ErrNoLeader.message;
}

/** Returns whether the member has rejected the call because of its own state, without looking at the request. */
export function isNotAdmitted(reply: Reply | null): boolean {
  return isNoLeader(reply) || reply?.text === ErrNotSupportedForLearner.message || reply?.text === ErrDiverged.message;
}

/** Returns whether the reply is the error for a write that would exceed a prefix quota. */
export function isOverQuota(reply: Reply | null): boolean {
  return reply?.code === GrpcCode.ResourceExhausted && reply.text.includes(" have a quota of ");
}
