/**
 * Applies configuration changes, as pure functions from one ConfState to the next. Covers simple changes of one voter,
 * two-step joint consensus (thesis §4.1, §4.3), and learners (thesis §4.2.1).
 */
import { assert } from "../platform/base/index.js";
import { compareIds, none } from "./types.js";
import { ConfChangeType, type ConfState } from "../proto/index.js";

/** raftpb.ConfChangeTransition. Auto uses joint consensus only if there is more than one change. */
export const ConfChangeTransition = { Auto: 0, JointImplicit: 1, JointExplicit: 2 } as const;
export type ConfChangeTransition = (typeof ConfChangeTransition)[keyof typeof ConfChangeTransition];

export interface ConfChangeSingle {
  readonly type: ConfChangeType;
  /** An ID of 0 makes the change a no-op. The host applies a committed change that way if it rejects it. */
  readonly nodeId: bigint;
}

/** raftpb.ConfChangeV2; a version 1 change is one with a single element. */
export interface ConfChangeV2 {
  readonly transition: ConfChangeTransition;
  readonly changes: readonly ConfChangeSingle[];
}

/** A configuration change, or a configuration from an external source, is invalid. */
export class ConfChangeError extends Error {
  override readonly name = "ConfChangeError";
}

/** A new configuration. `fresh` has the members whose replication progress must be reset. */
export interface ChangedConf {
  readonly confState: ConfState;
  readonly fresh: ReadonlySet<bigint>;
}

export function isJoint(confState: ConfState): boolean {
  return confState.votersOutgoing.length > 0;
}

/** Returns a description of the ConfState invariant that `confState` violates, or null if it is valid. */
export function confStateError(confState: ConfState): string | null {
  const { voters, learners, votersOutgoing, learnersNext } = confState;
  for (const ids of [voters, learners, votersOutgoing, learnersNext]) {
    if (!ids.every((id, i) => id !== none && (i === 0 || ids[i - 1]! < id))) return "IDs are not in order";
  }
  if (learners.some((id) => voters.includes(id) || votersOutgoing.includes(id))) return "a learner is a voter";
  if (learnersNext.some((id) => !votersOutgoing.includes(id) || voters.includes(id))) {
    return "a staged learner is not an outgoing voter";
  }
  if (voters.length === 0 && (learners.length > 0 || votersOutgoing.length > 0)) return "no voters";
  if (!isJoint(confState) && (learnersNext.length > 0 || confState.autoLeave))
    return "joint state without outgoing voters";
  return null;
}

/**
 * Sorts and validates a configuration from an external source, such as a snapshot. Throws ConfChangeError if it is
 * invalid.
 */
export function restoreConfState(confState: ConfState): ConfState {
  const sorted: ConfState = {
    voters: confState.voters.toSorted(compareIds),
    learners: confState.learners.toSorted(compareIds),
    votersOutgoing: confState.votersOutgoing.toSorted(compareIds),
    learnersNext: confState.learnersNext.toSorted(compareIds),
    autoLeave: confState.autoLeave,
  };
  const problem = confStateError(sorted);
  if (problem !== null) throw new ConfChangeError(`bad configuration: ${problem}`);
  return sorted;
}

/** Returns the configuration after `change`. Throws ConfChangeError if the change cannot be applied. */
export function changeConf(confState: ConfState, change: ConfChangeV2): ChangedConf {
  if (leavesJoint(change)) return leaveJoint(confState);
  if (change.transition !== ConfChangeTransition.Auto || change.changes.length > 1) {
    const autoLeave = change.transition !== ConfChangeTransition.JointExplicit;
    return enterJoint(confState, change.changes, autoLeave);
  }
  return simple(confState, change.changes);
}

/** Returns whether `change` is the empty change that leaves a joint configuration. */
function leavesJoint(change: ConfChangeV2): boolean {
  return change.transition === ConfChangeTransition.Auto && change.changes.length === 0;
}

