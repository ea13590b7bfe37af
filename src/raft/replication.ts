/**
 * Replicates a leader's log to its followers with appends, commit indexes, heartbeats and snapshots (paper §5.3, §7).
 * `Progress` provides the flow control.
 */
import { fail } from "../platform/base/index.js";
import { entryCount, payloadSize } from "./entry-size.js";
import { blankMessage, MessageType, noEntries } from "./message.js";
import { ProgressState, type Progress } from "./progress.js";
import type { Raft } from "./raft.js";

/**
 * Sends the next append to a member unless it is paused. An empty append, which only carries the commit index, is sent
 * only if `sendIfEmpty` is set. Falls back to a snapshot if the entries are compacted. Returns whether anything was
 * sent.
 */
export function maybeSendAppend(raft: Raft, to: Progress, sendIfEmpty: boolean): boolean {
  if (to.paused) return false;
  const { log } = raft;
  const index = to.next - 1;
  if (!log.hasTerm(index)) return maybeSendSnapshot(raft, to);
  // A member with a full window still gets an occasional empty append. Otherwise the leader would never notice if all
  // in-flight appends were lost.
  const throttled = to.state === ProgressState.Replicate && to.inflights.full;
  const upToDate = to.next > log.lastIndex;
  const entries = throttled || upToDate ? noEntries : log.entriesFrom(to.next, raft.config.maxSizePerMessage);
  if (entries.length === 0 && !sendIfEmpty) return false;
  const commit = log.committed;
  const append = blankMessage(MessageType.App, raft.id, to.id, raft.term);
  append.index = index;
  append.logTerm = log.termOrZero(index);
  append.entries = entries;
  append.commit = commit;
  raft.messages.push(append);
  to.sentEntries(entryCount(entries), payloadSize(entries));
  to.sentCommit = commit;
  return true;
}

function maybeSendSnapshot(raft: Raft, to: Progress): boolean {
  const member = to.id.toString(16);
  if (!to.recentActive) {
    raft.logger.debug("not sending a snapshot: member is not recently active", { member });
    return false;
  }
  const snapshot = raft.config.snapshot();
  if (snapshot === null) {
    raft.logger.debug("not sending a snapshot: none is available", { member });
    return false;
  }
  const { index } = snapshot;
  const { committed, prevIndex } = raft.log;
  if (index <= 0 || index > committed) fail("snapshot index is not committed", { index, committed });
  if (index < prevIndex) fail("snapshot is older than the start of the log", { index, prevIndex });
  raft.logger.debug("sending snapshot", { member, index, term: snapshot.term, match: to.match });
  to.becomeSnapshot(index);
  raft.send({ type: MessageType.Snap, to: to.id, snapshot });
  return true;
}

/** Sends every peer the entries that it lacks, or at least the commit index. */
export function broadcastAppend(raft: Raft): void {
  for (const member of raft.tracker.members) {
    if (member.id !== raft.id) maybeSendAppend(raft, member, true);
  }
}

/** Sends every peer a heartbeat that carries the position of the newest waiting read (thesis §6.4). */
export function broadcastHeartbeat(raft: Raft): void {
  const context = raft.readOnly.heartbeatContext();
  if (raft.config.announceReplicatedIndex === true) {
    raft.replicatedIndex = raft.tracker.members.reduce(
      (index, { match }) => Math.min(index, match),
      raft.log.committed,
    );
  }
  for (const member of raft.tracker.members) {
    if (member.id === raft.id) continue;
    // Cap the commit index at what the follower is known to have, because its log may differ beyond that (paper §5.3).
    const commit = Math.min(member.match, raft.log.committed);
    const heartbeat = blankMessage(MessageType.Heartbeat, raft.id, member.id, raft.term);
    heartbeat.index = raft.replicatedIndex;
    heartbeat.commit = commit;
    heartbeat.context = context;
    raft.messages.push(heartbeat);
    member.sentCommit = commit;
  }
}
