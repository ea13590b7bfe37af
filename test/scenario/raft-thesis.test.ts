/**
 * Tests what Ongaro's thesis adds to the Raft paper: leadership transfer (§3.10), membership changes (§4), reads
 * (§6.4), check-quorum (§6.2), pre-vote (§9.6) and parallel writes (§10.2.1). Also tests etcd's flow control.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType } from "../../src/platform/base/index.js";
import {
  ConfChangeTransition,
  message,
  MessageType,
  ProgressState,
  Role,
  type ConfChangeSingle,
} from "../../src/raft/index.js";
import { Cluster, proposal } from "./cluster.js";
import { encodeConfChangeV1, encodeConfChangeV2, parseChanges } from "./conf-change-text.js";
import { ConfChangeType } from "../../src/proto/index.js";

function threeMembers(config = {}): Cluster {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config });
  cluster.elect(1n);
  assert.equal(cluster.leader?.id, 1n);
  return cluster;
}

/** Isolates each of `ids` from all other members. */
function isolate(cluster: Cluster, ...ids: bigint[]): void {
  cluster.shouldDrop = (m) => ids.includes(m.to) !== ids.includes(m.from) || (ids.includes(m.to) && m.to !== m.from);
}

function tick(cluster: Cluster, count: number): void {
  for (let i = 0; i < count; i++) {
    cluster.tickAll();
    cluster.settle();
  }
}

function proposeChange(cluster: Cluster, id: bigint, text: string, transition: ConfChangeTransition = 0): void {
  const changes: ConfChangeSingle[] = parseChanges(text);
  const data = encodeConfChangeV2({ transition, changes });
  assert.equal(cluster.node(id).proposeConfChange(EntryType.ConfChangeV2, data), "ok");
}

test("transfers leadership as soon as the transferee's log has caught up (§3.10)", () => {
  const cluster = threeMembers();
  isolate(cluster, 2n);
  cluster.propose(1n, "a");
  cluster.settle();
  cluster.shouldDrop = () => false;
  cluster.node(3n).transferLeader(2n);
  cluster.processReady(cluster.member(3n));
  cluster.deliver(0);
  assert.equal(cluster.propose(1n, "b"), "leaderTransfer");
  // The leader first sends the entries that the transferee missed.
  tick(cluster, 1);
  assert.deepEqual([cluster.leader?.id, cluster.node(2n).term, cluster.node(2n).lastIndex], [2n, 2, 3]);
  assert.equal(cluster.propose(1n, "c"), "ok");
  cluster.settle();
  assert.equal(cluster.node(1n).commitIndex, 4);
});

test("aborts an incomplete leadership transfer after an election timeout (§3.10)", () => {
  const cluster = threeMembers({ checkQuorum: false });
  isolate(cluster, 2n);
  cluster.node(1n).transferLeader(2n);
  assert.equal(cluster.propose(1n, "a"), "leaderTransfer");
  for (let i = 0; i < 10; i++) cluster.node(1n).tick();
  assert.equal(cluster.propose(1n, "a"), "ok");
});

test("a learner receives the log but does not count toward the quorum or become leader (§4.2.1)", () => {
  const cluster = new Cluster({ voters: [1n, 2n], learners: [3n] });
  cluster.elect(1n);
  isolate(cluster, 2n);
  cluster.propose(1n, "a");
  cluster.settle();
  assert.equal(cluster.node(3n).lastIndex, 2);
  assert.equal(cluster.node(1n).commitIndex, 1);
  cluster.node(1n).transferLeader(3n);
  cluster.node(3n).campaign();
  cluster.settle();
  assert.equal(cluster.node(3n).role, Role.Follower);
  assert.equal(cluster.node(1n).status().leadTransferee, 0n);
});

test("a learner grants votes, since the candidate may know that it was promoted (§4.2.1)", () => {
  const cluster = new Cluster({ voters: [1n, 2n], learners: [3n] });
  cluster.node(3n).step(message({ type: MessageType.Vote, to: 3n, from: 1n, term: 1 }));
  cluster.processReady(cluster.member(3n));
  cluster.processAppend(cluster.member(3n));
  assert.deepEqual(
    cluster.network.map((m) => [m.type, m.reject]),
    [[MessageType.VoteResp, false]],
  );
});

test("rejects a config change until the previous one is applied (§4.1)", () => {
  const cluster = threeMembers();
  cluster.add(4n);
  cluster.add(5n);
  proposeChange(cluster, 1n, "v4");
  proposeChange(cluster, 1n, "v5");
  cluster.settle();
  assert.deepEqual(cluster.node(1n).confState.voters, [1n, 2n, 3n, 4n]);
  proposeChange(cluster, 1n, "v5");
  cluster.settle();
  assert.deepEqual(cluster.node(4n).confState.voters, [1n, 2n, 3n, 4n, 5n]);
});

