/**
 * Validates a message from a peer before Raft processes it. The message comes from another process, so every problem is
 * reported as a result and never as a failed assertion. The rest of raft/ may rely on what is checked here.
 */
import { EntryType, type EntryBatch } from "../platform/base/index.js";
import { isEmptyConfChange } from "./conf-change-codec.js";
import { ConfChangeError, restoreConfState } from "./conf-change.js";
import { entryCount } from "./entry-size.js";
import {
  isLocalType,
  isResponseType,
  localAppendThread,
  localApplyThread,
  MessageType,
  type Message,
} from "./message.js";
import type { Raft, StepResult } from "./raft.js";
import { none, positionMax, type Snapshot } from "./types.js";

const knownTypes: ReadonlySet<number> = new Set(Object.values(MessageType));

/** Returns "ok" if Raft can accept `m` from the network, or else the reason to reject it. */
export function validateMessage(raft: Raft, m: Message): StepResult {
  if (isLocalType(m.type) || m.from === localAppendThread || m.from === localApplyThread) return "localMessage";
  if (!knownTypes.has(m.type) || m.to !== raft.id || m.from === none) return "invalidMessage";
  if (m.from === raft.id && !isForwardable(m.type)) return "invalidMessage";
  if (isResponseType(m.type) && raft.tracker.progressOf(m.from) === undefined) return "unknownPeer";
  if (!isPosition(m.term) || !isPosition(m.index) || !isPosition(m.logTerm)) return "invalidMessage";
  if (!isPosition(m.commit) || !isPosition(m.rejectHint)) return "invalidMessage";
  return isWellFormed(m) ? "ok" : "invalidMessage";
}

/**
 * Returns whether a message of this type is forwarded under the original sender's ID, and so may be routed back to that
 * sender.
 */
function isForwardable(type: MessageType): boolean {
  return type === MessageType.Prop || type === MessageType.ReadIndex || type === MessageType.TransferLeader;
}

function isPosition(value: number): boolean {
  return Number.isInteger(value) && value >= 0 && value < positionMax;
}

function isWellFormed(m: Message): boolean {
  switch (m.type) {
    case MessageType.Prop:
      return m.term === 0 && m.entries.length > 0 && m.entries.every(isProposable);
    case MessageType.ReadIndex:
      return m.term === 0 && entryCount(m.entries) === 1;
    case MessageType.ReadIndexResp:
      return m.term > 0 && entryCount(m.entries) === 1;
    case MessageType.App:
      return m.term > 0 && hasContiguousEntries(m);
    case MessageType.Snap:
      return m.term > 0 && m.snapshot !== null && isRestorable(m.snapshot, m.term);
    case MessageType.PreVoteResp:
      // A member that has never voted rejects with its term, 0.
      return m.term > 0 || m.reject;
    case MessageType.ForgetLeader:
      return true;
    default:
      return m.term > 0;
  }
}

/**
 * Returns whether all entries have a known type and all configuration changes can be decoded, which the leader does
 * when they are proposed.
 */
function isProposable(batch: EntryBatch): boolean {
  for (let i = 0; i < batch.count; i++) {
    const type = batch.types[i]!;
    if (type === EntryType.Normal) continue;
    if (type !== EntryType.ConfChange && type !== EntryType.ConfChangeV2) return false;
    if (isEmptyConfChange(type, batch.dataOf(batch.firstIndex + i)) === null) return false;
  }
  return true;
}

/**
 * Returns whether the entries follow (index, logTerm) without a gap, and their terms neither decrease nor exceed the
 * leader's.
 */
function hasContiguousEntries(m: Message): boolean {
  let index = m.index;
  let term = m.logTerm;
  for (const batch of m.entries) {
    if (batch.firstIndex !== index + 1 || !isPosition(batch.lastIndex)) return false;
    if (!isPosition(batch.term) || batch.term === 0 || batch.term < term) return false;
    index = batch.lastIndex;
    term = batch.term;
  }
  return term <= m.term;
}

function isRestorable(snapshot: Snapshot, term: number): boolean {
  if (!isPosition(snapshot.index) || snapshot.index === 0 || !isPosition(snapshot.term)) return false;
  if (snapshot.term > term) return false;
  try {
    restoreConfState(snapshot.confState);
    return true;
  } catch (error) {
    if (error instanceof ConfChangeError) return false;
    throw error;
  }
}
