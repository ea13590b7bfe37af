/**
 * The follower's side of log replication: handles appends, heartbeats and snapshots from the current leader (paper,
 * figure 2: AppendEntries receiver implementation; §7: InstallSnapshot).
 */
import { fail } from "../platform/base/index.js";
import { restoreConfState } from "./conf-change.js";
import { switchToConf } from "./membership.js";
import { blankMessage, lastIndexOf, MessageType, type Message } from "./message.js";
import type { Raft, StepResult } from "./raft.js";
import { none, Role, type Snapshot } from "./types.js";

/**
 * Appends the new entries if the log contains the preceding entry. Otherwise rejects them, with a hint at where the
 * logs may match.
 */
export function handleAppend(raft: Raft, m: Message): StepResult {
  const { log } = raft;
  if (m.index < log.committed) {
    raft.acknowledge(m.from, log.committed);
    return "ok";
  }
  if (!log.matches(m.index, m.logTerm)) {
    rejectAppend(raft, m);
    return "ok";
  }
  const conflict = log.findConflict(m.entries);
  if (conflict !== 0) {
    // The entries start after m.index, so no message from a leader can replace a committed entry (§5.4).
    if (conflict <= log.committed) fail("conflict with a committed entry", { conflict, committed: log.committed });
    if (conflict <= log.lastIndex) raft.logger.info("replacing conflicting entries", { index: conflict });
    log.append(m.entries, conflict);
  }
  const lastNew = lastIndexOf(m);
  const commit = Math.min(m.commit, lastNew);
  const isOnlyCommit = m.entries.length === 0 && commit > log.committed && lastNew === raft.acknowledgedIndex;
  log.commitTo(commit);
  if (!isOnlyCommit || raft.config.omitRepeatedAcknowledgments !== true) raft.acknowledge(m.from, lastNew);
  return "ok";
}

/**
 * Rejects an append, with a hint at the last local entry that may match the leader's log. The leader's entries up to
 * `m.index` have terms of at most `m.logTerm`, so local entries with a higher term cannot match (paper §5.3, on
 * reducing rejected appends).
 */
function rejectAppend(raft: Raft, m: Message): void {
  const { log } = raft;
  const rejectHint = log.findConflictByTerm(Math.min(m.index, log.lastIndex), m.logTerm);
  raft.hasRejectedAppend = true;
  raft.logger.debug("rejected append", { index: m.index, logTerm: m.logTerm, hint: rejectHint });
  raft.sendAfterAppend({
    type: MessageType.AppResp,
    to: m.from,
    index: m.index,
    reject: true,
    rejectHint,
    logTerm: log.termOrZero(rejectHint),
  });
}

/** Advances the commit index and responds, echoing the context for ReadIndex (thesis §6.4). */
export function handleHeartbeat(raft: Raft, m: Message): StepResult {
  // The leader only sends a commit index that this member has acknowledged. A member that has lost acknowledged entries
  // must not vote or respond again.
  if (m.commit > raft.log.lastIndex) return "commitBeyondLog";
  raft.log.commitTo(m.commit);
  raft.replicatedIndex = Math.min(m.index, m.commit);
  const response = blankMessage(MessageType.HeartbeatResp, raft.id, m.from, raft.term);
  response.context = m.context;
  if (raft.reportsReceived) {
    response.index = raft.log.lastIndex;
    response.logTerm = raft.log.lastTerm;
    // The rejection itself waits for the WAL.
    response.reject = raft.hasRejectedAppend;
  }
  raft.hasRejectedAppend = false;
  raft.messages.push(response);
  return "ok";
}

export function handleSnapshot(raft: Raft, m: Message): StepResult {
  const snapshot = m.snapshot!;
  const restored = restore(raft, snapshot);
  const index = restored ? raft.log.lastIndex : raft.log.committed;
  raft.logger.info(restored ? "restored snapshot" : "ignored snapshot", { index: snapshot.index, term: snapshot.term });
  raft.acknowledge(m.from, index);
  return "ok";
}

/**
 * Replaces the log and the configuration with the snapshot's, unless the log already covers the snapshot. Returns
 * whether it did.
 */
function restore(raft: Raft, snapshot: Snapshot): boolean {
  const { log } = raft;
  if (snapshot.index <= log.committed) return false;
  if (raft.role !== Role.Follower) {
    raft.becomeFollower(raft.term + 1, none);
    return false;
  }
  const { voters, learners, votersOutgoing } = snapshot.confState;
  // Much of the code assumes that this member is part of its own configuration.
  if (![voters, learners, votersOutgoing].some((ids) => ids.includes(raft.id))) {
    raft.logger.warn("ignoring a snapshot whose configuration does not include this member", { index: snapshot.index });
    return false;
  }
  if (log.matches(snapshot.index, snapshot.term)) {
    // The log already contains every entry that the snapshot covers (paper §7).
    log.commitTo(snapshot.index);
    return false;
  }
  const confState = restoreConfState(snapshot.confState);
  log.restore(snapshot);
  // Reset the progress of every member, because it referred to the replaced log.
  const fresh = new Set([...voters, ...learners, ...votersOutgoing]);
  switchToConf(raft, { confState, fresh });
  raft.confIndex = snapshot.index;
  return true;
}
