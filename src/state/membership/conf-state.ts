/**
 * Applies the entries that change a ConfState: etcd's simple ConfChange, and the two ConfChangeV2 entries of a
 * replacement, which enter and leave a joint configuration.
 */
import { ConfChangeType, decodeRaftConfChangeV2, encodeRaftConfChangeV2, type ConfState } from "../../proto/index.js";
import type { Member } from "./member.js";

function without(ids: readonly bigint[], id: bigint): bigint[] {
  return ids.filter((other) => other !== id);
}

function including(ids: readonly bigint[], id: bigint): bigint[] {
  return [...without(ids, id), id].sort((a, b) => (a < b ? -1 : 1));
}

/** Returns the ConfState after one simple change. As in Raft, a `nodeId` of 0n is a no-op. */
export function applyConfChange(state: ConfState, type: ConfChangeType, nodeId: bigint): ConfState {
  if (nodeId === 0n || type === ConfChangeType.UpdateNode) return state;
  const voters = without(state.voters, nodeId);
  const learners = without(state.learners, nodeId);
  switch (type) {
    case ConfChangeType.AddNode:
      return { ...state, voters: including(voters, nodeId), learners };
    case ConfChangeType.AddLearnerNode:
      return { ...state, voters, learners: including(learners, nodeId) };
    case ConfChangeType.RemoveNode:
      return { ...state, voters, learners };
  }
}

/** Returns `state` with the learners among `members` that it lacks. `MembershipStore.setAttributes` can add those. */
export function withLearners(state: ConfState, members: readonly Member[]): ConfState {
  const known = [...state.voters, ...state.votersOutgoing, ...state.learners];
  const missing = members.filter(({ id, isLearner }) => isLearner && !known.includes(id)).map(({ id }) => id);
  return { ...state, learners: missing.reduce(including, state.learners) };
}

/** raftpb.ConfChangeTransitionJointImplicit: the leader leaves the joint configuration by itself. */
const jointImplicit = 1;

/** Encodes the ConfChangeV2 that promotes the learner `newId` and demotes the voter `oldId`. */
export function encodeSwap({ oldId, newId }: { readonly oldId: bigint; readonly newId: bigint }): Uint8Array {
  const changes = [
    { type: ConfChangeType.AddNode, nodeId: newId },
    { type: ConfChangeType.AddLearnerNode, nodeId: oldId },
  ];
  return encodeRaftConfChangeV2({ transition: jointImplicit, changes });
}

/**
 * Returns the ConfState after a ConfChangeV2. An empty one leaves the joint configuration, and one from `encodeSwap`
 * enters it. An entry that does not fit `state` is a no-op.
 */
export function applyJointChange(state: ConfState, data: Uint8Array): ConfState {
  const { voters, learners, votersOutgoing, learnersNext } = state;
  if (data.length === 0) {
    const demoted = learnersNext.reduce(including, learners);
    return { voters, learners: demoted, votersOutgoing: [], learnersNext: [], autoLeave: false };
  }
  const [newId = 0n, oldId = 0n] = decodeRaftConfChangeV2(data).changes.map(({ nodeId }) => nodeId);
  if (votersOutgoing.length > 0 || !learners.includes(newId) || !voters.includes(oldId)) return state;
  return {
    voters: including(without(voters, oldId), newId),
    learners: without(learners, newId),
    votersOutgoing: voters,
    learnersNext: [oldId],
    autoLeave: true,
  };
}
