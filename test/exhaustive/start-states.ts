/** The states from which the search starts. Each is close to a situation that would take too many steps to find. */
import type { Change } from "./disk.js";
import type { ClusterConfig, Input } from "./host.js";
import type { Preparation } from "./preparation.js";

export interface StartState {
  /** Default: three voters, with pre-vote. */
  readonly config?: Partial<Pick<ClusterConfig, "voters" | "learners" | "preVote">>;
  readonly prepare: (cluster: Preparation) => void;
  /** Each event may occur once, at any step, on any of the members `on`. The default is all members. */
  readonly events: readonly (Input & { readonly on?: readonly number[] })[];
  /** Whether one message may be delivered twice. */
  readonly duplicates?: boolean;
  /** Whether one input may share a `flush` with the next. */
  readonly groups?: boolean;
  /** Number of steps to explore, by default and with LONG=1. */
  readonly depths: readonly [number, number];
}

const apply = { kind: "apply" } as const;
const crash = { kind: "crash" } as const;
const timeout = { kind: "timeout" } as const;
const leaseEnd = { kind: "leaseEnd" } as const;
const leaderTick = { kind: "leaderTick" } as const;
const leaderExited = { kind: "leaderExited" } as const;
const propose = { kind: "propose", label: 1 } as const;
const read = { kind: "read", label: 1 } as const;
const secondProposal = { kind: "propose", label: 2 } as const;
const secondRead = { kind: "read", label: 2 } as const;
const idle = { kind: "idle" } as const;
const compact = { kind: "compact" } as const;
const snapshotDelivered = { kind: "snapshotDelivered" } as const;
const snapshotFailed = { kind: "snapshotFailed" } as const;
const unreachable = (to: bigint) => ({ kind: "unreachable", to }) as const;
const confChange = (change: Change | "leave") => ({ kind: "confChange", change }) as const;
const promote = (id: number) => confChange({ promote: [id] });
const remove = (id: number) => confChange({ remove: [id] });
/** Replaces the voters 1, 2 and 3 with 1, 4 and 5, so that the two sets have majorities without a common member. */
const replaceTwo = confChange({ promote: [4, 5], remove: [2, 3] });