/** Changes at most one voter, so that every old majority overlaps every new majority (thesis §4.1). */
export function simple(confState: ConfState, changes: readonly ConfChangeSingle[]): ChangedConf {
  if (isJoint(confState)) throw new ConfChangeError("can't apply simple config change in joint config");
  const editor = new ConfEditor(confState);
  editor.apply(changes);
  const changed = editor.finish(false);
  const before = confState.voters;
  const after = changed.confState.voters;
  const added = after.filter((id) => !before.includes(id)).length;
  const removed = before.filter((id) => !after.includes(id)).length;
  if (added + removed > 1) throw new ConfChangeError("more than one voter changed without entering joint config");
  return changed;
}

/**
 * Enters C(old,new) of thesis §4.3: the current voters become the outgoing voters, and the changes apply to the
 * incoming ones.
 */
export function enterJoint(
  confState: ConfState,
  changes: readonly ConfChangeSingle[],
  autoLeave: boolean,
): ChangedConf {
  if (isJoint(confState)) throw new ConfChangeError("config is already joint");
  if (confState.voters.length === 0) throw new ConfChangeError("can't make a zero-voter config joint");
  const editor = new ConfEditor({ ...confState, votersOutgoing: confState.voters });
  editor.apply(changes);
  return editor.finish(autoLeave);
}

/** Enters C(new) of thesis §4.3: the outgoing voters are dropped, and staged learners become learners. */
export function leaveJoint(confState: ConfState): ChangedConf {
  if (!isJoint(confState)) throw new ConfChangeError("can't leave a non-joint config");
  const editor = new ConfEditor({
    ...confState,
    learners: [...confState.learners, ...confState.learnersNext],
    learnersNext: [],
    votersOutgoing: [],
  });
  return editor.finish(false);
}

/** Edits the incoming half of a configuration. The outgoing half is not changed. */
class ConfEditor {
  readonly #voters: Set<bigint>;
  readonly #learners: Set<bigint>;
  readonly #learnersNext: Set<bigint>;
  readonly #outgoing: readonly bigint[];
  readonly #fresh = new Set<bigint>();

  constructor(confState: ConfState) {
    this.#voters = new Set(confState.voters);
    this.#learners = new Set(confState.learners);
    this.#learnersNext = new Set(confState.learnersNext);
    this.#outgoing = confState.votersOutgoing;
  }

  apply(changes: readonly ConfChangeSingle[]): void {
    for (const { type, nodeId } of changes) {
      if (nodeId === none) continue;
      switch (type) {
        case ConfChangeType.AddNode:
          this.#addVoter(nodeId);
          break;
        case ConfChangeType.AddLearnerNode:
          this.#addLearner(nodeId);
          break;
        case ConfChangeType.RemoveNode:
          this.#remove(nodeId);
          break;
        case ConfChangeType.UpdateNode:
          break;
        default:
          throw new ConfChangeError(`unexpected conf type ${String(type)}`);
      }
    }
    if (this.#voters.size === 0) throw new ConfChangeError("removed all voters");
  }

  finish(autoLeave: boolean): ChangedConf {
    const confState: ConfState = {
      voters: [...this.#voters].sort(compareIds),
      learners: [...this.#learners].sort(compareIds),
      votersOutgoing: this.#outgoing,
      learnersNext: [...this.#learnersNext].sort(compareIds),
      autoLeave,
    };
    const problem = confStateError(confState);
    assert(problem === null, `configuration change: ${problem ?? ""}`);
    return { confState, fresh: this.#fresh };
  }

  #isMember(id: bigint): boolean {
    return this.#voters.has(id) || this.#learners.has(id) || this.#outgoing.includes(id);
  }

  #addVoter(id: bigint): void {
    if (!this.#isMember(id)) this.#fresh.add(id);
    this.#learners.delete(id);
    this.#learnersNext.delete(id);
    this.#voters.add(id);
  }

  #addLearner(id: bigint): void {
    if (this.#learners.has(id)) return;
    if (!this.#isMember(id)) this.#fresh.add(id);
    this.#voters.delete(id);
    // An outgoing voter cannot be a learner yet. It is staged, and becomes one when the joint configuration is left.
    if (this.#outgoing.includes(id)) this.#learnersNext.add(id);
    else this.#learners.add(id);
  }

  #remove(id: bigint): void {
    this.#voters.delete(id);
    this.#learners.delete(id);
    this.#learnersNext.delete(id);
  }
}
