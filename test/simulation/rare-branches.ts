/**
 * Names the branches of the server that only unusual timing reaches. A run that passes says nothing about a branch that
 * it never took, so a run of `seedsToReachAll` or more fails in that case.
 */
import type { CodeLocation } from "./mutation.js";

export const seedsToReachAll = { short: 1000, long: 100 } as const;

const at = (file: string, find: string): CodeLocation => ({ file, find });

/** The text of each location starts inside its branch. */
export const rareBranches: Readonly<Record<string, CodeLocation>> = {
  "vote request ignored during a leader's lease": at("raft/step", 'raft.logger.info("ignored vote'),
  "ignored pre-vote handled after the leader's exit": at("raft/election", "handleVote(raft, message);"),
  "pre-candidate yields to a lower ID": at("raft/election", "raft.becomeFollower(raft.term, none);"),
  "campaign blocked by a configuration change": at("raft/election", 'raft.logger.warn("cannot campaign: configuration'),
  "election lost": at("raft/candidate", "raft.becomeFollower(raft.term, none);"),
  "stale leader told of a later term": at("raft/step", "raft.sendAfterAppend({ type: MessageType.AppResp"),
  "leader steps down without a quorum": at("raft/leader", 'raft.logger.warn("stepped down'),
  "leader steps down at the server's request": at("raft/raw-node", 'raft.logger.info("stepping down'),
  "campaign after a leadership transfer": at("raft/follower", "hup(raft, CampaignType.Transfer);"),
  "conflicting entries replaced": at("raft/append", 'raft.logger.info("replacing conflicting'),
  "snapshot restored": at("raft/append", "log.restore(snapshot);"),
  "snapshot delivery failed": at("raft/leader", "member.pendingSnapshot = 0;"),
  "read waits for the term's first commit": at("raft/read-index", "raft.earlyReads.push(m);"),
  "commit index held back": at("peer/commit-index-coalescer", "this.#held = append;"),
  "held commit index released": at("peer/commit-index-coalescer", "this.#send(held);"),
  "acknowledgment lets the commit index wait": at("peer/commit-index-coalescer", "return { ...acknowledgment"),
  "tick caused by a heartbeat": at("server/member/ticker", "this.#tick(now);"),
  "ticks skipped after a pause": at("server/member/ticker", "nowMs : this.#dueMs"),
  "leader's exit reported": at("server/member/member-core", "this.raft.node.leaderExited("),
  "entries applied ahead of the WAL": at("server/raft/raft-loop", "this.#commitLimit = limit;"),
  "probe of the predecessor skipped": at("raft/progress", "this.#assumedMatch = this.next - 1;"),
  "sick leader hands over": at("server/withdrawal/withdrawal", 'logger.warn("transferring leadership'),
  "quiet WAL polled": at("server/raft/raft-loop", "this.#options.wal.poll();"),
  "apply thread's mailbox full": at("server/requests/apply-channel", "this.#held.push("),
  "progress found while polling for lease events": at("server/requests/apply-channel", "queueMicrotask("),
  "backend commit postponed": at("storage/backend/commit-timer", "this.#options.onPostponed"),
  "backend full": at("apply/apply-loop", "this.#full = true;"),
  "entries queued on the apply thread": at("apply/apply-loop", "this.#queued.push("),
  "long write resumed": at("apply/apply-loop", "this.#suspended = !this.#options.applier.resume();"),
  "responses sent in the middle of a batch": at("apply/write/applier", "this.#options.send(this.#replies.bytes"),
  "key index checkpoint written": at("apply/maintenance/checkpointer", 'logger.debug("wrote a checkpoint'),
  "key index checkpoint abandoned": at("storage/mvcc/index-checkpoint", "return this.#file.abandon();"),
  "key index checkpoint loaded": at("apply/maintenance/open-store", 'options.logger.info("loaded the key index'),
  "leased key loaded from a checkpoint": at("storage/mvcc/index-checkpoint", "keyLeases.keyPut("),
  "corrupt key index checkpoint discarded": at("apply/maintenance/open-store", "checkpoint?.close();"),
  "stale key index checkpoint discarded": at(
    "storage/mvcc/restore",
    'throw new CheckpointError("the database holds other',
  ),
  "state samples discarded after a snapshot": at("apply/maintenance/state-sampler", "this.#samples.clear();"),
  "member withdraws from service": at("server/withdrawal/withdrawal", 'logger.warn("withdrew from service'),
  "defragmentation finished": at("apply/maintenance/defragmenter", 'logger.info("finished defragment");'),
};

export function unreachedBranches(counts: Readonly<Record<string, number>>): string[] {
  return Object.keys(rareBranches).filter((name) => (counts[name] ?? 0) === 0);
}