test("does not campaign while committed config changes are unapplied (§4.1)", () => {
  const cluster = threeMembers();
  proposeChange(cluster, 1n, "v4");
  for (let i = 0; i < 3; i++) cluster.processReady(cluster.member(1n));
  for (let busy = true; busy;) {
    busy = false;
    for (const member of cluster.members) {
      if (member.node.hasReady()) cluster.processReady(member);
      while (member.appends.length > 0) cluster.processAppend(member);
      if (cluster.network.length > 0) cluster.deliver(0);
      busy ||= member.node.hasReady() || cluster.network.length > 0;
    }
  }
  assert.equal(cluster.node(2n).commitIndex, 2);
  assert.equal(cluster.node(2n).appliedIndex, 1);
  cluster.node(2n).campaign();
  assert.equal(cluster.node(2n).role, Role.Follower);
  cluster.settle();
  cluster.node(2n).campaign();
  assert.equal(cluster.node(2n).role, Role.PreCandidate);
});

/** Returns a cluster in which every member has applied the joint configuration from (1, 2, 3) to (3, 4, 5). */
function jointCluster(): Cluster {
  const cluster = threeMembers(noPreVote);
  cluster.add(4n);
  cluster.add(5n);
  proposeChange(cluster, 1n, "r1 r2 v4 v5", ConfChangeTransition.JointExplicit);
  cluster.settle();
  const { voters, votersOutgoing } = cluster.node(5n).confState;
  assert.deepEqual(
    [voters, votersOutgoing],
    [
      [3n, 4n, 5n],
      [1n, 2n, 3n],
    ],
  );
  return cluster;
}

const noPreVote = { preVote: false, checkQuorum: false };

test("committing in a joint configuration requires both majorities (§4.3)", () => {
  for (const cut of [
    [2n, 3n],
    [4n, 5n],
  ]) {
    const cluster = jointCluster();
    isolate(cluster, ...cut);
    const before = cluster.node(1n).commitIndex;
    cluster.propose(1n, "a");
    cluster.settle();
    assert.equal(cluster.node(1n).commitIndex, before, `without ${String(cut)}`);
    cluster.shouldDrop = () => false;
    tick(cluster, 2);
    assert.equal(cluster.node(1n).commitIndex, before + 1);
  }
});

test("an election in a joint configuration requires both majorities (§4.3)", () => {
  for (const cut of [
    [1n, 2n],
    [4n, 5n],
  ]) {
    const cluster = jointCluster();
    isolate(cluster, ...cut);
    cluster.elect(3n);
    assert.equal(cluster.node(3n).role, Role.Candidate, `without ${String(cut)}`);
    cluster.shouldDrop = () => false;
    cluster.elect(3n);
    assert.equal(cluster.node(3n).role, Role.Leader);
  }
});

test("an implicit joint configuration is left automatically, an explicit one by an empty change (§4.3)", () => {
  const explicit = jointCluster();
  explicit.elect(4n);
  proposeChange(explicit, 4n, "");
  explicit.settle();
  assert.deepEqual(explicit.node(3n).confState.votersOutgoing, []);
  assert.deepEqual(explicit.node(3n).confState.voters, [3n, 4n, 5n]);
  const implicit = threeMembers();
  implicit.add(4n);
  proposeChange(implicit, 1n, "r2 v4");
  implicit.settle();
  assert.deepEqual(implicit.node(3n).confState.voters, [1n, 3n, 4n]);
  assert.deepEqual(implicit.node(3n).confState.votersOutgoing, []);
});

test("a removed leader leads until its removal is committed, then steps down if stepDownOnRemoval is set (§4.2.2)", () => {
  for (const stepDownOnRemoval of [true, false]) {
    const cluster = threeMembers({ stepDownOnRemoval });
    const [single] = parseChanges("r1");
    cluster.node(1n).proposeConfChange(EntryType.ConfChange, encodeConfChangeV1(single!));
    assert.equal(cluster.node(1n).role, Role.Leader);
    cluster.settle();
    assert.equal(cluster.node(1n).role, stepDownOnRemoval ? Role.Follower : Role.Leader);
    if (!stepDownOnRemoval) assert.equal(cluster.propose(1n, "a"), "notMember");
  }
});

