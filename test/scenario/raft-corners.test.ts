/**
 * Corner cases that Raft implementations often get wrong. Test titles cite the relevant section of the Raft paper or
 * thesis.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType } from "../../src/platform/base/index.js";
import { ConfChangeTransition, message, MessageType, ProgressState, Role } from "../../src/raft/index.js";
import { Cluster, proposal } from "./cluster.js";
import { encodeConfChangeV2, parseChanges } from "./conf-change-text.js";

const quiet = { preVote: false, checkQuorum: false };

function threeMembers(config = {}, learners: readonly bigint[] = []): Cluster {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], learners, config: { ...quiet, ...config } });
  cluster.elect(1n);
  assert.equal(cluster.leader?.id, 1n);
  return cluster;
}

function tick(cluster: Cluster, count: number): void {
  for (let i = 0; i < count; i++) {
    cluster.tickAll();
    cluster.settle();
  }
}

function proposeChange(cluster: Cluster, id: bigint, text: string, transition: ConfChangeTransition = 0): void {
  const data = encodeConfChangeV2({ transition, changes: parseChanges(text) });
  assert.equal(cluster.node(id).proposeConfChange(EntryType.ConfChangeV2, data), "ok");
}

test("a learner ignores MsgTimeoutNow (§3.10, §4.2.1)", () => {
  const cluster = threeMembers({}, [4n]);
  const { term } = cluster.node(4n);
  cluster.node(4n).step(message({ type: MessageType.TimeoutNow, to: 4n, from: 1n, term }));
  assert.deepEqual([cluster.node(4n).role, cluster.node(4n).term], [Role.Follower, term]);
});

test("a new leader rejects config changes until its log is applied, since the log may contain one (§4.1)", () => {
  const cluster = threeMembers();
  // Leader 1 leaves behind a config change that only member 2 has received.
  cluster.shouldDrop = (m) => m.to === 3n || m.type === MessageType.AppResp;
  proposeChange(cluster, 1n, "v4");
  cluster.settle();
  cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n || m.type === MessageType.AppResp;
  cluster.elect(2n);
  assert.equal(cluster.node(2n).role, Role.Leader);
  const last = cluster.node(2n).lastIndex;
  proposeChange(cluster, 2n, "v5");
  cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n;
  tick(cluster, 3);
  assert.deepEqual(cluster.node(2n).confState.voters, [1n, 2n, 3n, 4n], "adding 5 was rejected");
  assert.equal(cluster.node(2n).lastIndex, last + 1, "an empty entry replaces the rejected change");
  proposeChange(cluster, 2n, "v5");
  cluster.settle();
  tick(cluster, 1);
  assert.deepEqual(cluster.node(2n).lastIndex, last + 2);
});

test("a new leader exits a joint configuration entered by the previous leader (§4.3)", () => {
  const cluster = threeMembers();
  proposeChange(cluster, 1n, "r3", ConfChangeTransition.JointImplicit);
  for (let i = 0; cluster.node(2n).confState.votersOutgoing.length === 0; i++) {
    assert.ok(i < 100);
    const before = cluster.network.length;
    for (let n = 0; n < before; n++) cluster.deliver(0);
    for (const member of cluster.members) {
      if (member.node.hasReady()) cluster.processReady(member);
      while (member.appends.length > 0) cluster.processAppend(member);
      // Leader 1 never applies the change, so it does not propose leaving the joint configuration.
      if (member.id !== 1n) while (member.applies.length > 0) cluster.processApply(member);
    }
    if (before === 0) cluster.tickAll();
  }
  assert.equal(cluster.node(1n).confState.votersOutgoing.length, 0, "the leader has not applied the change");
  cluster.member(1n).crash(cluster.prng);
  cluster.member(1n).restart();
  cluster.shouldDrop = (m) => m.from === 3n || m.to === 3n;
  cluster.elect(2n);
  tick(cluster, 3);
  assert.equal(cluster.leader?.id, 2n);
  const { voters, votersOutgoing } = cluster.node(2n).confState;
  assert.deepEqual([voters, votersOutgoing], [[1n, 2n], []]);
});

test("leaving a joint configuration is proposed only once, however many entries are applied first (§4.3)", () => {
  // The limit applies one entry at a time, so each entry is an opportunity to propose leaving again.
  const cluster = threeMembers({ maxApplyingSize: 1 });
  const first = cluster.node(1n).lastIndex + 1;
  proposeChange(cluster, 1n, "r3", ConfChangeTransition.JointImplicit);
  const values = ["a", "b", "c", "d", "e"];
  for (const value of values) assert.equal(cluster.propose(1n, value), "ok");
  cluster.settle();
  tick(cluster, 1);
  const { confState, lastIndex, appliedIndex } = cluster.node(1n);
  assert.deepEqual([confState.voters, confState.votersOutgoing], [[1n, 2n], []]);
  assert.equal(lastIndex, first + values.length + 1, "the change, the proposals after it, and one leave-joint entry");
  assert.equal(appliedIndex, lastIndex);
});

test("a pre-vote rejected with a higher term adopts that term, with no leader (§9.6)", () => {
  const cluster = threeMembers({ preVote: true });
  const { node } = cluster.member(3n);
  node.campaign();
  assert.equal(node.role, Role.PreCandidate);
  node.step(message({ type: MessageType.PreVoteResp, to: 3n, from: 2n, term: node.term + 3, reject: true }));
  assert.deepEqual([node.role, node.lead, node.term], [Role.Follower, 0n, 4]);
});

test("a stale rejection does not change a follower's progress in the replicate or probe state (§5.3)", () => {
  const cluster = threeMembers();
  for (const value of ["a", "b", "c"]) cluster.propose(1n, value);
  cluster.settle();
  const { node } = cluster.member(1n);
  const progress = node.status().progress.find(({ id }) => id === 2n)!;
  const { match, next } = progress;
  const rejectStale = (index: number): void => {
    const fields = { to: 1n, from: 2n, term: node.term, index, reject: true, rejectHint: 0 };
    assert.equal(node.step(message({ type: MessageType.AppResp, ...fields })), "ok");
  };
  rejectStale(match);
  assert.deepEqual([progress.state, progress.match, progress.next], [ProgressState.Replicate, match, next]);
  node.reportUnreachable(2n);
  assert.equal(progress.state, ProgressState.Probe);
  rejectStale(match - 1);
  assert.deepEqual([progress.match, progress.next], [match, match + 1]);
});

test("a leader drops forwarded proposals during a leadership transfer instead of queuing them (§3.10)", () => {
  const cluster = threeMembers();
  cluster.shouldDrop = (m) => m.type === MessageType.TimeoutNow;
  cluster.node(1n).transferLeader(3n);
  cluster.settle();
  const last = cluster.node(1n).lastIndex;
  assert.equal(cluster.propose(2n, "passed on"), "ok");
  cluster.settle();
  assert.equal(cluster.propose(1n, "own"), "leaderTransfer");
  assert.equal(cluster.node(1n).lastIndex, last);
});

test("aborts a leadership transfer when the transferee is removed (§3.10)", () => {
  const cluster = threeMembers();
  cluster.shouldDrop = (m) => m.to === 3n || m.from === 3n;
  proposeChange(cluster, 1n, "r3");
  cluster.node(1n).transferLeader(3n);
  cluster.settle();
  assert.deepEqual(cluster.node(1n).confState.voters, [1n, 2n]);
  assert.equal(cluster.node(1n).status().leadTransferee, 0n);
  assert.equal(cluster.node(1n).propose(proposal(["goes on"])), "ok");
});

test("rejects an acknowledgment of an index beyond the leader's log (§5.3)", () => {
  const cluster = threeMembers();
  const { node } = cluster.member(1n);
  const fields = { to: 1n, from: 2n, term: node.term, index: node.lastIndex + 1 };
  assert.equal(node.step(message({ type: MessageType.AppResp, ...fields })), "invalidMessage");
});

test("does not campaign while a snapshot is waiting to be installed (§7)", () => {
  const cluster = threeMembers();
  const { node } = cluster.member(2n);
  const snapshot = { index: 50, term: 1, confState: node.confState, data: new Uint8Array(0) };
  assert.equal(node.step(message({ type: MessageType.Snap, to: 2n, from: 1n, term: node.term, snapshot })), "ok");
  node.campaign();
  assert.equal(node.role, Role.Follower);
  cluster.processReady(cluster.member(2n));
  node.campaign();
  assert.equal(node.role, Role.Follower, "the snapshot is still being written");
});

test("sends a snapshot only to a recently active follower, and retries only after a heartbeat response (§7)", () => {
  const cluster = threeMembers({ checkQuorum: true });
  const leader = cluster.member(1n);
  const sent: MessageType[] = [];
  cluster.shouldDrop = (m) => {
    if (m.to === 3n) sent.push(m.type);
    return m.to === 3n || m.from === 3n;
  };
  tick(cluster, 20);
  for (const value of ["a", "b", "c"]) cluster.propose(1n, value);
  cluster.settle();
  leader.history = [leader.state];
  leader.compact();
  leader.node.reportUnreachable(3n);
  cluster.propose(1n, "d");
  cluster.settle();
  assert.ok(!sent.includes(MessageType.Snap), "the follower is inactive");

  const response = message({ type: MessageType.HeartbeatResp, to: 1n, from: 3n, term: leader.node.term });
  const snapshots = (): number => sent.filter((type) => type === MessageType.Snap).length;
  leader.node.step(response);
  // The snapshot is lost in transit, and the failure is reported to the leader immediately.
  cluster.settle();
  assert.equal(snapshots(), 1);
  cluster.propose(1n, "e");
  cluster.settle();
  assert.equal(snapshots(), 1, "a proposal does not trigger another snapshot");
  leader.node.step(response);
  cluster.settle();
  assert.equal(snapshots(), 2);
});

test("followers that learn of the leader's exit elect a new one without waiting for the election timeout", () => {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config: { preVote: true, checkQuorum: true } });
  cluster.elect(1n);
  cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n;
  cluster.node(3n).leaderExited();
  cluster.settle();
  assert.equal(cluster.node(3n).role, Role.Follower, "member 3 campaigns only after member 2");
  cluster.node(2n).leaderExited();
  cluster.settle();
  assert.equal(cluster.node(2n).role, Role.Leader);
});

test("responds to an early pre-vote request as soon as the voter also learns of the leader's exit", () => {
  for (const [first, second] of [
    [2n, 3n],
    [3n, 2n],
  ] as const) {
    const cluster = new Cluster({ voters: [1n, 2n, 3n], config: { preVote: true, checkQuorum: true } });
    cluster.elect(1n);
    cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n;
    cluster.node(first).leaderExited();
    tick(cluster, 2);
    assert.equal(cluster.node(first).role, Role.PreCandidate, "the voter heard from the leader too recently");
    cluster.node(second).leaderExited();
    cluster.settle();
    assert.equal(cluster.node(first).role, Role.Leader);
  }
});

test("does not respond to a deferred pre-vote request that is older than an election timeout", () => {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config: { preVote: true, checkQuorum: true } });
  cluster.elect(1n);
  cluster.elect(3n);
  tick(cluster, 10);
  assert.deepEqual(
    [cluster.leader?.id, cluster.node(3n).lead],
    [1n, 1n],
    "the campaign failed and the leader is unchanged",
  );
  cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n;
  cluster.node(2n).leaderExited();
  assert.equal(cluster.node(2n).role, Role.PreCandidate, "member 2 campaigns immediately");
});

test("when two followers campaign at the same time, only one continues, so the vote is not split", () => {
  const config = { preVote: true, checkQuorum: true, staggerElections: true };
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config });
  cluster.elect(1n);
  const { term } = cluster.node(1n);
  cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n;
  for (const id of [2n, 3n]) cluster.node(id).campaign();
  cluster.settle();
  assert.deepEqual([cluster.node(2n).role, cluster.node(2n).term], [Role.Leader, term + 1]);
});

test("followers of an unresponsive leader campaign in turn, so the vote is not split for any seed (§5.2)", () => {
  const config = { preVote: true, checkQuorum: true, staggerElections: true };
  for (let seed = 1; seed <= 50; seed++) {
    const cluster = new Cluster({ voters: [1n, 2n, 3n], config, seed });
    cluster.elect(1n);
    cluster.settle();
    const { term } = cluster.node(1n);
    cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n;
    const others = [cluster.node(2n), cluster.node(3n)];
    // Tick every follower before delivering messages, so that followers that campaign on the same tick compete.
    for (let ticks = 0; ticks < 50 && others.every(({ role }) => role !== Role.Leader); ticks++) {
      for (const node of others) node.tick();
      cluster.settle();
    }
    assert.deepEqual([cluster.node(2n).role, cluster.node(2n).term], [Role.Leader, term + 1], `seed ${seed}`);
  }
});

test("a false report of the leader's exit does not disrupt the cluster", () => {
  for (const preVote of [true, false]) {
    const cluster = new Cluster({ voters: [1n, 2n, 3n], config: { preVote, checkQuorum: true } });
    cluster.elect(1n);
    const { term } = cluster.node(1n);
    cluster.node(2n).leaderExited();
    tick(cluster, 30);
    assert.deepEqual([cluster.leader?.id, cluster.node(1n).term, cluster.node(2n).lead], [1n, term, 1n]);
  }
});

test("a tick right after the leader's exit does not make both followers campaign and split the vote", () => {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config: { preVote: true, checkQuorum: true } });
  cluster.elect(1n);
  cluster.shouldDrop = (m) => m.from === 1n || m.to === 1n;
  for (const id of [2n, 3n]) cluster.node(id).leaderExited();
  // Tick before any message is delivered.
  cluster.tickAll();
  assert.deepEqual([cluster.node(2n).role, cluster.node(3n).role], [Role.PreCandidate, Role.Follower]);
  cluster.settle();
  assert.equal(cluster.node(2n).role, Role.Leader);
});
