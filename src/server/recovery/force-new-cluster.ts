/**
 * Implements --force-new-cluster, which turns a member's data into a single-member cluster (etcd's bootstrap.go and
 * storage/util.go). Conf changes that remove the other members are appended and marked committed without a quorum.
 *
 * The stored commit index lags behind the acknowledged writes, so the whole WAL is kept. Thread: main, at startup.
 */
import { EntryBatch, EntryType, type Logger } from "../../platform/base/index.js";
import { applyJointChange, confChangesIn, formatMember, formatPromoteContext } from "../../state/membership/index.js";
import { ConfChangeType, encodeRaftConfChange, type ConfState } from "../../proto/index.js";
import { confChangeEntries, type ReplayedLog } from "../bootstrap/bootstrap.js";
import { membershipAt, type StoredMembership } from "../bootstrap/wal-membership.js";
import { DataDirError } from "../disk/data-access.js";

/**
 * Rewrites the Raft log for a cluster whose only member is `localId`, and returns the entries to append to the WAL.
 * Throws DataDirError without changing anything.
 */
export function forceNewCluster(stored: StoredMembership, localId: bigint, logger: Logger): EntryBatch[] {
  const { log, ready } = stored;
  const { term, vote, commit } = log.hardState ?? { term: 0, vote: 0n, commit: 0 };
  // A commit index change alone is written lazily, so the store may be ahead of it.
  const committed = Math.max(commit, ready.consistentIndex);
  if (committed > log.lastIndex) {
    throw new DataDirError(
      `adjusted commit index ${committed} exceeds the last WAL entry index ${log.lastIndex}. Nothing was changed.`,
    );
  }
  const tail = { "first-index": committed + 1, "last-index": log.lastIndex, entries: log.lastIndex - committed };
  if (tail.entries > 0) logger.info("keeping WAL entries beyond the stored commit index", tail);
  const rewritten = voidRemovals(log, committed, localId);
  const { confState, members, vacancies } = membershipAt(stored, log.lastIndex);
  const changes = [...changesForSingleMember(confState, localId)];
  // Any further change keeps the member from adding a successor that a removal names.
  if (changes.length === 0 && vacancies > 0) {
    const context = formatMember(members[0]!);
    changes.push(encodeRaftConfChange({ type: ConfChangeType.UpdateNode, nodeId: localId, context }));
  }
  const appended = changes.length === 0 ? [] : [confChangeEntries({ term, firstIndex: log.lastIndex + 1 }, changes)];
  for (const batch of appended) log.entriesRecord(batch);
  log.hardStateRecord({ term, vote, commit: log.lastIndex });
  return [...rewritten, ...appended];
}

/** Replaces each removal of `localId` after `committed` with an empty entry. Returns the entries from the first one on. */
function voidRemovals(log: ReplayedLog, committed: number, localId: bigint): EntryBatch[] {
  const removals = [...confChangesIn(log.batches, Infinity)].flatMap(([index, { type, nodeId }]) =>
    index > committed && type === ConfChangeType.RemoveNode && nodeId === localId ? index : [],
  );
  const entries: EntryBatch[] = [];
  for (const batch of log.between(removals[0] ?? Infinity, Infinity))
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      const empty = { term: batch.term, index, type: EntryType.Normal, data: new Uint8Array(0) };
      entries.push(removals.includes(index) ? EntryBatch.single(empty) : batch.slice(index, index));
    }
  for (const entry of entries) log.entriesRecord(entry);
  return entries;
}

function changesForSingleMember(members: ConfState, localId: bigint): readonly Uint8Array[] {
  const { voters, votersOutgoing, learners } = members;
  const leave = new Uint8Array(0);
  if (votersOutgoing.length > 0) return [leave, ...changesForSingleMember(applyJointChange(members, leave), localId)];
  if (![...voters, ...learners].includes(localId)) {
    throw new DataDirError(
      "this member was removed from its cluster, and its ID cannot be reused: restore a snapshot of its database " +
        "into a new data directory instead (docs/recovery.md). Nothing was changed.",
    );
  }
  const peers = [...voters, ...learners].filter((id) => id !== localId).toSorted((a, b) => (a < b ? -1 : 1));
  const removals = peers.map((nodeId) => encodeRaftConfChange({ type: ConfChangeType.RemoveNode, nodeId }));
  if (voters.includes(localId)) return removals;
  // This member is a learner, so promote it first. etcd panics in this case, because it removes the last voter.
  const context = formatPromoteContext(localId);
  return [encodeRaftConfChange({ type: ConfChangeType.AddNode, nodeId: localId, context }), ...removals];
}