test("older config changes that are still being applied do not undo a snapshot's configuration", () => {
  const cluster = threeMembers();
  const member = cluster.member(3n);
  proposeChange(cluster, 1n, "l9");
  cluster.settle();
  const { node } = member;
  const confState = { ...node.confState, learners: [] };
  const snapshot = { index: 20, term: 1, confState, data: new Uint8Array(0) };
  assert.equal(node.step(message({ type: MessageType.Snap, to: 3n, from: 1n, term: 1, snapshot })), "ok");
  const changes = [{ type: ConfChangeType.AddLearnerNode, nodeId: 9n }];
  node.applyConfChange({ transition: ConfChangeTransition.Auto, changes }, 2);
  assert.deepEqual(node.confState.learners, []);
  node.applyConfChange({ transition: ConfChangeTransition.Auto, changes }, 20);
  assert.deepEqual(node.confState.learners, []);
});

test("a leader without a quorum steps down within two election timeouts (§6.2)", () => {
  const cluster = threeMembers();
  isolate(cluster, 1n);
  for (let i = 0; i < 20; i++) cluster.node(1n).tick();
  assert.equal(cluster.node(1n).role, Role.Follower);
  const without = threeMembers({ checkQuorum: false });
  isolate(without, 1n);
  for (let i = 0; i < 50; i++) without.node(1n).tick();
  assert.equal(without.node(1n).role, Role.Leader);
});

test("members with an active leader ignore vote requests, except during a leadership transfer (§4.2.3)", () => {
  const cluster = threeMembers({ preVote: false });
  cluster.elect(3n);
  assert.deepEqual([cluster.node(3n).role, cluster.node(1n).role], [Role.Candidate, Role.Leader]);
  assert.equal(cluster.node(1n).term, 1);
  const willing = threeMembers({ preVote: false });
  willing.node(1n).transferLeader(3n);
  willing.settle();
  assert.equal(willing.leader?.id, 3n);
});

test("a member that returns with a higher term makes the leader step down and then rejoins (§4.2.3)", () => {
  const cluster = threeMembers({ preVote: false });
  isolate(cluster, 3n);
  for (let i = 0; i < 60; i++) cluster.node(3n).tick();
  assert.ok(cluster.node(3n).term > 1);
  cluster.shouldDrop = () => false;
  tick(cluster, 60);
  const { leader } = cluster;
  assert.ok(leader !== undefined && leader.node.term > 1);
  assert.deepEqual(
    cluster.members.map((m) => m.node.lead),
    [leader.id, leader.id, leader.id],
  );
});

test("with pre-vote, a member that was partitioned does not disrupt the cluster (§9.6)", () => {
  const cluster = threeMembers();
  isolate(cluster, 3n);
  for (let i = 0; i < 100; i++) {
    cluster.node(3n).tick();
    cluster.settle();
  }
  assert.equal(cluster.node(3n).term, 1);
  cluster.shouldDrop = () => false;
  tick(cluster, 25);
  assert.deepEqual(
    cluster.members.map((m) => [m.node.lead, m.node.term]),
    [
      [1n, 1],
      [1n, 1],
      [1n, 1],
    ],
  );
});

test("a read completes once a quorum confirms the leader (§6.4)", () => {
  const cluster = threeMembers();
  cluster.propose(1n, "a");
  cluster.settle();
  isolate(cluster, 1n);
  cluster.read(cluster.member(1n), "cut off");
  cluster.settle();
  assert.equal(cluster.readsCompleted, 0);
  cluster.shouldDrop = (m) => m.to === 3n;
  tick(cluster, 1);
  assert.equal(cluster.readsCompleted, 1, "the next heartbeat carries the read request");
});

test("a follower's read goes through the leader (§6.4)", () => {
  const cluster = threeMembers();
  cluster.propose(1n, "a");
  cluster.settle();
  cluster.read(cluster.member(2n), "from 2");
  cluster.read(cluster.member(3n), "from 3");
  cluster.settle();
  assert.deepEqual([...cluster.member(2n).completedReads, ...cluster.member(3n).completedReads], ["from 2", "from 3"]);
});

/** Returns whether a read at member 2 completes while member 1 leads and no heartbeat is delivered. */
function completesWithoutHeartbeats(members: { voters: bigint[]; learners?: bigint[] }): boolean {
  const cluster = new Cluster({ ...members, config: { countReadRequester: true } });
  cluster.elect(1n);
  cluster.settle();
  cluster.shouldDrop = (m) => m.type === MessageType.Heartbeat;
  cluster.read(cluster.member(2n), "from 2");
  cluster.settle();
  const isCompleted = cluster.readsCompleted === 1;
  cluster.shouldDrop = () => false;
  tick(cluster, 1);
  assert.equal(cluster.readsCompleted, 1);
  return isCompleted;
}

