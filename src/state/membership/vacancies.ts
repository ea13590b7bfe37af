/**
 * Derives from the membership changes which successors are still to be added. A rejoin, or a replacement in place, first
 * removes the old member, and that removal names the successor. Pure.
 */
import { ConfChangeType, type ConfState } from "../../proto/index.js";
import { vacancyOf } from "./replacement.js";
import type { ConfChange, Membership } from "./rules.js";

/** The contexts of the removals that name a successor, since the last change that was not a step of such a replacement. */
export type Vacancies = readonly NonNullable<ConfChange["context"]>[];

/** Returns the vacancies after a change that has been accepted. Null stands for unknown changes. */
export function vacanciesAfter(vacancies: Vacancies, change: Pick<ConfChange, "nodeId" | "context"> | null): Vacancies {
  const vacancy = vacancyOf(change);
  if (vacancy !== null) return [...vacancies, vacancy];
  const isRemoval = !change?.context || change.context.onlyIfLearner === true;
  return !isRemoval && vacancies.some(({ member }) => member.id === change.nodeId) ? vacancies : [];
}

/** Returns whether a member has ever been added. */
export const hasExisted = ({ members, removed }: Membership, id: bigint): boolean => members.has(id) || removed.has(id);

/**
 * Returns the changes that may have had an effect on the way from `before` to `after`. The Raft log does not record
 * rejections, but an accepted change concerns a member that has existed, and a member is removed only once.
 */
export function acceptedChanges(changes: Iterable<ConfChange>, before: ConfState, after: Membership): ConfChange[] {
  const ids = new Set([...before.voters, ...before.votersOutgoing, ...before.learners]);
  return [...changes].filter(({ type, nodeId, context }) => {
    if (type === ConfChangeType.RemoveNode) return after.removed.has(nodeId) && ids.delete(nodeId);
    if (type !== ConfChangeType.UpdateNode && context?.isPromote === false) ids.add(nodeId);
    return hasExisted(after, nodeId);
  });
}
