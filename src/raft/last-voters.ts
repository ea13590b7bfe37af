/**
 * Recognizes a change that takes a voter out of a set of one or two. Such a set has no quorum without that voter, which
 * exits when it learns that the change is committed. A voter that stays must therefore not forget the commit.
 */
import { EntryType } from "../platform/base/index.js";
import { ConfChangeType, decodeRaftConfChange, ProtoError } from "../proto/index.js";
import type { Member } from "./member.js";

/** Returns the voters that stay if the entry at `index` is such a change, and otherwise null. */
export function lastVoters({ configuration, log }: Member, index: number): readonly bigint[] | null {
  const { voters, votersOutgoing } = configuration.state;
  if (voters.length > 2 || votersOutgoing.length > 2) return null;
  if (configuration.isJoint) return configuration.voters.length > voters.length ? voters : null;
  const entry = log.entries.slice(index, index)[0]!;
  const removed = entry.types[0] === EntryType.ConfChange ? removedBy(entry.dataOf(index)) : undefined;
  const staying = voters.filter((id) => id !== removed);
  return voters.length === 2 && staying.length === 1 ? staying : null;
}

function removedBy(data: Uint8Array): bigint | undefined {
  try {
    const { type, nodeId } = decodeRaftConfChange(data);
    return type === ConfChangeType.RemoveNode ? nodeId : undefined;
  } catch (error) {
    // The entry may be inherited from another leader, and so was not validated here.
    if (error instanceof ProtoError) return undefined;
    throw error;
  }
}
