/** The states from which the search starts. Each is close to a situation that would take too many steps to find. */
import { ConfChangeType } from "../../src/proto/index.js";
import { MessageType } from "../../src/raft/index.js";
import type { ClusterConfig, Input } from "./host.js";
import type { Preparation } from "./preparation.js";

export interface StartState {
  /** Default: three voters, with pre-vote. */
  readonly config?: Partial<Pick<ClusterConfig, "voters" | "learners" | "preVote">>;
  readonly prepare: (cluster: Preparation) => void;
  /** Each event may occur once, at any step, on any of the members `on`. The default is all members. */
  readonly events: readonly (Input & { readonly on?: readonly number[] })[];
  /** Number of steps to explore, by default and with LONG=1. */
  readonly depths: readonly [number, number];
}

const crash = { kind: "crash" } as const;
const timeout = { kind: "timeout" } as const;
const leaseEnd = { kind: "leaseEnd" } as const;
const leaderTick = { kind: "leaderTick" } as const;
const leaderExited = { kind: "leaderExited" } as const;
const propose = { kind: "propose", label: 1 } as const;
const read = { kind: "read", label: 1 } as const;
const promote = (nodeId: bigint) => ({ kind: "confChange", type: ConfChangeType.AddNode, nodeId }) as const;
const remove = (nodeId: bigint) => ({ kind: "confChange", type: ConfChangeType.RemoveNode, nodeId }) as const;

export const startStates = {
  "a candidate whose term is not durable": {
    prepare: (cluster) => cluster.give(1, timeout).deliver(MessageType.PreVote, 2).deliver(MessageType.PreVoteResp, 1),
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
      cluster.give(1, timeout).settle([1, 2]).loseMessages().give(1, timeout).settle([1, 2, 3], MessageType.App);
      cluster.deliver(MessageType.App, 2).deliver(MessageType.AppResp, 1);
    },
    events: [crash, timeout],
    depths: [15, 22],
  },
  "reads while a deposed leader is running": {
    prepare: (cluster) => {
      cluster.elect(1).give(1, propose).settle([1, 2], MessageType.AppResp);
      cluster.deliver(MessageType.AppResp, 1).loseMessages();
      cluster.give(3, leaderExited).give(2, leaderExited).settle([2, 3], MessageType.App);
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
      cluster.elect(1).give(1, promote(4n)).settle([1, 2], MessageType.AppResp).deliver(MessageType.AppResp, 1),
    events: [{ ...remove(3n), on: [1] }, crash, timeout],
    depths: [7, 9],
  },
  "the leader's own removal": {
    prepare: (cluster) => cluster.elect(1).give(1, remove(1n)).settle([1, 2], MessageType.AppResp),
    events: [crash, timeout, leaseEnd, read],
    depths: [8, 10],
  },
  "a sole voter that promotes a learner": {
    config: { voters: [1n], learners: [2n] },
    prepare: (cluster) => cluster.elect(1).give(1, promote(2n)),
    events: [crash, timeout, timeout, propose, read],
    depths: [9, 12],
  },
} as const satisfies Record<string, StartState>;