test("a follower's request replaces the heartbeats only if that follower and the leader are a quorum (§6.4)", () => {
  assert.equal(completesWithoutHeartbeats({ voters: [1n, 2n, 3n] }), true);
  assert.equal(completesWithoutHeartbeats({ voters: [1n, 2n, 3n, 4n] }), false);
  assert.equal(completesWithoutHeartbeats({ voters: [1n, 3n, 4n], learners: [2n] }), false);
});

test("a request from another term does not count as its sender's acknowledgment (§6.4)", () => {
  const cluster = threeMembers({ countReadRequester: true });
  cluster.settle();
  const leader = cluster.member(1n);
  for (const logTerm of [0, leader.node.term + 1]) {
    leader.node.step(message({ type: MessageType.ReadIndex, from: 2n, to: 1n, logTerm, entries: [proposal(["r"])] }));
    cluster.processReady(leader);
  }
  assert.deepEqual(new Set(cluster.network.map((m) => m.type)), new Set([MessageType.Heartbeat]));
});

test("reads wait for a new leader's first commit (§6.4)", () => {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config: noPreVote });
  cluster.shouldDrop = (m) => m.type === MessageType.AppResp;
  cluster.elect(1n);
  cluster.read(cluster.member(1n), "early");
  cluster.read(cluster.member(2n), "early from 2");
  cluster.settle();
  assert.equal(cluster.readsCompleted, 0);
  cluster.shouldDrop = () => false;
  tick(cluster, 3);
  assert.equal(cluster.readsCompleted, 2);
});

test("one heartbeat confirms several reads, which complete in order (§6.4)", () => {
  const cluster = threeMembers();
  isolate(cluster, 1n);
  for (const name of ["a", "b", "c"]) cluster.read(cluster.member(1n), name);
  cluster.settle();
  cluster.shouldDrop = (m) => m.to === 3n || m.from === 3n;
  tick(cluster, 1);
  assert.deepEqual([...cluster.member(1n).completedReads], ["a", "b", "c"]);
});

test("lease-based reads need a commit in the term but no quorum round, and forgetLeader is ignored (§6.4.1)", () => {
  const config = { preVote: false, readOnlyOption: "leaseBased" } as const;
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config });
  cluster.shouldDrop = (m) => m.type === MessageType.AppResp;
  cluster.elect(1n);
  cluster.read(cluster.member(1n), "before the term's first commit");
  cluster.settle();
  assert.equal(cluster.readsCompleted, 0);
  cluster.shouldDrop = () => false;
  tick(cluster, 1);
  assert.equal(cluster.readsCompleted, 1);
  isolate(cluster, 1n);
  cluster.read(cluster.member(1n), "within the lease");
  cluster.settle();
  assert.equal(cluster.readsCompleted, 2);
  cluster.node(2n).forgetLeader();
  assert.equal(cluster.node(2n).lead, 1n);
  tick(cluster, 20);
  assert.notEqual(cluster.node(1n).role, Role.Leader, "the lease has expired");
});

test("a re-elected leader resets follower progress and pending reads (figure 2, §6.4)", () => {
  const cluster = threeMembers(noPreVote);
  cluster.propose(1n, "a");
  cluster.settle();
  const { node } = cluster.member(1n);
  const matches = (): number[] => node.status().progress.map((p) => p.match);
  assert.deepEqual(matches(), [2, 2, 2]);
  isolate(cluster, 1n);
  cluster.read(cluster.member(1n), "of term 1");
  cluster.settle();
  cluster.shouldDrop = () => false;
  cluster.elect(2n);
  assert.equal(cluster.leader?.id, 2n);
  cluster.shouldDrop = (m) => m.type === MessageType.AppResp;
  cluster.elect(1n);
  assert.deepEqual([node.role, node.term], [Role.Leader, 3]);
  assert.deepEqual(matches(), [4, 0, 0]);
  node.tick();
  cluster.processReady(cluster.member(1n));
  const heartbeats = cluster.network.filter((m) => m.type === MessageType.Heartbeat);
  assert.deepEqual(
    heartbeats.map((m) => m.context),
    [null, null],
  );
});

