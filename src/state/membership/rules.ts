/** Validation rules for membership changes. Every member runs `validateConfChange` when it applies a change. Pure. */
import {
  ErrMemberExists,
  ErrMemberNotEnoughStarted,
  ErrMemberNotFound,
  ErrMemberNotLearner,
  ErrPeerUrlExists,
  ErrTooManyLearners,
  type EtcdErrorClass,
} from "../../proto/errors/index.js";
import type { ConfChangeContext } from "./member-json.js";
import type { Member } from "./member.js";
import { ConfChangeType } from "../../proto/index.js";

/** A ConfChange entry with its context parsed. The context is null if the entry has none, as for a removal. */
export interface ConfChange {
  /** The request's ID; 0n in bootstrap entries. */
  readonly id: bigint;
  readonly type: ConfChangeType;
  readonly nodeId: bigint;
  readonly context: ConfChangeContext | null;
}

/** The membership state that the rules are checked against. */
export interface Membership {
  readonly members: ReadonlyMap<bigint, Member>;
  readonly removed: ReadonlySet<bigint>;
}

function isAnyUrlInUse(members: Iterable<Member>, urls: readonly string[]): boolean {
  const taken = new Set<string>();
  for (const member of members) for (const url of member.peerURLs) taken.add(url);
  return urls.some((url) => taken.has(url));
}

function validateAdd(membership: Membership, change: ConfChange, learnersMax: number): EtcdErrorClass | null {
  const { members } = membership;
  const known = members.get(change.nodeId);
  if (change.context?.isPromote) {
    if (known === undefined) return ErrMemberNotFound;
    return known.isLearner ? null : ErrMemberNotLearner;
  }
  if (known !== undefined) return ErrMemberExists;
  if (isAnyUrlInUse(members.values(), change.context?.member.peerURLs ?? [])) return ErrPeerUrlExists;
  if (change.type !== ConfChangeType.AddLearnerNode || !change.context?.member.isLearner) return null;
  const learners = [...members.values()].filter((member) => member.isLearner).length;
  return learners + 1 > learnersMax ? ErrTooManyLearners : null;
}

/** Rejects removal of the last voter, because the cluster could never commit again. etcd panics in this case. */
function validateRemove({ members }: Membership, id: bigint): EtcdErrorClass | null {
  if (!members.has(id)) return ErrMemberNotFound;
  const isLast = [...members.values()].every((member) => member.isLearner || member.id === id);
  return isLast && members.get(id)?.isLearner === false ? ErrMemberNotEnoughStarted : null;
}

function validateUpdate(membership: Membership, change: ConfChange): EtcdErrorClass | null {
  if (!membership.members.has(change.nodeId)) return ErrMemberNotFound;
  const others = [...membership.members.values()].filter((member) => member.id !== change.nodeId);
  return isAnyUrlInUse(others, change.context?.member.peerURLs ?? []) ? ErrPeerUrlExists : null;
}

/** Returns the error with which the change must be rejected when it is applied, or null if it is valid. */
export function validateConfChange(
  membership: Membership,
  change: ConfChange,
  learnersMax: number,
): EtcdErrorClass | null {
  if (membership.removed.has(change.nodeId)) return ErrMemberNotFound;
  switch (change.type) {
    case ConfChangeType.AddNode:
    case ConfChangeType.AddLearnerNode:
      return validateAdd(membership, change, learnersMax);
    case ConfChangeType.RemoveNode:
      return validateRemove(membership, change.nodeId);
    case ConfChangeType.UpdateNode:
      return validateUpdate(membership, change);
  }
}

/** Returns the size of a majority of `voters` members. */
export function quorumOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}
