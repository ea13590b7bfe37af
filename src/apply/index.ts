/**
 * Apply: what committed entries do to the store, and the answers to those who wait for it; watches; and all calls that
 * need no log. `calls.ts` has the calls, `write/applier.ts` the entries, `apply-loop.ts` the turns in which they share
 * the thread.
 *
 * Thread: a worker of its own (`apply.worker.ts`); main uses only the message formats below.
 * Invariants: the same entries give the same bytes in the backend on every member (no clock, chance or timer);
 * consistent_index is stored in the transaction that holds the entry's effects; an entry at or below it changes
 * no key again, but membership is remembered; every call named with an entry or record gets exactly one answer.
 * Imports run downwards: upkeep → watch → write → read → leases → requests → messages.
 *
 * On main (`server/requests/apply-client.ts`), each message then `mailbox.send(writer.bytes, writer.length)`:
 *
 *   const writer = new ApplyMessageWriter();
 *   writer.entries(batch, callIds, 0, raftTerm, startMs);          // committed; apply answers callIds[i]
 *   writer.beginCalls(header);                                     // ranges, watches, …, as they came from the edge
 *   writer.appendCall(records, start, end);
 *   writer.finishCalls();
 *
 * On the worker:
 *
 *   const thread = await ApplyThread.start(init, { fromMain, toMain, reply, post, schedule, clock, … });
 *   thread.wake();                                                 // main has sent something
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
export { appliedBefore, leaseMessageBytesMax, readLeaseEvents } from "./leases/lease-events.js";
export type {
  ActiveAlarm,
  AuthState,
  TenantState,
  ApplyInit,
  FromApply,
  ProfileResponse,
  RebuildRequest,
  InstallMark,
  ToApplyWorker,
} from "./messages/control.js";
export { ApplyThread } from "./apply-thread.js";
export { anonymousCaller, callersMax, invalidTokenCaller } from "./requests/authorizer.js";
export { Quota, requestCost } from "./write/quota.js";
