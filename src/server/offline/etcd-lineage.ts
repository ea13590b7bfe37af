/** Summarizes the Raft log in etcd's WAL, so that an adopted member can compare it with those of its peers. */
import { Lineage } from "../../backup/index.js";
import { EntryBatch } from "../../platform/base/index.js";
import type { SnapshotMark } from "../../proto/index.js";

type Position = Pick<SnapshotMark, "index" | "term">;

/** Returns the lineage up to the entry `applied`. `records` are the WAL's entries and snapshots, in written order. */
export function lineageOfWal(records: Iterable<EntryBatch | Position>, applied: Position): Lineage {
  let lineage = new Lineage();
  for (const record of records) {
    if (record instanceof EntryBatch) {
      if (record.firstIndex <= lineage.lastIndex) lineage = lineage.upTo(record.firstIndex - 1);
      lineage.add(record);
    } else lineage = withSnapshot(lineage, record);
  }
  return withSnapshot(lineage.upTo(applied.index), applied);
}

/** A snapshot that does not match the WAL came from a leader. The entries before it may never have been committed. */
function withSnapshot(lineage: Lineage, { index, term }: Position): Lineage {
  if (index < (lineage.segments[0]?.firstIndex ?? 0) || lineage.termAt(index) === term) return lineage;
  const restarted = new Lineage();
  restarted.mark(index, term);
  return restarted;
}
