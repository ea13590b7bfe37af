/** Reads the ConfChange entries of a Raft log. Pure. */
import { EntryType, type EntryBatch } from "../../platform/base/index.js";
import { ConfChangeType, decodeRaftConfChange } from "../../proto/index.js";
import { parseConfChangeContext } from "./member-json.js";
import type { ConfChange } from "./rules.js";

export function readConfChange(data: Uint8Array): ConfChange {
  const { id, type, nodeId, context } = decodeRaftConfChange(data);
  const known = Object.values(ConfChangeType).find((value) => value === (type ?? 0));
  if (known === undefined) throw new Error(`a committed ConfChange has the unknown type ${type}`);
  return {
    id: id ?? 0n,
    type: known,
    nodeId: nodeId ?? 0n,
    context: context === undefined || context.length === 0 ? null : parseConfChangeContext(context),
  };
}

/** Returns the changes up to `lastIndex`, by index. */
export function confChangesIn(batches: readonly EntryBatch[], lastIndex: number): Map<number, ConfChange> {
  const changes = new Map<number, ConfChange>();
  for (const batch of batches) {
    const { firstIndex, count, types } = batch;
    for (let index = firstIndex; index < firstIndex + count && index <= lastIndex; index++)
      if (types[index - firstIndex] === EntryType.ConfChange) changes.set(index, readConfChange(batch.dataOf(index)));
  }
  return changes;
}
