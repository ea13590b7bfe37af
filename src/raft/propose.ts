/**
 * How a leader accepts proposals (paper §5.3), and how it validates a configuration change before appending it (thesis
 * §4.1: one change at a time).
 */
import { copyOf, EntryBatch, EntryType } from "../platform/base/index.js";
import { isEmptyConfChange } from "./conf-change-codec.js";
import { isJoint } from "./conf-change.js";
import { payloadSize } from "./entry-size.js";
import type { Message } from "./message.js";
import type { Raft, StepResult } from "./raft.js";
import { broadcastAppend } from "./replication.js";
import { none } from "./types.js";

export function handleProposal(raft: Raft, m: Message): StepResult {
  if (raft.tracker.progressOf(raft.id) === undefined) return "notMember";
  if (raft.leadTransferee !== none) return "leaderTransfer";
  return propose(raft, m.entries);
}

function propose(raft: Raft, proposed: readonly EntryBatch[]): StepResult {
  const before = raft.pendingConfIndex;
  const entries = checkConfChanges(raft, proposed);
  const size = payloadSize(entries);
  // A proposal of any size is accepted when nothing is uncommitted. An empty proposal is always accepted, because
  // leaving a joint configuration must not fail.
  const exceedsLimit = raft.uncommittedSize + size > raft.config.maxUncommittedSize;
  if (raft.uncommittedSize > 0 && size > 0 && exceedsLimit) {
    raft.pendingConfIndex = before;
    return "uncommittedLimit";
  }
  raft.uncommittedSize += size;
  raft.appendAsLeader(entries);
  broadcastAppend(raft);
  return "ok";
}

/** Returns the batches with rejected configuration changes replaced by empty entries. */
function checkConfChanges(raft: Raft, proposed: readonly EntryBatch[]): readonly EntryBatch[] {
  let checked: EntryBatch[] | null = null;
  let next = raft.log.lastIndex + 1;
  for (let i = 0; i < proposed.length; i++) {
    const batch = proposed[i]!;
    const rejected = hasConfChange(batch) ? rejectedChanges(raft, batch, next) : [];
    if (rejected.length > 0) {
      checked ??= [...proposed];
      checked[i] = withoutEntries(batch, rejected);
    }
    next += batch.count;
  }
  return checked ?? proposed;
}

function hasConfChange(batch: EntryBatch): boolean {
  for (let i = 0; i < batch.count; i++) {
    if (batch.types[i] !== EntryType.Normal) return true;
  }
  return false;
}

/**
 * Returns the positions in `batch` of the configuration changes that must not be appended now. Sets `pendingConfIndex`
 * to the last accepted change.
 */
function rejectedChanges(raft: Raft, batch: EntryBatch, firstIndex: number): number[] {
  const rejected: number[] = [];
  for (let i = 0; i < batch.count; i++) {
    const type = batch.types[i]! as EntryType;
    if (type === EntryType.Normal) continue;
    const data = batch.dataOf(batch.firstIndex + i);
    const fault = confChangeRejectionReason(raft, isEmptyConfChange(type, data) === true);
    if (fault === null || raft.config.disableConfChangeValidation === true) {
      raft.pendingConfIndex = firstIndex + i;
    } else {
      raft.logger.info("ignoring configuration change", { fault, pending: raft.pendingConfIndex });
      rejected.push(i);
    }
  }
  return rejected;
}

function confChangeRejectionReason(raft: Raft, leavesJoint: boolean): string | null {
  const joint = isJoint(raft.tracker.confState);
  if (raft.hasPendingConfChange) return "possible unapplied conf change";
  if (joint && !leavesJoint) return "must transition out of joint config first";
  if (!joint && leavesJoint) return "not in joint state; refusing empty conf change";
  return null;
}

/** Returns a copy of `batch` in which the entries at the given positions are empty normal entries. */
function withoutEntries(batch: EntryBatch, positions: readonly number[]): EntryBatch {
  const types = copyOf(batch.types);
  const ends = new Uint32Array(batch.count);
  const kept: Uint8Array[] = [];
  let end = 0;
  for (let i = 0; i < batch.count; i++) {
    if (positions.includes(i)) {
      types[i] = EntryType.Normal;
    } else {
      const data = batch.dataOf(batch.firstIndex + i);
      kept.push(data);
      end += data.length;
    }
    ends[i] = end;
  }
  const bytes = new Uint8Array(end);
  let at = 0;
  for (const data of kept) {
    bytes.set(data, at);
    at += data.length;
  }
  return new EntryBatch({ term: batch.term, firstIndex: batch.firstIndex, types, ends, bytes });
}
