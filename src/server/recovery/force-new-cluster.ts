/**
 * Implements --force-new-cluster, which turns a member's data into a single-member cluster (etcd's bootstrap.go and
 * storage/util.go). Conf changes that remove the other members are appended and marked committed without a quorum.
 *
 * The stored commit index lags behind the acknowledged writes. A sole voter commits an entry by writing it, so it keeps
 * its whole WAL. Any other member cannot tell which later entries were committed: it discards them, as etcd does, unless
 * --force-new-cluster-keep-wal is set. Thread: main, at startup.
 */
import type { EntryBatch, Logger } from "../../platform/base/index.js";
import { applyJointChange, formatPromoteContext } from "../../state/membership/index.js";
import { ConfChangeType, encodeRaftConfChange, type ConfState } from "../../proto/index.js";
import { confChangeEntries } from "../bootstrap/bootstrap.js";
import { membershipAt, type StoredMembership } from "../bootstrap/wal-membership.js";
import { DataDirError } from "../disk/data-access.js";

const discardHint =
  "the cluster may have acknowledged some of them; to keep them, start from a copy of the data directory " +
  "made before this start, with --force-new-cluster-keep-wal";

const isMember = ({ voters, votersOutgoing, learners }: ConfState, id: bigint): boolean =>
  [...voters, ...votersOutgoing, ...learners].includes(id);

interface ForceOptions {
  readonly localId: bigint;
  /** Whether to keep the entries that are not known to be committed. */
  readonly keepsWal: boolean;
  readonly logger: Logger;
}

/**
 * Rewrites the Raft log for a cluster whose only member is `localId`. Returns the entries to append to the WAL, or
 * null if there are none. Throws DataDirError without changing anything.
 */
export function forceNewCluster(
  stored: StoredMembership,
  { localId, keepsWal, logger }: ForceOptions,
): EntryBatch | null {
  const { log, ready } = stored;
  const { term, vote, commit } = log.hardState ?? { term: 0, vote: 0n, commit: 0 };
  // A commit index change alone is written lazily, so the store may be ahead of it.
  const committed = Math.max(commit, ready.consistentIndex);
  if (committed > log.lastIndex) {
    throw new DataDirError(
      `adjusted commit index ${committed} exceeds the last WAL entry index ${log.lastIndex}. Nothing was changed.`,
    );
  }
  const members = membershipAt(stored, committed).confState;
  const isSoleVoter = members.voters.length + members.votersOutgoing.length === 1 && members.voters[0] === localId;
  const kept = keepsWal || isSoleVoter ? log.lastIndex : committed;
  const keptMembers = membershipAt(stored, kept).confState;
  if (!isSoleVoter && isMember(members, localId) && !isMember(keptMembers, localId)) {
    throw new DataDirError(
      "cannot keep the whole WAL, because an entry that is not known to be committed removes this member: " +
        "recover from another member, or omit --force-new-cluster-keep-wal. Nothing was changed.",
    );
  }
  const changes = changesForSingleMember(keptMembers, localId);
  const tail = { "first-index": committed + 1, "last-index": log.lastIndex, entries: log.lastIndex - committed };
  if (kept > committed) logger.info("keeping WAL entries beyond the stored commit index", tail);
  if (kept < log.lastIndex) logger.warn("discarding uncommitted WAL entries", { ...tail, hint: discardHint });
  log.truncateAfter(kept);
  const entries = changes.length === 0 ? null : confChangeEntries({ term, firstIndex: kept + 1 }, changes);
  if (entries !== null) log.entriesRecord(entries);
  log.hardStateRecord({ term, vote, commit: log.lastIndex });
  return entries;
}

function changesForSingleMember(members: ConfState, localId: bigint): readonly Uint8Array[] {
  const { voters, votersOutgoing, learners } = members;
  const leave = new Uint8Array(0);
  if (votersOutgoing.length > 0) return [leave, ...changesForSingleMember(applyJointChange(members, leave), localId)];
  if (!isMember(members, localId)) {
    throw new DataDirError(
      "this member was removed from its cluster, and its ID cannot be reused: restore a snapshot of its database " +
        "into a new data directory instead (docs/backup.md). Nothing was changed.",
    );
  }
  const peers = [...voters, ...learners].filter((id) => id !== localId).toSorted((a, b) => (a < b ? -1 : 1));
  const removals = peers.map((nodeId) => encodeRaftConfChange({ type: ConfChangeType.RemoveNode, nodeId }));
  if (voters.includes(localId)) return removals;
  // This member is a learner, so promote it first. etcd panics in this case, because it removes the last voter.
  const context = formatPromoteContext(localId);
  return [encodeRaftConfChange({ type: ConfChangeType.AddNode, nodeId: localId, context }), ...removals];
}
