/**
 * Applies committed entries to the store and responds to the calls that wait for them. Also serves watches and all
 * calls that need no Raft entry. `write/applier.ts` handles entries, `calls.ts` handles calls, and `apply-loop.ts`
 * shares the thread between them. One iteration of that loop is called a turn.
 *
 * Thread: the apply thread (`apply.worker.ts`). The main thread uses only the message formats and `LeaseAccess`.
 *
 * Invariants:
 * - The same entries produce the same bytes in the backend on every member: no clock, randomness or timer is involved.
 * - consistent_index is stored in the same transaction as the entry's effects. Replaying an entry at or below it
 *   changes no key, and membership is restored from the backend.
 * - Every call that arrives with an entry or a record gets exactly one response.
 * - Imports go in one direction: maintenance → growth → watch → write → read → leases → requests → messages.
 *
 * On the main thread (`server/requests/apply-client.ts`), build a message, then `mailbox.send(writer.bytes,
 * writer.length)`:
 *
 *   const writer = new ApplyMessageWriter();
 *   writer.entries(batch, callIds, 0, raftTerm, startMs);   // committed entries; callIds[i] gets entry i's response
 *   writer.beginCalls(header);                              // ranges, watches, etc., as received from the edge
 *   writer.appendCall(records, start, end);
 *   writer.finishCalls();
 *
 * On the apply thread:
 *
 *   const thread = await ApplyThread.start(init, { fromMain, toMain, reply, post, schedule, clock, … });
 *   thread.wake();                                          // the main thread has sent a message
 */
export {
  ApplyMessageKind,
  ApplyMessageWriter,
  emptyProgress,
  noWaiterCallId,
  readProgress,
  type ApplyProgress,
  type CallsHeader,
} from "./messages/messages.js";
export { InternalCallWriter, InternalOp, Permission } from "./leases/internal-calls.js";
export { readAccessEvents } from "./leases/access-events.js";
export { LeaseAccess, type RenewalCheck } from "./leases/lease-access.js";
export { appliedBefore, readLeaseEvents } from "./leases/lease-events.js";
export { defaultQuotaBytes } from "./messages/control.js";
export type {
  ActiveAlarm,
  AuthState,
  TenantState,
  ApplyInit,
  DatabaseSizes,
  Growth,
  FromApply,
  ProfileResponse,
  RebuildRequest,
  StateSample,
  InstallMark,
  ToApply,
  ToApplyWorker,
} from "./messages/control.js";
export { ApplyThread, type ApplyLimits, type BackendEvents } from "./apply-thread.js";
export { anonymousCaller, callersMax, invalidTokenCaller } from "./requests/authorizer.js";
export { warningShare } from "./growth/growth-monitor.js";
export { bytesOfLatin1 } from "./growth/prefixes.js";
export { containedFileFactor, Quota, quotaBytesOf, isKeyIndexFull, requestCost } from "./write/quota.js";
export type { ApplyHandler, ApplyMethods } from "./messages/control.js";
