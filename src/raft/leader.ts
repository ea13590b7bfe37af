/**
 * The leader role (paper §5.2, §5.3): accepts proposals and reads, replicates entries, counts acknowledgments, and
 * steps down when it loses contact with a quorum.
 */
import { EntryBatch, EntryType } from "../platform/base/index.js";
import { MessageType, type Message } from "./message.js";
import { handleProposal } from "./propose.js";
import { ProgressState, type Progress } from "./progress.js";
import { VoteResult } from "./quorum.js";
import type { Raft, StepResult } from "./raft.js";
import { acknowledgeReads, handleReadIndex, readPosition, releaseEarlyReads } from "./read-index.js";
import { broadcastAppend, maybeSendAppend } from "./replication.js";
import { none } from "./types.js";

/**
 * Called when a candidate has won. Appends the term's first entry; committing it also commits the entries of earlier
 * terms (paper §5.4.2, §8).
 */
export function startLeading(raft: Raft): void {
  const { predecessor } = raft;
  raft.becomeLeader();
  raft.tracker.progressOf(predecessor)?.skipProbe();
  raft.appendAsLeader([EntryBatch.single({ term: 0, index: 0, type: EntryType.Normal, data: new Uint8Array(0) })]);
  broadcastAppend(raft);
}

export function stepLeader(raft: Raft, m: Message): StepResult {
  switch (m.type) {
    case MessageType.Prop:
      return handleProposal(raft, m);
    case MessageType.ReadIndex:
      handleReadIndex(raft, m);
      return "ok";
    case MessageType.AppResp:
    case MessageType.HeartbeatResp:
    case MessageType.SnapStatus:
    case MessageType.Unreachable:
    case MessageType.TransferLeader:
      return stepMember(raft, m);
    default:
      return "ok";
  }
}

/** Handles the messages that concern one member's progress. */
function stepMember(raft: Raft, m: Message): StepResult {
  const member = raft.tracker.progressOf(m.from);
  if (member === undefined) return "ok";
  switch (m.type) {
    case MessageType.AppResp:
      return handleAppendResponse(raft, member, m);
    case MessageType.HeartbeatResp:
      return handleHeartbeatResponse(raft, member, m);
    case MessageType.SnapStatus:
      handleSnapshotStatus(member, m);
      return "ok";
    case MessageType.Unreachable:
      // An in-flight append was probably lost, so probe again for the index where the logs match.
      if (member.state === ProgressState.Replicate) member.becomeProbe();
      return "ok";
    default:
      handleTransfer(raft, member);
      return "ok";
  }
}

function handleAppendResponse(raft: Raft, member: Progress, m: Message): StepResult {
  // No member can hold more of this term's log than its leader.
  if (!m.reject && m.index > raft.log.lastIndex) return "invalidMessage";
  member.recentActive = true;
  if (m.reject) handleAppendRejection(raft, member, m);
  else handleAppendAcknowledgement(raft, member, m.index);
  return "ok";
}

/**
 * Called when the follower lacks the entry that precedes the append. Its hint is its last entry that may match this
 * log. Entries whose term in this log is higher than the hint's term cannot match either, and are skipped (paper §5.3).
 */
function handleAppendRejection(raft: Raft, member: Progress, m: Message): void {
  let hint = m.rejectHint;
  if (m.logTerm > 0) hint = raft.log.findConflictByTerm(hint, m.logTerm);
  if (!member.maybeDecrementTo(m.index, hint)) return;
  raft.logger.debug("append rejected", { from: m.from.toString(16), index: m.index, next: member.next });
  if (member.state === ProgressState.Replicate) member.becomeProbe();
  maybeSendAppend(raft, member, true);
}

/** Called when the follower's log, or the leader's own log on disk, matches this log up to `index`. */
function handleAppendAcknowledgement(raft: Raft, member: Progress, index: number): void {
  const advanced = member.maybeUpdate(index);
  // The response to a probe may not advance `match`, but it still confirms that the logs match at that index.
  if (!advanced && !(member.match === index && member.state === ProgressState.Probe)) return;
  advanceState(raft, member, index);
  if (raft.maybeCommit()) {
    releaseEarlyReads(raft);
    broadcastAppend(raft);
  } else if (member.id !== raft.id && member.canBumpCommit(raft.log.committed)) {
    maybeSendAppend(raft, member, true);
  }
  if (member.id === raft.id) return;
  // The acknowledgment may have freed enough of the window for several appends.
  while (maybeSendAppend(raft, member, false)) {
    // Keep sending until the follower is paused or has been sent everything.
  }
  if (member.id === raft.leadTransferee && member.match === raft.log.lastIndex) sendTimeoutNow(raft, member);
}

function advanceState(raft: Raft, member: Progress, index: number): void {
  switch (member.state) {
    case ProgressState.Probe:
      member.becomeReplicate();
      return;
    case ProgressState.Snapshot:
      // Resume replication once the follower can be served from the log, no matter how it caught up.
      if (member.match + 1 < raft.log.firstIndex) return;
      member.becomeProbe();
      member.becomeReplicate();
      return;
    case ProgressState.Replicate:
      member.inflights.freeTo(index);
      return;
  }
}

function handleHeartbeatResponse(raft: Raft, member: Progress, m: Message): StepResult {
  const position = readPosition(raft, m);
  if (position < 0) return "invalidMessage";
  member.recentActive = true;
  member.msgAppFlowPaused = false;
  if (m.index > member.match && raft.log.matches(m.index, m.logTerm)) member.noteReceived(m.index, m.reject);
  // This resends lost probes, and detects a window whose appends were all lost.
  if (member.match < raft.log.lastIndex || member.state === ProgressState.Probe) {
    maybeSendAppend(raft, member, true);
  }
  if (position > 0) acknowledgeReads(raft, m.from, position);
  return "ok";
}

function handleSnapshotStatus(member: Progress, m: Message): void {
  if (member.state !== ProgressState.Snapshot) return;
  // After a failure, resume from the last index known to match.
  if (m.reject) member.pendingSnapshot = 0;
  member.becomeProbe();
  // If the snapshot arrived, wait for the follower's response. If it failed, wait for a heartbeat before retrying.
  member.msgAppFlowPaused = true;
}

/** Transfers leadership: brings the target up to date, then tells it to campaign immediately (thesis §3.10). */
function handleTransfer(raft: Raft, member: Progress): void {
  if (member.isLearner) return;
  if (raft.leadTransferee === member.id) return;
  raft.leadTransferee = none;
  if (member.id === raft.id) return;
  raft.logger.info("starting leadership transfer", { to: member.id.toString(16), term: raft.term });
  // The transfer must finish within one election timeout.
  raft.electionElapsed = 0;
  raft.leadTransferee = member.id;
  if (member.match === raft.log.lastIndex) sendTimeoutNow(raft, member);
  else maybeSendAppend(raft, member, true);
}

function sendTimeoutNow(raft: Raft, member: Progress): void {
  raft.logger.info("sending MsgTimeoutNow", { to: member.id.toString(16), term: raft.term });
  raft.send({ type: MessageType.TimeoutNow, to: member.id });
}

/** Steps down unless a quorum has been active since the last check (thesis §6.2). */
export function checkQuorum(raft: Raft): void {
  if (raft.tracker.quorumActive() !== VoteResult.Won) {
    raft.logger.warn("stepped down: quorum is not active", { term: raft.term });
    raft.becomeFollower(raft.term, none);
  }
  for (const member of raft.tracker.members) {
    if (member.id !== raft.id) member.recentActive = false;
  }
}