export const startStates = {
  "a candidate whose term is not durable": {
    prepare: (cluster) => cluster.give(1, timeout).deliver("voteRequest", 2).deliver("voteResponse", 1),
    events: [crash, timeout],
    depths: [13, 17],
  },
  "two candidates without pre-vote": {
    config: { preVote: false },
    prepare: (cluster) => cluster.give(1, timeout).give(2, timeout),
    events: [crash, crash, timeout],
    depths: [12, 16],
  },
  "a write in flight, with reports of the leader's exit": {
    prepare: (cluster) => cluster.elect(1).give(1, propose),
    events: [leaderExited, leaderExited, crash, timeout],
    depths: [9, 12],
  },
  "a leadership transfer": {
    prepare: (cluster) => cluster.elect(1).give(1, { kind: "transfer", to: 2n }),
    events: [crash, leaderTick, leaderTick, propose],
    depths: [11, 14],
  },
  "conflicting entries of earlier terms": {
    // Figure 8 of the paper: members 1 and 3 each hold an entry of their own, and member 1 leads again.
    prepare: (cluster) => {
      cluster.electWithoutAppends(1, 2).give(1, crash);
      // A member's first campaign only tells it the current term.
      cluster.give(3, timeout).settle([2, 3]).electWithoutAppends(3, 2).give(3, crash);
      cluster.give(1, timeout).settle([1, 2]).loseMessages().give(1, timeout).settle([1, 2, 3], "append");
      cluster.deliver("append", 2).deliver("rejection", 1);
    },
    events: [crash, timeout],
    depths: [15, 22],
  },
  "reads while a deposed leader is running": {
    prepare: (cluster) => {
      cluster.elect(1).give(1, propose).settle([1, 2], "acknowledgment");
      cluster.deliver("acknowledgment", 1).loseMessages();
      cluster.give(3, leaderExited).give(2, leaderExited).settle([2, 3], "append");
    },
    events: [read, crash, leaderTick],
    depths: [9, 12],
  },
  "reads in a minority of five members": {
    config: { voters: [1n, 2n, 3n, 4n, 5n] },
    prepare: (cluster) => {
      cluster.elect(1).give(3, leaseEnd).give(4, leaseEnd).give(2, timeout).settle([2, 3, 4]).loseMessages();
    },
    events: [{ ...read, on: [1, 5] }, crash, leaderTick],
    depths: [9, 12],
  },
  "a committed promotion, followed by a removal": {
    config: { learners: [4n] },
    prepare: (cluster) =>
      cluster.elect(1).give(1, promote(4)).settle([1, 2], "acknowledgment").deliver("acknowledgment", 1),
    events: [{ ...remove(3), on: [1] }, crash, timeout],
    depths: [7, 9],
  },
  "the leader's own removal": {
    prepare: (cluster) => cluster.elect(1).give(1, remove(1)).settle([1, 2], "acknowledgment"),
    events: [crash, timeout, leaseEnd, read],
    depths: [8, 10],
  },
  "the removal of the leader of two voters": {
    config: { voters: [1n, 2n] },
    prepare: (cluster) => cluster.elect(1).give(1, remove(1)).settle([1, 2], "acknowledgment"),
    events: [crash, timeout, propose],
    depths: [16, 22],
  },
  "the removal of the follower of two voters": {
    config: { voters: [1n, 2n] },
    prepare: (cluster) => cluster.elect(1).give(1, remove(2)),
    events: [crash, timeout, propose, read],
    depths: [9, 15],
  },
  "a sole voter that promotes a learner": {
    config: { voters: [1n], learners: [2n] },
    prepare: (cluster) => cluster.elect(1).give(1, promote(2)),
    events: [crash, timeout, timeout, propose, read],
    depths: [9, 12],
  },
  "two removals in a row, and a new leader": {
    prepare: (cluster) => {
      cluster.elect(1).give(1, remove(2)).offer(1, remove(3)).settle([1, 2], "acknowledgment");
      cluster.give(3, leaseEnd).give(2, timeout).settle([2, 3]);
    },
    events: [{ ...propose, on: [1] }, crash, timeout, leaderTick],
    depths: [6, 8],
  },
  "a follower that has applied neither of two removals": {
    prepare: (cluster) => {
      cluster.elect(1).give(1, remove(3)).settle([1, 2], "apply").give(1, apply);
      cluster.give(1, remove(2)).settle([1, 2], "apply").give(1, apply);
      cluster.give(1, propose).settle([1]).give(3, leaseEnd);
    },
    events: [crash, timeout, timeout, idle],
    depths: [8, 13],
  },
  "a deposed leader with writes in flight": {
    prepare: (cluster) => {
      cluster.elect(1).give(1, propose).give(1, secondProposal);
      cluster.give(3, leaseEnd).give(2, timeout).settle([2, 3], "append");
    },
    events: [crash, timeout],
    groups: true,
    depths: [6, 9],
  },

  "a duplicated message in an election among five members": {
    config: { voters: [1n, 2n, 3n, 4n, 5n], preVote: false },
    prepare: (cluster) => {
      cluster.give(1, timeout).give(2, timeout).settle([2, 3, 4], "append").loseMessages([2]).settle([1]);
    },
    events: [crash, timeout],
    duplicates: true,
    depths: [8, 12],
  },
  "a duplicated message among writes and reads": {
    prepare: (cluster) => cluster.elect(1).give(1, propose).give(2, read),
    events: [secondRead, leaderTick, crash, { ...unreachable(3n), on: [1] }],
    duplicates: true,
    depths: [7, 9],
  },
  "a second read after a change of leader": {
    prepare: (cluster) => {
      cluster.elect(1).give(1, read).settle([1, 2, 3], "heartbeatResponse");
      cluster.give(3, leaseEnd).give(2, timeout).settle([2, 3]);
    },
    events: [secondRead, leaderTick, crash],
    duplicates: true,
    groups: true,
    depths: [5, 7],
  },

  "a follower that falls behind a compaction": {
    prepare: (cluster) => cluster.elect(1).give(1, propose).settle([1, 2]).loseMessages().give(1, secondProposal),
    events: [{ ...compact, on: [1] }, { ...snapshotDelivered, on: [1] }, { ...crash, on: [1, 3] }, leaderTick],
    depths: [10, 15],
  },
  "a snapshot in flight, and an entry after it": {
    prepare: (cluster) => {
      cluster.elect(1).give(1, propose).settle([1, 2]).loseMessages().give(1, compact);
      cluster.give(1, secondProposal).settle([1, 3], "snapshot").settle([1, 2]);
    },
    events: [snapshotDelivered, snapshotFailed, crash, leaderTick, { ...timeout, on: [3] }],
    duplicates: true,
    groups: true,
    depths: [7, 10],
  },
  "a snapshot with a new configuration, for a deposed leader with writes in flight": {
    config: { learners: [4n] },
    prepare: (cluster) => {
      cluster.elect(1).give(1, propose).loseMessages().give(3, leaseEnd).give(2, timeout).settle([2, 3]);
      cluster.give(2, unreachable(1n)).give(2, promote(4)).settle([2, 3]).loseMessages().give(2, compact);
      cluster.give(2, leaderTick).deliver("heartbeat", 1).deliver("heartbeatResponse", 2).loseMessages([3, 4]);
    },
    events: [
      snapshotDelivered,
      { ...secondProposal, on: [2] },
      { ...crash, on: [1, 2] },
      { ...timeout, on: [1] },
      compact,
    ],
    duplicates: true,
    depths: [7, 11],
  },

  "the leader's replacement through a joint configuration": {
    config: { learners: [4n] },
    prepare: (cluster) => {
      cluster.elect(1).give(1, confChange({ promote: [4], remove: [1], autoLeave: true }));
      cluster.settle([1, 2, 3, 4], "apply");
    },
    events: [crash, timeout, read],
    depths: [7, 10],
  },
  "a joint configuration that the old voters have not entered": {
    config: { learners: [4n, 5n] },
    prepare: (cluster) => {
      cluster.elect(1).give(1, replaceTwo).settle([1, 2], "acknowledgment").deliver("acknowledgment", 1);
      cluster.settle([1, 4, 5]).loseMessages().give(5, leaseEnd);
      cluster.give(3, leaseEnd).give(2, timeout).settle([2, 3]).loseMessages();
    },
    events: [{ ...propose, on: [1] }, { ...read, on: [1, 4] }, { ...timeout, on: [4] }, crash],
    depths: [8, 10],
  },
  "a joint configuration that only the new voters have left": {
    config: { learners: [4n, 5n] },
    prepare: (cluster) => {
      cluster.elect(1).give(1, replaceTwo).settle();
      cluster.give(1, confChange("leave")).settle([1, 2], "acknowledgment").deliver("acknowledgment", 1);
      cluster.settle([1, 4, 5], "apply").loseMessages().give(4, apply).give(5, apply).give(3, leaseEnd);
      cluster.give(5, leaseEnd).give(4, timeout).settle([4, 5]).loseMessages();
    },
    events: [{ ...propose, on: [1] }, { ...read, on: [1, 2] }, { ...timeout, on: [2] }, crash],
    depths: [8, 10],
  },
} as const satisfies Record<string, StartState>;
