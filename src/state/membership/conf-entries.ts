/** Reads the entries of a Raft log that concern the membership. Pure. */
import { EntryType, type EntryBatch } from "../../platform/base/index.js";
import {
  ConfChangeType,
  decodeClusterMemberAttrSetRequest,
  decodeRaftConfChange,
  RaftRequestFields,
  RequestField,
} from "../../proto/index.js";
import { parseConfChangeContext } from "./member-json.js";
import type { Member } from "./member.js";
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

const request = new RaftRequestFields();

/** Returns the attributes that a member publishes with an entry, or null for any other entry. */
export function attributesIn(batch: EntryBatch, index: number): Pick<Member, "id" | "name" | "clientURLs"> | null {
  if (batch.typeOf(index) !== EntryType.Normal) return null;
  const data = batch.dataOf(index);
  request.read(data, 0, data.length);
  if (request.field !== RequestField.ClusterMemberAttrSet) return null;
  const { memberID, memberAttributes } = decodeClusterMemberAttrSetRequest(data, request.start, request.end);
  return { id: memberID, name: memberAttributes?.name ?? "", clientURLs: memberAttributes?.clientUrls ?? [] };
}
