/**
 * States, for every kind of Raft message, what must be on the sender's disk before the message leaves. A violation
 * needs only one slow write, whereas the data loss that it allows needs several faults to coincide.
 */
import type { HardState } from "../../src/proto/index.js";
import type { Acknowledgment, Append, Message } from "../../src/raft/index.js";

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

// Each of the following requirements returns a description of the state that is not durable yet, or null.

function term({ disk }: Sender, messageTerm: number): string | null {
  return disk.hardState.term >= messageTerm ? null : "its term";
}

/** A later term is sufficient, because the member can then never vote in this one again. */
function vote({ id, disk: { hardState } }: Sender, inTerm: number, candidate: bigint): string | null {
  if (hardState.term > inTerm || (hardState.term === inTerm && hardState.vote === candidate)) return null;
  return candidate === id ? "its vote for itself" : "its vote";
}

function entry({ disk }: Sender, index: number, entryTerm: number): string | null {
  return index === 0 || disk.hasHeld(index, entryTerm) ? null : `entry ${index} of term ${entryTerm}`;
}

/** A leader writes the entries of its own term while it replicates them (thesis §10.2.1), but no others. */
function inheritedEntries(sender: Sender, m: Append): string | null {
  const batch = m.entries.findLast((each) => each.term < m.term);
  if (batch !== undefined) return entry(sender, batch.lastIndex, batch.term);
  return m.prevTerm < m.term ? entry(sender, m.prevIndex, m.prevTerm) : null;
}

/**
 * Returns whether a later leader's entries have durably replaced those that `m` acknowledges. If both arrived together,
 * the first were never written, which leaves the same disk as writing and then replacing them.
 */
function isSuperseded(m: Acknowledgment, disk: DurableLog): boolean {
  for (let later = m.term + 1; later <= disk.hardState.term; later++)
    if (disk.hasHeld(Math.min(m.index, disk.lastIndex), later)) return true;
  return false;
}

function acknowledgedEntries(sender: Sender, m: Acknowledgment): string | null {
  if (isSuperseded(m, sender.disk)) return null;
  const entryTerm = sender.leaderEntryTerm(m.term, m.index);
  if (entryTerm !== undefined) return entry(sender, m.index, entryTerm);
  // A follower may respond with its commit index, which this leader need not have sent to any member.
  return m.index <= sender.disk.lastIndex ? null : `entry ${m.index}`;
}

function missingState(sender: Sender, m: Message): string | null {
  switch (m.kind) {
    case "voteRequest":
      // A pre-vote proposes a future term and promises nothing.
      if (m.isPreVote) return null;
      // A candidate that forgot its campaign could win the same term again, with a different Raft log.
      return vote(sender, m.term, sender.id) ?? entry(sender, m.lastIndex, m.lastTerm);
    case "voteResponse":
      // A refusal states the sender's real term, also in a pre-vote.
      if (!m.isGranted) return term(sender, m.term);
      return m.isPreVote ? null : vote(sender, m.term, m.to);

    // A member acts as leader only in a term that it has made durable.
    case "append":
      return vote(sender, m.term, sender.id) ?? inheritedEntries(sender, m);
    case "snapshot":
      return vote(sender, m.term, sender.id) ?? entry(sender, m.snapshot.index, m.snapshot.term);
    case "heartbeat":
    case "timeoutNow":
    case "readResponse":
      return vote(sender, m.term, sender.id);

    case "acknowledgment":
      return term(sender, m.term) ?? acknowledgedEntries(sender, m);
    case "rejection":
      return term(sender, m.term);
    // These state that the follower has not voted in a later term so far, which a power loss cannot make untrue.
    case "heartbeatResponse":
    case "readRequest":
      return null;
    // Forwarded requests say nothing about the follower's state.
    case "proposal":
    case "transferRequest":
      return null;
  }
}

/** Returns a description of the violation if `m` depends on state that is not durable, and null otherwise. */
export function durabilityViolation(m: Message, sender: Sender): string | null {
  const missing = missingState(sender, m);
  return missing === null || !("term" in m) ? null : `sends ${m.kind} in term ${m.term} before ${missing} is durable`;
}
