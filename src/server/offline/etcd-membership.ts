/** Reads the cluster's membership from the WAL of an etcd member, for the cases where its database cannot be trusted. */
import { EntryType } from "../../platform/base/index.js";
import { memberIdText, parseConfChangeContext, type Member } from "../../state/membership/index.js";
import { ConfChangeType, decodeRaftConfChange, type ConfState } from "../../proto/index.js";
import { entriesAfter, type EtcdLogHead } from "../../storage/etcd-log/index.js";

/** A committed or uncommitted configuration change. */
interface LoggedChange {
  readonly index: number;
  readonly type: number;
  readonly nodeId: bigint;
  readonly context: Uint8Array | undefined;
}

/** Returns the configuration changes in the WAL after index `after`, up to and including index `upTo`. */
export function confChangesIn(walDir: string, after: number, upTo: number): readonly LoggedChange[] {
  let changes: LoggedChange[] = [];
  for (const batch of entriesAfter(walDir, after)) {
    // Entries that are written again replace the earlier ones.
    changes = changes.filter(({ index }) => index < batch.firstIndex);
    for (let index = batch.firstIndex; index <= Math.min(batch.lastIndex, upTo); index++) {
      if (batch.typeOf(index) !== EntryType.ConfChange) continue;
      const { type = 0, nodeId = 0n, context } = decodeRaftConfChange(batch.dataOf(index));
      changes.push({ index, type, nodeId, context });
    }
  }
  return changes;
}

/**
 * Returns the members if the WAL is as `snapshot restore` wrote it: one AddNode entry per member, a snapshot record
 * after them, and nothing else. Otherwise returns null. The tool of etcd 3.4 stores the new members and the term only in
 * the WAL, and leaves those of the previous cluster, or none, in the database.
 */
export function restoredMembers(walDir: string, { snapshots, lastIndex, hardState }: EtcdLogHead): Member[] | null {
  const mark = snapshots.at(-1);
  if (mark?.index !== lastIndex || mark.term !== 1 || hardState.term !== 1 || lastIndex === 0) return null;
  const members = confChangesIn(walDir, 0, lastIndex).flatMap(({ type, context }) =>
    type === ConfChangeType.AddNode && context !== undefined ? [parseConfChangeContext(context).member] : [],
  );
  return members.length === lastIndex ? members : null;
}

/**
 * Returns how the database's member list contradicts the WAL, or null. Early 3.5 releases keep the true list in the v2
 * store; their database can keep removed members and promoted learners. `changes` are those applied since `snapshot`.
 * Some of them may have been rejected, so only what no outcome explains is reported.
 */
export function membershipMismatch(
  members: readonly Member[],
  snapshot: ConfState,
  changes: readonly Pick<LoggedChange, "type" | "nodeId">[],
): string | null {
  const has = (id: bigint, type: ConfChangeType): boolean =>
    changes.some((change) => change.nodeId === id && change.type === type);
  for (const { id, isLearner } of members) {
    const isVoter = snapshot.voters.includes(id) || has(id, ConfChangeType.AddNode);
    if (isVoter && isLearner) return `it lists the voting member ${memberIdText(id)} as a learner`;
    if (!isVoter && !snapshot.learners.includes(id) && !has(id, ConfChangeType.AddLearnerNode))
      return `it lists ${memberIdText(id)}, which is not a member`;
  }
  const missing = [...snapshot.voters, ...snapshot.learners].find(
    (id) => members.every((member) => member.id !== id) && !has(id, ConfChangeType.RemoveNode),
  );
  return missing === undefined ? null : `it lacks the member ${memberIdText(missing)}`;
}
