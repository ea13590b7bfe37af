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

/** Returns the error with which the change must be rejected when it is applied, or null if it is valid. */
export function validateConfChange(
  { members, removed }: Membership,
  change: ConfChange,
  learnersMax: number,
): EtcdErrorClass | null {
  const intent = intentOf(change);
  const subject = members.get(change.nodeId);
  const others = [...members.values()].filter((member) => member !== subject);
  if (removed.has(change.nodeId)) return ErrMemberNotFound;

  const urls = new Set(change.context?.member.peerURLs);
  const isUrlTaken = others.some(({ peerURLs }) => peerURLs.some((url) => urls.has(url)));
  const otherLearners = others.filter(({ isLearner }) => isLearner).length;
  const otherVoters = others.length - otherLearners;
  if (subject === undefined) {
    if (intent !== "add" && intent !== "addLearner") return ErrMemberNotFound;
    if (isUrlTaken) return ErrPeerUrlExists;
    return intent === "addLearner" && otherLearners >= learnersMax ? ErrTooManyLearners : null;
  }
  switch (intent) {
    case "add":
    case "addLearner":
      return ErrMemberExists;
    case "promote":
      return subject.isLearner ? null : ErrMemberNotLearner;
    case "update":
      return isUrlTaken ? ErrPeerUrlExists : null;
    case "remove":
      return subject.isLearner || otherVoters > 0 ? null : ErrMemberNotEnoughStarted;
  }
}

/** Returns what a change asks for, which its type alone does not tell. */
function intentOf({ type, context }: ConfChange): "add" | "addLearner" | "promote" | "update" | "remove" {
  if (type === ConfChangeType.RemoveNode) return "remove";
  if (type === ConfChangeType.UpdateNode) return "update";
  if (context?.isPromote === true) return "promote";
  return type === ConfChangeType.AddLearnerNode && context?.member.isLearner === true ? "addLearner" : "add";
}

/** Returns the size of a majority of `voters` members. */
export function quorumOf(voters: number): number {
  return Math.floor(voters / 2) + 1;
}
