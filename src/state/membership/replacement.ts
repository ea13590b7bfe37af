/**
 * Derives the state of a replacement from the members. The old member's row names the new one from the entry that adds
 * the new member to the one that removes the old member. There is at most one replacement at a time. Pure.
 */
import { memberIdOf, type Member } from "./member.js";
import type { ConfChange } from "./rules.js";

export interface Replacement {
  readonly oldId: bigint;
  readonly newId: bigint;
  /** The new member is a learner; both members vote, in a joint configuration; the old member is a learner. */
  readonly stage: "catchingUp" | "joint" | "demoted";
}

/**
 * Returns the ID for the member that replaces `oldId` at these URLs. Because it is derived from both, a repeated request
 * can tell that member from any other one at the same URLs. Abandoned attempts have used up the IDs in `removed`.
 */
export function successorIdOf(oldId: bigint, peerURLs: readonly string[], removed: ReadonlySet<bigint>): bigint {
  for (let attempt = 0; ; attempt++) {
    const id = memberIdOf(peerURLs, `replaces ${oldId}, attempt ${attempt}`);
    if (!removed.has(id)) return id;
  }
}

/** Returns the context of a change if that is a removal which names a successor, and otherwise null. */
export const vacancyOf = (change: Pick<ConfChange, "nodeId" | "context"> | null | undefined): ConfChange["context"] =>
  change?.context?.replaces !== undefined && change.context.member.id !== change.nodeId ? change.context : null;

/** Returns the replacement in progress, or null. */
export function replacementOf(members: ReadonlyMap<bigint, Member>): Replacement | null {
  for (const { id: oldId, replacedBy: newId, isLearner } of members.values()) {
    if (newId === undefined) continue;
    const stage = isLearner ? "demoted" : members.get(newId)?.isLearner === false ? "joint" : "catchingUp";
    return { oldId, newId, stage };
  }
  return null;
}
