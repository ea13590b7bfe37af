/**
 * Names the branches of the server that only unusual timing reaches. A run that passes says nothing about a branch that
 * it never took, so a run of `seedsToReachAll` or more fails in that case.
 */
import type { CodeLocation } from "./mutation.js";

export const seedsToReachAll = { short: 1000, long: 100 } as const;

const at = (file: string, find: string): CodeLocation => ({ file, find });

/** The text to find starts inside the branch. */
export interface RareBranch extends CodeLocation {
  /**
   * Text in the same file whose count is subtracted. It isolates one operand of a condition: `find` is that operand,
   * and `minus` is what runs next if the operand has the usual value.
   */
  readonly minus?: string;
}

export const rareBranches: Readonly<Record<string, RareBranch>> = {
  "vote request ignored during a leader's lease": at("raft/node", 'this.#member.info("ignored a vote request'),
  "ignored pre-vote handled after the leader's exit": at("raft/node", "this.#considerVote(ignored);"),
  "pre-candidate yields to a lower ID": at("raft/node", "this.#follow(none);\n    }\n    #sendVote"),
  "campaign blocked by a configuration change": {
    ...at("raft/node", "log.hasCommittedChange ||"),
    minus: "!log.isSnapshotDurable)\n            return;",
  },
  "election lost": at("raft/node", "this.#follow(none);\n        }\n        else if (isPreVote)"),
  "stale leader told of a later term": at("raft/node", "this.#member.send(acknowledgmentOf("),
  "stale candidate told of a later term": at("raft/node", "this.#sendVote(message, false);"),
  "leader steps down without a quorum": at("raft/node", 'this.#member.warn("stepping down because'),
  "leader steps down at the server's request": at("raft/node", "this.#follow(none);\n    }\n    leaderExited"),
  "campaign after a leadership transfer": at("raft/node", 'this.#campaign("transfer");'),
  "leadership transfer timed out": at("raft/leader", 'this.#abandonTransfer("it timed out");'),
  "proposal refused during a transfer": at("raft/leader", 'return "transferring";'),
  "proposal refused by a removed leader": at("raft/leader", 'return "noLeader";'),
  "proposal refused for too many unapplied entries": at("raft/leader", 'return "overloaded";'),
  "second configuration change refused": at("raft/leader", 'return "changePending";'),
  "read waits for the term's first commit": at("raft/leader", "return;\n        const streams = this.#streams;"),
  "conflicting entries replaced": at("raft/follower", "durability.truncateFrom(firstNew);"),
  "snapshot restored": at("raft/follower", "member.durability.replaceWithSnapshot(snapshot);"),
  "snapshot ignored": at("raft/follower", 'member.info("ignored a snapshot'),
  "last entry in memory reported": at("raft/follower", "this.#hasGap = false;\n    }\n    onSnapshot"),
  "stream restarted by a report of the last entry in memory": at(
    "raft/follower-stream",
    'this.#restart("pipelining", receivedIndex);',
  ),
  "window freed by a report of the last entry in memory": at(
    "raft/follower-stream",
    "this.#freeWindow(receivedIndex);",
  ),
  "gap report restarts a stream": {
    ...at("raft/follower-stream", "hasGap)\n"),
    minus: "this.#freeWindow(receivedIndex);",
  },
  "assumed position of a stream rejected": at("raft/follower-stream", "const indexMax ="),
  "probe acknowledged": at("raft/follower-stream", 'this.#mode = "pipelining";'),
  "unreachable follower probed": at("raft/follower-stream", 'this.#restart("probing", this.#nextIndex - 1);'),
  "check for a lost append": at("raft/follower-stream", 'this.#due = "check";'),
  "check for a lost probe": at("raft/follower-stream", 'this.#due ??= "check";'),
  "probe or check waits for room": {
    ...at("raft/follower-stream", "this.#canAppend()) {\n            if (this.#due"),
    minus: 'if (this.#due === "probe"',
  },
  "snapshot started by a rejection": at("raft/follower-stream", "this.#startSnapshot();\n        else\n"),
  "snapshot started by a check": at("raft/follower-stream", "this.#startSnapshot();\n        }"),
  "snapshot transfer overtaken by an acknowledgment": at("raft/follower-stream", 'this.#restart("pipelining", index);'),
  "snapshot delivery failed": at("raft/follower-stream", "?? this.#nextIndex - 1);"),
  "entries read from the WAL": at("raft/catch-up", "this.#entries = new EntryDeque("),
  "WAL given up after a failed read": at("raft/catch-up", "return log.walPrefix.release("),
  "backlog of a follower whose entries the WAL keeps": at(
    "raft/catch-up",
    "return !this.#member.configuration.isVoter(",
  ),
  "held message replaced": at("raft/durability", "held.message = message;"),
  "write in flight no longer counts for its entries": at("raft/durability", "this.#writes.at(i).lastIndex = index;"),
  "configuration change waits for a slow WAL": at("raft/raft-log", "return this.#changes[i] - 1;"),
  "entries wait for a snapshot's slow write": at("raft/raft-log", "return this.#durableIndex;\n        for"),
  "outcome of a change covered by a snapshot": at(
    "raft/raft-log",
    "return false;\n        if (index !== this.#changes[0])",
  ),
  "ReadIndex confirmed while a later one is in flight": at("server/requests/read-index", "break;"),
  "ReadIndex started by its timer": at("server/requests/requests", "this.flush()));"),
  "commit index held back": at("server/raft/raft-loop", "this.#commitTimer.start(commitDelayMs);"),
  "held commit index released": at("server/raft/raft-loop", "this.sendCommit());"),
  "acknowledgment lets the commit index wait": at("server/raft/raft-loop", "return { ...acknowledgment"),
  "tick caused by a heartbeat": at("server/member/ticker", "this.#tick(now);"),
  "ticks skipped after a pause": at("server/member/ticker", "nowMs : this.#dueMs"),
  "leader's exit reported": at("server/member/member-core", "this.raft.node.leaderExited("),
  "entries applied ahead of the WAL": at("server/raft/raft-loop", "this.#commitLimit = limit;"),
  "sick leader hands over": at("server/cluster/leader-transfer", 'logger.warn("transferring leadership'),
  "quiet WAL polled": at("server/raft/wal-writes", "this.#wal.poll();"),
  "apply thread's mailbox full": at("server/requests/apply-channel", "this.#held.push("),
  "progress found while polling for lease events": at("server/requests/apply-channel", "queueMicrotask("),
  "backend commit postponed": at("storage/backend/commit-timer", "this.#options.onPostponed"),
  "backend full": at("apply/apply-loop", "this.#full = true;"),
  "entries queued on the apply thread": at("apply/apply-loop", "this.#queued.push("),
  "long write resumed": at("apply/apply-loop", "this.#suspended = !this.#options.applier.resume();"),
  "range read after its transaction": at("apply/write/late-responses", "longReads.add({"),
  "short ranges passed on": at("apply/read/short-ranges", "this.#pendingBytes += bytes;"),
  "read canceled during a fetch": at("apply/read/long-reads", "return records.release();"),
  "read interrupted by a snapshot": at("apply/read/long-reads", "attempt = new Attempt(attempt.read, store);"),
  "watch continues after a fragment": at("apply/watch/catch-up", "stream.fragmentedSub ="),
  "watch request waits for a turn": at("apply/watch/watch-requests", "records.skipMessages()"),
  "closed stream keeps some watchers": at("apply/watch/watches", "continue;\n            this.#watchers.removeStream"),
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
  "member goes offline": at("server/withdrawal/withdrawal", 'logger.error("closing the client'),
  "leader yields to a priority": at("server/priority/leader-priority", 'logger.info("transferring leadership'),
  "write leaves the write queue": at("api/grpc/write-queue", "this.#isReleasing = true;"),
  "call waits for its token": at("api/grpc/dispatcher", "this.#authorizer.holdForToken(serve);"),
  "call waits for a rate limit": at("api/grpc/call-throttle", "queue.push("),
  "put rejected by containment": at("server/disk/containment", "this.#rejected.value++;"),
  "repair keeps the WAL": at("server/recovery/repair", "wal.appendSnapshotMark("),
  "repair resets the WAL": at("server/recovery/repair", "wal.appendInstall("),
  "rejoin through the client API": at("server/recovery/rejoin", "await replaceAsClient("),
  "rejoin of a successor": at("server/cluster/replacements", "reconfiguration.remove(id, restart"),
  "defragmentation finished": at("apply/maintenance/defragmenter", 'logger.info("finished defragment");'),
};

export function unreachedBranches(counts: Readonly<Record<string, number>>): string[] {
  return Object.keys(rareBranches).filter((name) => (counts[name] ?? 0) <= 0);
}
