/** Raft's status for /debug/vars, with etcd's field names and values. */
import type { RaftNode } from "../../raft/index.js";
import { memberIdText } from "../../state/membership/index.js";

const roleNames = {
  follower: "StateFollower",
  preCandidate: "StatePreCandidate",
  candidate: "StateCandidate",
  leader: "StateLeader",
} as const;
const modeNames = { pipelining: "StateReplicate", probing: "StateProbe", snapshot: "StateSnapshot" } as const;

/** Returns the status, ready to be serialized as JSON. `progress` is empty except on the leader. */
export function raftStatusOf(node: RaftNode): object {
  const members = node
    .progress()
    .map(({ id, match, next, mode }) => [memberIdText(id), { match, next, state: modeNames[mode] }] as const);
  return {
    id: memberIdText(node.id),
    term: node.term,
    vote: memberIdText(node.vote),
    commit: node.commitIndex,
    lead: memberIdText(node.leader),
    raftState: roleNames[node.role],
    applied: node.appliedIndex,
    progress: Object.fromEntries(members),
    leadtransferee: memberIdText(node.transferee),
  };
}
