/**
 * Applies a simple ConfChange to a ConfState. etcd's server proposes only simple changes; the joint consensus fields
 * are passed through unchanged.
 */
import { ConfChangeType, type ConfState } from "../../proto/index.js";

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
