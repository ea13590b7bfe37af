/**
 * --force-new-cluster: a member's data becomes a cluster of one (etcd's bootstrap.go and storage/util.go). What is known
 * to be committed stays, later entries are cut off, and changes that take the other members out are committed without
 * anybody being asked. Thread: main, at start.
 */
import { EntryType, type EntryBatch } from "../../platform/base/index.js";
import { applyConfChange, formatPromoteContext } from "../../state/membership/index.js";
import { ConfChangeType, decodeRaftConfChange, encodeRaftConfChange, type ConfState } from "../../proto/index.js";
import type { ApplyReady } from "../requests/apply-client.js";
import { confChangeEntries, type ReplayedLog } from "../bootstrap/bootstrap.js";
import { DataDirError } from "../disk/data-access.js";

/**
 * Makes `log` that of a cluster of `localId` alone; returns what is to be written for it, null: nothing. Throws
 * DataDirError, and then nothing is changed.
 */
export function forceNewCluster(
  log: ReplayedLog,
  { confState, consistentIndex }: Pick<ApplyReady, "confState" | "consistentIndex">,
  localId: bigint,
): EntryBatch | null {
  const { term, vote, commit } = log.hardState ?? { term: 0, vote: 0n, commit: 0 };
  // The commit index alone is not written at once, so the store may be ahead of it.
  const committed = Math.max(commit, consistentIndex);
  if (committed > log.lastIndex) {
    throw new DataDirError(
      `adjusted commit index ${committed} exceeds the last WAL entry index ${log.lastIndex}. Nothing was changed.`,
    );
  }
  const members = confStateAt(log, committed, { confState: confState ?? log.mark.confState, index: consistentIndex });
  const changes = changesForSingleMember(members, localId);
  log.truncateAfter(committed);
  const entries = changes.length === 0 ? null : confChangeEntries({ term, firstIndex: committed + 1 }, changes);
  if (entries !== null) log.entriesRecord(entries);
  log.hardStateRecord({ term, vote, commit: log.lastIndex });
  return entries;
}

/** Who belongs to the cluster once all up to `committed` is applied to a state that stands at `from`. */
function confStateAt(
  log: ReplayedLog,
  committed: number,
  from: { readonly confState: ConfState; readonly index: number },
): ConfState {
  let { confState } = from;
  for (const batch of log.batches) {
    for (let i = Math.max(0, from.index + 1 - batch.firstIndex); i < batch.count; i++) {
      if (batch.firstIndex + i > committed) return confState;
      if (batch.types[i] !== EntryType.ConfChange) continue;
      const { type = 0, nodeId = 0n } = decodeRaftConfChange(
        batch.bytes,
        i === 0 ? 0 : batch.ends[i - 1],
        batch.ends[i],
      );
      confState = applyConfChange(confState, type as ConfChangeType, nodeId);
    }
  }
  return confState;
}

function changesForSingleMember({ voters, learners }: ConfState, localId: bigint): readonly Uint8Array[] {
  if (!voters.includes(localId) && !learners.includes(localId)) {
    throw new DataDirError(
      "this member was removed from its cluster, and its ID cannot be reused: restore a snapshot of its database " +
        "into a new data directory instead (docs/backup.md). Nothing was changed.",
    );
  }
  const peers = [...voters, ...learners].filter((id) => id !== localId).toSorted((a, b) => (a < b ? -1 : 1));
  const removals = peers.map((nodeId) => encodeRaftConfChange({ type: ConfChangeType.RemoveNode, nodeId }));
  if (voters.includes(localId)) return removals;
  // A real etcd ends by a panic here: the last voter would be gone.
  const context = formatPromoteContext(localId);
  return [encodeRaftConfChange({ type: ConfChangeType.AddNode, nodeId: localId, context }), ...removals];
}
