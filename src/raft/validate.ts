/**
 * Validates a message from a peer before Raft processes it. The message comes from another process, so a problem is
 * never a failed assertion. The rest of raft/ may rely on what is checked here.
 */
import { EntryType, type EntryBatch } from "../platform/base/index.js";
import { decodeRaftConfChange, ProtoError } from "../proto/index.js";
import { none, type Append, type Message, type SnapshotMessage } from "./message.js";

/** Upper bound on terms and indexes, so that arithmetic on them stays exact. */
const positionMax = 2 ** 52;

const isPosition = (value: number): boolean => Number.isInteger(value) && value >= 0 && value < positionMax;

/** Returns whether member `id` can process `m`. */
export function isValidMessage(m: Message, id: bigint): boolean {
  if (m.to !== id || m.from === none) return false;
  // These two keep their sender when they are forwarded, and so may return to it.
  if (m.kind === "proposal") return m.entries.length > 0 && m.entries.every(isProposable);
  if (m.kind === "readRequest") return isPosition(m.readerTerm);
  if (m.from === id || !isPosition(m.term)) return false;
  if ("committed" in m && !isPosition(m.committed.index)) return false;
  // A member that has never voted rejects a pre-vote with its term, 0.
  if (m.term === 0) return m.kind === "voteResponse" && m.isPreVote && !m.isGranted;
  switch (m.kind) {
    case "append":
      return isPosition(m.prevIndex) && isPosition(m.prevTerm) && isPosition(m.commit) && hasContiguousEntries(m);
    case "acknowledgment":
    case "readResponse":
      return isPosition(m.index);
    case "rejection":
      return isPosition(m.prevIndex) && isPosition(m.hintIndex) && isPosition(m.hintTerm);
    case "snapshot":
      return isRestorable(m);
    case "heartbeat":
      return isPosition(m.commit) && isPosition(m.replicatedIndex);
    case "heartbeatResponse":
      return isPosition(m.receivedIndex) && isPosition(m.receivedTerm);
    case "voteRequest":
      return isPosition(m.lastIndex) && isPosition(m.lastTerm);
    case "voteResponse":
    case "timeoutNow":
    case "transferRequest":
      return true;
  }
}

/** Returns whether every member could apply the entries. One that could not would stop, at every restart. */
function isProposable(batch: EntryBatch): boolean {
  for (let i = 0; i < batch.count; i++) {
    const type = batch.types[i]!;
    if (type === EntryType.Normal) continue;
    if (type !== EntryType.ConfChange || !isConfChange(batch.dataOf(batch.firstIndex + i))) return false;
  }
  return true;
}

function isConfChange(data: Uint8Array): boolean {
  try {
    decodeRaftConfChange(data);
    return true;
  } catch (error) {
    if (error instanceof ProtoError) return false;
    throw error;
  }
}

/** Returns whether the entries follow `prevIndex` without a gap, and their terms neither decrease nor exceed `term`. */
function hasContiguousEntries(m: Append): boolean {
  let index = m.prevIndex;
  let term = m.prevTerm;
  for (const batch of m.entries) {
    if (batch.firstIndex !== index + 1 || !isPosition(batch.lastIndex)) return false;
    if (!isPosition(batch.term) || batch.term === 0 || batch.term < term) return false;
    index = batch.lastIndex;
    term = batch.term;
  }
  return term <= m.term;
}

function isRestorable({ term, snapshot }: SnapshotMessage): boolean {
  if (!isPosition(snapshot.index) || snapshot.index === 0) return false;
  if (!isPosition(snapshot.term) || snapshot.term > term) return false;
  const { voters, votersOutgoing, learners } = snapshot.confState;
  const hasDistinctIds = (ids: readonly bigint[]): boolean => new Set([none, ...ids]).size === ids.length + 1;
  return (
    voters.length > 0 && hasDistinctIds([...voters, ...learners]) && hasDistinctIds([...votersOutgoing, ...learners])
  );
}
