/**
 * What one simple ConfChange makes of a ConfState.
 * etcd's server proposes only simple changes; joint ones keep their fields here so that none is lost.
 */
import { ConfChangeType, type ConfState } from "../../proto/index.js";

function without(ids: readonly bigint[], id: bigint): bigint[] {
  return ids.filter((other) => other !== id);
}

function including(ids: readonly bigint[], id: bigint): bigint[] {
  return [...without(ids, id), id].sort((a, b) => (a < b ? -1 : 1));
}

/** The ConfState after one simple change; `nodeId` 0n changes nothing, as in Raft. */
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
