/**
 * States, for every type of Raft message, what must be on the sender's disk before the message leaves. A violation
 * needs only one slow write, whereas the data loss that it allows needs several faults to coincide.
 */
import type { HardState } from "../../src/proto/index.js";
import { messageName, MessageType, type Message } from "../../src/raft/index.js";

/** What a member would recover after a power loss. */
export interface DurableLog {
  readonly hardState: Pick<HardState, "term" | "vote">;
  readonly lastIndex: number;
  /**
   * Returns whether the entry has been made durable, even if it was replaced later. One sync may cover both writes, and
   * the message that waited for the first is then equivalent to one that the network delayed.
   */
  hasHeld(index: number, term: number): boolean;
}

export interface Sender {
  readonly id: bigint;
  readonly disk: DurableLog;
  /** Returns the term of entry `index` in the Raft log of the leader of `term`, if it is known. */
  leaderEntryTerm(term: number, index: number): number | undefined;
}

/** Returns a description of the state that is not durable yet, or null if the message may leave. */
type Requirement = (m: Message, sender: Sender) => string | null;

const nothing: Requirement = () => null;
const localOnly: Requirement = (m) => {
  throw new Error(`${messageName(m.type)} must never be sent to a peer`);
};

const term: Requirement = (m, { disk }) => (disk.hardState.term >= m.term ? null : "its term");

/** A later term is sufficient, because the member can then never vote in this one again. */
function hasVoted({ hardState }: DurableLog, inTerm: number, candidate: bigint): boolean {
  return hardState.term > inTerm || (hardState.term === inTerm && hardState.vote === candidate);
}

const ownVote: Requirement = (m, { id, disk }) => (hasVoted(disk, m.term, id) ? null : "its vote for itself");
const grantedVote: Requirement = (m, { disk }) => (hasVoted(disk, m.term, m.to) ? null : "its vote");

function entry({ disk }: Sender, index: number, entryTerm: number): string | null {
  return index === 0 || disk.hasHeld(index, entryTerm) ? null : `entry ${index} of term ${entryTerm}`;
}

/** A leader writes the entries of its own term while it replicates them (thesis §10.2.1), but no others. */
const inheritedEntries: Requirement = (m, sender) => {
  const batch = m.entries.findLast((each) => each.term < m.term);
  if (batch !== undefined) return entry(sender, batch.lastIndex, batch.term);
  return m.logTerm < m.term ? entry(sender, m.index, m.logTerm) : null;
};

/**
 * Returns whether a later leader's entries have durably replaced those that `m` acknowledges. If both arrived together,
 * the first were never written, which leaves the same disk as writing and then replacing them.
 */
function isSuperseded(m: Message, disk: DurableLog): boolean {
  for (let later = m.term + 1; later <= disk.hardState.term; later++)
    if (disk.hasHeld(Math.min(m.index, disk.lastIndex), later)) return true;
  return false;
}

const acknowledgedEntries: Requirement = (m, sender) => {
  if (isSuperseded(m, sender.disk)) return null;
  const entryTerm = sender.leaderEntryTerm(m.term, m.index);
  if (entryTerm !== undefined) return entry(sender, m.index, entryTerm);
  // A follower may respond with its commit index, which this leader need not have sent to any member.
  return m.index <= sender.disk.lastIndex ? null : `entry ${m.index}`;
};

const requirements: Readonly<Record<MessageType, Requirement>> = {
  // A candidate that forgot its campaign could win the same term again, with a different Raft log.
  [MessageType.Vote]: (m, sender) => ownVote(m, sender) ?? entry(sender, m.index, m.logTerm),
  [MessageType.VoteResp]: (m, sender) => (m.reject ? term : grantedVote)(m, sender),
  // A pre-vote proposes a future term and promises nothing. A rejection states the sender's real term.
  [MessageType.PreVote]: nothing,
  [MessageType.PreVoteResp]: (m, sender) => (m.reject ? term(m, sender) : null),

  // A member acts as leader only in a term that it has made durable.
  [MessageType.App]: (m, sender) => ownVote(m, sender) ?? inheritedEntries(m, sender),
  [MessageType.Snap]: (m, sender) => ownVote(m, sender) ?? entry(sender, m.snapshot!.index, m.snapshot!.term),
  [MessageType.Heartbeat]: ownVote,
  [MessageType.TimeoutNow]: ownVote,
  [MessageType.ReadIndexResp]: ownVote,

  [MessageType.AppResp]: (m, sender) => term(m, sender) ?? (m.reject ? null : acknowledgedEntries(m, sender)),
  // These state that the follower has not voted in a later term so far, which a power loss cannot make untrue.
  [MessageType.HeartbeatResp]: nothing,
  [MessageType.ReadIndex]: nothing,
  // Forwarded requests say nothing about the follower's state.
  [MessageType.Prop]: nothing,
  [MessageType.TransferLeader]: nothing,

  [MessageType.Hup]: localOnly,
  [MessageType.Beat]: localOnly,
  [MessageType.Unreachable]: localOnly,
  [MessageType.SnapStatus]: localOnly,
  [MessageType.CheckQuorum]: localOnly,
  [MessageType.ForgetLeader]: localOnly,
  [MessageType.StorageAppend]: localOnly,
  [MessageType.StorageAppendResp]: localOnly,
  [MessageType.StorageApply]: localOnly,
  [MessageType.StorageApplyResp]: localOnly,
};

/** Returns a description of the violation if `m` depends on state that is not durable, and null otherwise. */
export function durabilityViolation(m: Message, sender: Sender): string | null {
  const missing = requirements[m.type](m, sender);
  return missing === null ? null : `sends ${messageName(m.type)} in term ${m.term} before ${missing} is durable`;
}
