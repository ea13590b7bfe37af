/**
 * The Raft state types shared by Raft, the WAL, the store and the server. They are plain, immutable data with raftpb's
 * names. On the wire and on disk they are encoded as the messages in gen/ (RaftConfState, RaftHardState and so on).
 */

/**
 * State that must be durable before any message that depends on it is sent (Raft paper, figure 2: persistent state).
 */
export interface HardState {
  readonly term: number;
  readonly vote: bigint;
  /** The commit index. It need not be durable, because it can be recovered from the Raft log and the leader. */
  readonly commit: number;
}

/**
 * The cluster's members and their roles. The configuration is joint while `votersOutgoing` is not empty (thesis §4.3).
 *
 * Invariants: every list is sorted and has no duplicates. No learner is an incoming or outgoing voter. `learnersNext`
 * is a subset of `votersOutgoing`. A configuration that is not joint has neither `learnersNext` nor `autoLeave`.
 */
export interface ConfState {
  readonly voters: readonly bigint[];
  readonly learners: readonly bigint[];
  readonly votersOutgoing: readonly bigint[];
  readonly learnersNext: readonly bigint[];
  readonly autoLeave: boolean;
}

export const emptyConfState: ConfState = Object.freeze({
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
});

/** raftpb.ConfChangeType. */
export const ConfChangeType = { AddNode: 0, RemoveNode: 1, UpdateNode: 2, AddLearnerNode: 3 } as const;
export type ConfChangeType = (typeof ConfChangeType)[keyof typeof ConfChangeType];

/**
 * Identifies a snapshot: the index and term of the last entry that it includes, and the configuration at that point.
 */
export interface SnapshotMark {
  readonly index: number;
  readonly term: number;
  readonly confState: ConfState;
}