test("a leader can commit an entry before its own write is durable (§10.2.1)", () => {
  const cluster = threeMembers();
  const leader = cluster.member(1n);
  cluster.propose(1n, "a");
  cluster.processReady(leader);
  for (let rounds = 0; rounds < 10; rounds++) {
    for (let count = cluster.network.length; count > 0; count--) cluster.deliver(0);
    for (const member of [cluster.member(2n), cluster.member(3n)]) {
      if (member.node.hasReady()) cluster.processReady(member);
      while (member.appends.length > 0) cluster.processAppend(member);
    }
  }
  assert.equal(leader.node.commitIndex, 2);
  cluster.processReady(leader);
  assert.equal(leader.applies.length, 0, "the leader applies only entries that are durable locally");
  while (leader.appends.length > 0) cluster.processAppend(leader);
  cluster.processReady(leader);
  assert.equal(leader.applies.length, 1);
});

test("a storage response from an older term does not mark entries as durable (§10.2.1)", () => {
  // A short version of etcd raft's ABA transcript: entry 1 from term 1 is replaced in term 2 and restored in term 3.
  const cluster = new Cluster({ voters: [1n, 2n, 3n], config: noPreVote });
  const member = cluster.member(1n);
  const append = (term: number, entryTerm: number): void => {
    const entries = [proposal(["x"]).at(entryTerm, 1)];
    const m = message({ type: MessageType.App, to: 1n, from: 2n, term, entries, commit: term === 3 ? 1 : 0 });
    assert.equal(member.node.step(m), "ok");
    cluster.processReady(member);
  };
  append(1, 1);
  append(2, 2);
  append(3, 1);
  cluster.processAppend(member);
  if (member.node.hasReady()) cluster.processReady(member);
  assert.equal(member.applies.length, 0, "the pending write from term 2 will still overwrite the entry");
  while (member.appends.length > 0) cluster.processAppend(member);
  cluster.processReady(member);
  assert.equal(member.applies.length, 1);
});

test("appends respect the size and in-flight limits, and probes are sent one at a time", () => {
  const cluster = threeMembers({ maxSizePerMessage: 30, maxInflightMessages: 3 });
  const { node } = cluster.member(1n);
  cluster.shouldDrop = (m) => m.to !== 1n;
  for (let i = 0; i < 8; i++) cluster.propose(1n, "0123456789".repeat(2));
  assert.deepEqual(
    node.status().progress.map((p) => [p.id, p.inflights.count]),
    [
      [1n, 0],
      [2n, 3],
      [3n, 3],
    ],
  );
  node.reportUnreachable(2n);
  cluster.settle();
  assert.equal(node.status().progress[1]!.state, ProgressState.Probe);
  cluster.shouldDrop = () => false;
  tick(cluster, 3);
  assert.deepEqual(
    [2n, 3n].map((id) => cluster.node(id).lastIndex),
    [9, 9],
  );
  assert.equal(node.status().progress[1]!.state, ProgressState.Replicate);
});

test("drops proposals over the uncommitted size limit, but always accepts the first", () => {
  const cluster = threeMembers({ maxUncommittedSize: 10 });
  isolate(cluster, 1n);
  assert.equal(cluster.propose(1n, "0123456789abcdef"), "ok");
  assert.equal(cluster.propose(1n, "x"), "uncommittedLimit");
  cluster.shouldDrop = () => false;
  tick(cluster, 2);
  assert.equal(cluster.propose(1n, "x"), "ok");
});

test("a follower forwards proposals unless forwarding is disabled", () => {
  const cluster = threeMembers();
  assert.equal(cluster.propose(2n, "a", "b"), "ok");
  cluster.settle();
  assert.equal(cluster.node(3n).commitIndex, 3);
  const strict = threeMembers({ disableProposalForwarding: true });
  assert.equal(strict.propose(2n, "a"), "forwardingDisabled");
  const leaderless = new Cluster({ voters: [1n, 2n, 3n] });
  assert.equal(leaderless.propose(1n, "a"), "noLeader");
});

test("heartbeats announce the entries that all members have, which none will need again (§5)", () => {
  const cluster = new Cluster({ voters: [1n, 2n, 3n], learners: [4n], config: { announceReplicatedIndex: true } });
  const announced = (): number[] => [1n, 2n, 3n].map((id) => cluster.node(id).replicatedIndex);
  cluster.elect(1n);
  tick(cluster, 2);
  const { lastIndex: shared } = cluster.node(4n);
  isolate(cluster, 4n);
  cluster.propose(1n, "a");
  tick(cluster, 2);
  assert.equal(cluster.node(1n).commitIndex, shared + 1);
  assert.deepEqual(announced(), [shared, shared, shared]);
  cluster.node(1n).transferLeader(2n);
  tick(cluster, 2);
  assert.deepEqual(announced(), [0, 0, 0], "the new leader has not heard from the learner");
  cluster.shouldDrop = () => false;
  tick(cluster, 2);
  assert.deepEqual(announced(), [shared + 2, shared + 2, shared + 2]);
});
