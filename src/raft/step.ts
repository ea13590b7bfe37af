/**
 * The entry point for all messages and ticks. A message's term is checked first (paper §5.1). Votes and storage
 * responses are then handled here, and all other messages by the current role.
 */
import { EntryBatch, EntryType } from "../platform/base/index.js";
import { stepCandidate } from "./candidate.js";
import { electionTimeout, handleVote, isVoteBlockedByLease, startCampaign } from "./election.js";
import { encodedSize, payloadSize } from "./entry-size.js";
import { stepFollower } from "./follower.js";
import { checkQuorum, stepLeader } from "./leader.js";
import { message, MessageType, type Message } from "./message.js";
import type { Raft, StepResult } from "./raft.js";
import { broadcastHeartbeat } from "./replication.js";
import { none, Role } from "./types.js";

/**
 * Processes one message, which must be validated or come from this member. A message with term 0 has no term and is
 * accepted in any term.
 */
export function step(raft: Raft, m: Message): StepResult {
  if (m.term > raft.term) {
    if (isVoteBlockedByLease(raft, m)) {
      raft.logger.info("ignored vote: lease is not expired", { candidate: m.from.toString(16), term: raft.term });
      if (m.type === MessageType.PreVote) raft.ignoredPreVote = { message: m, ticksLeft: raft.config.electionTicks };
      return "ok";
    }
    handleHigherTerm(raft, m);
  } else if (m.term < raft.term && m.term !== 0) {
    handleLowerTerm(raft, m);
    return "ok";
  }
  switch (m.type) {
    case MessageType.Vote:
    case MessageType.PreVote:
      handleVote(raft, m);
      return "ok";
    case MessageType.StorageAppendResp:
      if (m.index !== 0) raft.log.stableTo(m.index, m.logTerm);
      handleSnapshotInstalled(raft, m);
      return "ok";
    case MessageType.StorageApplyResp:
      handleEntriesApplied(raft, m);
      return "ok";
    default:
      return stepRole(raft, m);
  }
}

function stepRole(raft: Raft, m: Message): StepResult {
  switch (raft.role) {
    case Role.Follower:
      return stepFollower(raft, m);
    case Role.Leader:
      return stepLeader(raft, m);
    case Role.Candidate:
    case Role.PreCandidate:
      return stepCandidate(raft, m);
  }
}

/**
 * Becomes a follower in the message's higher term (paper §5.1). Pre-votes are exempt, because they only propose a term
 * (thesis §9.6).
 */
function handleHigherTerm(raft: Raft, m: Message): void {
  if (m.type === MessageType.PreVote) return;
  // A granted pre-vote carries the proposed future term. A rejection carries the sender's actual term.
  if (m.type === MessageType.PreVoteResp && !m.reject) return;
  const fromLeader = m.type === MessageType.App || m.type === MessageType.Heartbeat || m.type === MessageType.Snap;
  raft.logger.info("received a message with higher term", { type: m.type, term: raft.term, "new-term": m.term });
  raft.becomeFollower(m.term, fromLeader ? m.from : none);
}

/**
 * Handles a message with a lower term. It is ignored (paper §5.1), unless the lack of a response would leave a member
 * stuck.
 */
function handleLowerTerm(raft: Raft, m: Message): void {
  switch (m.type) {
    case MessageType.Heartbeat:
    case MessageType.App:
      // This member was partitioned and raised its term by campaigning. Its peers ignore its vote requests while they
      // have a leader, and it ignores that leader. Responding with the higher term makes the leader step down, which
      // lets this member rejoin.
      if (raft.config.checkQuorum || raft.config.preVote)
        raft.sendAfterAppend({ type: MessageType.AppResp, to: m.from });
      return;
    case MessageType.PreVote:
      // A candidate with an old term but a longer log may be the only member that can win, so tell it the current term.
      raft.sendAfterAppend({ type: MessageType.PreVoteResp, to: m.from, reject: true });
      return;
    case MessageType.StorageAppendResp:
      // Entries written in an older term may be overwritten by an in-flight write, so they count as durable only with
      // the response to a write of this term. A snapshot is committed state and counts in any term.
      handleSnapshotInstalled(raft, m);
      return;
    default:
      return;
  }
}

/** Records that the snapshot in `m`, if any, is installed and durable. */
function handleSnapshotInstalled(raft: Raft, m: Message): void {
  if (m.snapshot === null) return;
  raft.log.stableSnapshotTo(m.snapshot.index);
  appliedTo(raft, m.snapshot.index, 0);
}

/** Records that the entries of `m` have been applied. */
function handleEntriesApplied(raft: Raft, m: Message): void {
  const last = m.entries.at(-1);
  if (last === undefined) return;
  appliedTo(raft, last.lastIndex, encodedSize(m.entries));
  raft.uncommittedSize = Math.max(0, raft.uncommittedSize - payloadSize(m.entries));
}

function appliedTo(raft: Raft, index: number, size: number): void {
  const { log } = raft;
  log.appliedTo(Math.max(index, log.applied), size);
  const { autoLeave } = raft.tracker.confState;
  if (!autoLeave || raft.role !== Role.Leader || log.applied < raft.pendingConfIndex) return;
  // No configuration change is pending, so the leader can leave the joint configuration (thesis §4.3). If the proposal
  // is dropped during a leadership transfer, it is retried at the next applied entry or by the next leader.
  const leave = EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChangeV2, data: new Uint8Array(0) });
  const result = step(raft, message({ type: MessageType.Prop, to: none, from: raft.id, entries: [leave] }));
  raft.logger.info("leaving the joint configuration", { result });
}

/** Advances Raft's logical clock by one tick. */
export function tick(raft: Raft): void {
  if (raft.role === Role.Leader) tickLeader(raft);
  else tickElection(raft);
}

function tickElection(raft: Raft): void {
  const { ignoredPreVote } = raft;
  if (ignoredPreVote !== null && --ignoredPreVote.ticksLeft === 0) raft.ignoredPreVote = null;
  raft.electionElapsed += 1;
  // Most ticks follow a heartbeat. They need not work out this member's position in the campaign order.
  if (raft.electionElapsed === 1 && raft.lead !== none) return;
  if (!raft.promotable || raft.electionElapsed < electionTimeout(raft)) return;
  raft.electionElapsed = 0;
  startCampaign(raft);
}

function tickLeader(raft: Raft): void {
  raft.heartbeatElapsed += 1;
  raft.electionElapsed += 1;
  if (raft.electionElapsed >= raft.config.electionTicks) {
    raft.electionElapsed = 0;
    if (raft.config.checkQuorum) checkQuorum(raft);
    // Abort a leadership transfer that has not finished by now (thesis §3.10).
    raft.leadTransferee = none;
  }
  if (raft.role !== Role.Leader) return;
  if (raft.heartbeatElapsed < raft.config.heartbeatTicks) return;
  raft.heartbeatElapsed = 0;
  broadcastHeartbeat(raft);
}
