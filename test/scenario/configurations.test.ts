/** Tests the section "Configurations" of docs/internals/raft.md. § refers to Ongaro's thesis. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType, type EntryBatch } from "../../src/platform/base/index.js";
import { none } from "../../src/raft/index.js";
import { change } from "./changes.js";
import { joint, led, started, T, type Scene } from "./cluster.js";
import type { Member } from "./member.js";
import { appendsTo, only, pick, split } from "./messages.js";

const votersOf = ({ node }: Member): unknown => [node.confState.voters, node.confState.votersOutgoing];

/** Without one of these pairs, member 1 lacks a majority in one set of the change from 1, 2, 3 to 1, 3, 4, 5. */
const cuts = [
  [2n, 3n],
  [4n, 5n],
];
const incoming = [1n, 3n, 4n, 5n];

test("a learner receives the Raft log, but counts toward a commit only after its promotion (§4.2.1)", () => {
  const { cluster, one, three } = led({ voters: [1n, 2n], learners: [3n] });
  cluster.isolate(2n);
  cluster.replicate("a");
  assert.deepEqual([three.node.log.lastIndex, one.node.commitIndex], [2, 1]);
  cluster.heal();
  cluster.reconfigure("add", 3n);
  cluster.isolate(2n);
  cluster.replicate("b");
  assert.deepEqual([one.progressOf(3n).isLearner, three.values], [false, ["", "a", "b"]]);
});

test("a change takes effect when it is applied, not when it is appended or committed", () => {
  const { cluster, one } = led();
  one.isApplyStalled = true;
  cluster.reconfigure("add", 4n);
  assert.deepEqual([one.node.commitIndex, one.node.hasPendingConfChange, votersOf(one)], [2, true, [[1n, 2n, 3n], []]]);
  one.node.applied(2);
  assert.equal(one.node.appliedIndex, 1, "the outcome of the change is outstanding");
  assert.equal(one.node.propose(change("add", 5n)), "changePending");
  one.applyNext();
  assert.deepEqual([one.node.hasPendingConfChange, votersOf(one)], [false, [[1n, 2n, 3n, 4n], []]]);
  one.node.applied(1);
  assert.equal(one.node.appliedIndex, 2);
});

test("a leader refuses a change until the previous one is applied, even if later entries are not (§4.1)", () => {
  const { cluster, one } = led();
  for (const id of [4n, 5n]) cluster.start(id);
  one.isApplyStalled = true;
  assert.equal(one.node.propose(change("add", 4n)), "ok");
  assert.equal(one.node.propose(change("add", 5n)), "changePending");
  assert.equal(one.receive(2n, "proposal", { entries: [change("add", 5n)] }), "changePending");
  assert.equal(one.node.log.lastIndex, 2);
  cluster.replicate("a");
  one.applyNext();
  assert.equal(one.node.propose(change("add", 5n)), "ok");
  one.isApplyStalled = false;
  cluster.tick(2);
  for (const member of cluster.members) assert.deepEqual(votersOf(member), [[1n, 2n, 3n, 4n, 5n], []]);
});

test("a forwarded proposal with two changes does not append both (§4.1)", () => {
  const { one } = led();
  assert.equal(one.receive(2n, "proposal", { entries: [change("add", 4n), change("add", 5n)] }), "changePending");
  assert.equal(one.node.log.lastIndex, 1);
});

test("a change that the state machine rejects does not block the next one", () => {
  const { cluster, one } = led();
  cluster.reconfigure("learner", 2n);
  cluster.reconfigure("learner", 4n);
  assert.deepEqual([votersOf(one), one.node.confState.learners], [[[1n, 2n, 3n], []], [4n]]);
});

test("a new leader refuses a change while an inherited one is not applied, also after a restart (§4.1)", () => {
  for (const restarts of [false, true]) {
    const { cluster, one, two } = led();
    cluster.loses = (m) => m.to === 3n || m.kind === "acknowledgment";
    cluster.reconfigure("learner", 4n);
    one.crash();
    if (restarts) two.restart();
    cluster.loses = (m) => m.kind === "acknowledgment";
    cluster.reelect(2n);
    assert.equal(two.node.propose(change("learner", 5n)), "changePending");
    cluster.heal();
    cluster.tick(2);
    cluster.reconfigure("learner", 5n);
    assert.deepEqual(two.node.confState.learners, [4n, 5n]);
  }
});

test("a change that a later leader replaces is no longer pending", () => {
  const { cluster, one } = led();
  cluster.isolate(1n);
  cluster.reconfigure("learner", 4n);
  cluster.reelect(2n);
  assert.equal(one.node.hasPendingConfChange, true);
  cluster.heal();
  cluster.tick();
  assert.deepEqual([one.terms, one.node.hasPendingConfChange, one.node.confState.learners], [[1, 2], false, []]);
});

test("a member that holds a change knows after a restart that the previous one is committed", () => {
  const { cluster, two } = led();
  cluster.reconfigure("learner", 4n);
  cluster.loses = (m) => m.kind === "acknowledgment";
  cluster.reconfigure("learner", 5n);
  for (const member of cluster.members) {
    member.restart();
    assert.deepEqual([member.node.log.lastIndex, member.node.commitIndex], [3, 2]);
  }
  two.node.campaign();
  assert.equal(two.node.role, "follower", "the committed change is not applied again yet");
});

test("a member does not campaign while a committed change is not applied (§4.1)", () => {
  const { cluster, two } = led();
  two.isApplyStalled = true;
  cluster.reconfigure("learner", 4n);
  assert.deepEqual([two.node.commitIndex, two.node.appliedIndex], [2, 1]);
  two.node.campaign();
  two.tick(5 * T);
  two.respondTo(1n, "timeoutNow");
  assert.deepEqual(two.standing, ["follower", 1, 1n]);
  two.applyNext();
  two.node.campaign();
  assert.equal(two.node.role, "preCandidate");
});

test("a member outside its own configuration does not campaign", () => {
  const four = started().cluster.start(4n);
  four.node.campaign();
  four.tick(5 * T);
  assert.deepEqual([four.standing, four.drain()], [["follower", 0, none], []]);
});

test("the stream of an added member is pipelining from the end of the Raft log, and it catches up", () => {
  const { cluster, one } = led();
  cluster.isolate(4n);
  cluster.reconfigure("learner", 4n);
  const { mode, match, next } = one.progressOf(4n);
  assert.deepEqual([mode, match, next], ["pipelining", 0, 3]);
  const four = cluster.start(4n);
  cluster.heal();
  cluster.tick(2);
  assert.deepEqual([four.node.appliedIndex, four.node.confState.learners], [2, [4n]]);
});

test("an added voter counts as active for an election timeout (§6.2)", () => {
  const { cluster, one } = led({ voters: [1n] });
  cluster.tick(T - 1);
  cluster.reconfigure("add", 2n);
  cluster.tick();
  assert.equal(one.node.role, "leader", "the new member has had no time to respond");
  cluster.tick(T);
  assert.equal(one.node.role, "follower");
});

test("a smaller configuration commits entries and confirms reads without another response (§4.1)", () => {
  const { cluster, one } = led({ voters: [1n, 2n, 3n, 4n] });
  one.isApplyStalled = true;
  cluster.reconfigure("remove", 4n);
  cluster.isolate(1n, 2n);
  one.read("r");
  cluster.replicate("a");
  assert.deepEqual([one.node.commitIndex, one.reads.size], [2, 0]);
  one.applyNext();
  one.flush();
  assert.deepEqual([one.node.commitIndex, [...one.reads]], [3, [["r", 2]]]);
});

test("a removed follower is sent the commit index of its removal, and nothing afterwards", () => {
  const { cluster, one, three } = led();
  one.node.propose(change("remove", 3n));
  for (const m of one.drain()) cluster.deliver(m);
  const sent = one.respondTo(2n, "acknowledgment", { index: 2, canCommitWait: true });
  assert.deepEqual(appendsTo(3n, sent), ["2:"]);
  for (const m of sent) cluster.deliver(m);
  three.work();
  assert.deepEqual(votersOf(three), [[1n, 2n], []]);
  cluster.traffic.length = 0;
  cluster.replicate("a");
  cluster.tick();
  assert.ok(cluster.traffic.every((m) => m.to !== 3n));
});

test("a removed leader refuses proposals, and its heartbeats tell the others of the commit (§4.2.2)", () => {
  const { cluster, one, two, three } = led();
  cluster.loses = (m) => m.kind === "append" && m.commit === 2;
  cluster.reconfigure("remove", 1n);
  assert.deepEqual([one.node.role, one.propose("a"), two.node.commitIndex], ["leader", "noLeader", 1]);
  cluster.tick();
  for (const member of cluster.members) assert.deepEqual(votersOf(member), [[2n, 3n], []]);
  one.crash();
  cluster.heal();
  cluster.tick(2 * T);
  assert.deepEqual([two.node.role, three.node.leader], ["leader", 2n]);
});

test("a removed leader counts itself toward no commit or read (§4.2.2)", () => {
  const { cluster, one, two } = led();
  one.isApplyStalled = true;
  cluster.reconfigure("remove", 1n);
  one.propose("a");
  one.applyNext();
  cluster.isolate(3n);
  two.read("r");
  cluster.tick();
  assert.deepEqual([one.node.commitIndex, only(cluster.traffic, "readResponse").length], [2, 0]);
  cluster.heal();
  cluster.tick();
  assert.deepEqual([one.node.commitIndex, only(cluster.traffic, "readResponse").length], [3, 1]);
});

for (const [removed, survivor] of [
  [1n, 2n],
  [2n, 1n],
] as const) {
  const whom = removed === 1n ? "itself" : "its follower";
  test(`a leader of two voters removes ${whom}, and the other can lead after a power loss at any step`, () => {
    for (let steps = 0, isIdle = false; !isIdle; steps++) {
      const { cluster, one } = led({ voters: [1n, 2n] });
      assert.equal(one.node.propose(change("remove", removed)), "ok");
      for (let i = 0; i < steps; i++) isIdle = !cluster.step();
      // The server stops a member that has applied its removal, or whose peer has.
      const isGone = (): boolean => cluster.members.some(({ node }) => !node.confState.voters.includes(removed));
      assert.ok(isGone() || !isIdle, "the removal takes effect without a tick");
      const restarted = isGone() ? [cluster.member(survivor)] : cluster.members;
      for (const member of cluster.members) {
        member.outbox.length = 0;
        member.crash();
      }
      for (const member of restarted) member.restart();
      for (let i = 0; i < 6 * T; i++) {
        cluster.tick();
        if (isGone()) cluster.member(removed).crash();
      }
      assert.ok(cluster.leader !== undefined, `after ${steps} steps:\n${cluster.describe()}`);
      cluster.replicate("a");
      assert.equal(cluster.member(survivor).values.at(-1), "a");
    }
  });
}

test("a leader of two voters that removes itself repeats the transfer until the other takes over", () => {
  const { cluster, one, two } = led({ voters: [1n, 2n] });
  cluster.loses = (m) => m.kind === "timeoutNow";
  cluster.reconfigure("remove", 1n);
  cluster.tick(2 * T - 1);
  assert.deepEqual([one.node.commitIndex, one.node.transferee], [1, 2n]);
  cluster.heal();
  cluster.tick();
  assert.deepEqual([two.node.role, votersOf(one), votersOf(two)], ["leader", [[2n], []], [[2n], []]]);
});

test("a write that follows the record of a removal's commit does not undo it", () => {
  const { cluster, one } = led({ voters: [1n, 2n] });
  one.node.propose(change("remove", 2n));
  while (one.progressOf(2n).match < 2) assert.ok(cluster.step());
  one.flush();
  one.propose("a");
  one.flush();
  assert.deepEqual([one.node.commitIndex, one.writes.map(({ hardState }) => hardState.commit)], [1, [2, 2]]);
});

test("a leader that is replaced among one or two voters lets a new voter end the joint configuration (§4.3)", () => {
  for (const voters of [[1n], [1n, 2n]]) {
    const { cluster, one } = led({ voters, learners: [3n] });
    const remaining = [...voters.slice(1), 3n];
    one.node.propose(change("replace", ...remaining));
    while (one.node.confState.voters.includes(1n) || one.node.confState.votersOutgoing.length > 0)
      assert.ok(cluster.step());
    assert.ok(remaining.includes(one.node.leader));
    assert.ok(cluster.member(one.node.leader).disk.hardState.commit >= 3);
  }
});

test("commits and reads in a joint configuration need both majorities (§4.3)", () => {
  for (const cut of cuts) {
    const { cluster, one } = joint(incoming);
    cluster.isolate(...cut);
    one.read("r");
    cluster.replicate("a");
    assert.deepEqual([one.node.commitIndex, one.reads.size], [2, 0], `without ${cut.join()}`);
    cluster.isolate(cut[0]!);
    cluster.tick();
    assert.deepEqual([one.node.commitIndex, one.reads.size], [3, 1]);
  }
});

test("a leader stays in office, and a candidate wins, only with both majorities (§4.3, §6.2)", () => {
  for (const cut of cuts) {
    const { cluster, one } = joint(incoming, { preVote: false });
    cluster.isolate(...cut);
    for (let i = 0; i < 2 * T && one.node.role === "leader"; i++) {
      one.tick();
      cluster.settle();
    }
    assert.equal(one.node.role, "follower", `without ${cut.join()}`);
    cluster.reelect(1n);
    assert.equal(one.node.role, "candidate", `without ${cut.join()}`);
    assert.deepEqual(
      pick(cluster.traffic, "voteRequest", "to")
        .flat()
        .sort((a, b) => Number(a) - Number(b)),
      [2n, 3n, 4n, 5n],
    );
    cluster.isolate(cut[0]!);
    cluster.reelect(1n);
    assert.equal(one.node.role, "leader");
  }
});

test("a voter of only the outgoing set can be elected (§4.3)", () => {
  const { cluster, two } = joint(incoming);
  cluster.reelect(2n);
  cluster.replicate("a");
  assert.deepEqual([two.node.role, two.values.at(-1)], ["leader", "a"]);
});

test("a joint configuration without autoLeave lasts until a change ends it (§4.3)", () => {
  const { cluster, three } = joint([3n, 4n, 5n]);
  cluster.reelect(4n);
  cluster.tick(2 * T);
  assert.deepEqual(votersOf(three), [
    [3n, 4n, 5n],
    [1n, 2n, 3n],
  ]);
  cluster.reconfigure("leave");
  assert.deepEqual(votersOf(three), [[3n, 4n, 5n], []]);
});

test("with autoLeave, the leader appends one empty ConfChangeV2, however many entries it applies first (§4.3)", () => {
  const { cluster, one, two } = led({ applyingBytesMax: 1 });
  one.node.propose(change("replace", 1n, 2n));
  cluster.replicate("a", "b", "c", "d", "e");
  cluster.tick();
  const appended = split(only(cluster.traffic, "append").flatMap((m) => (m.to === 2n ? m.entries : [])));
  const last = appended.at(-1)!;
  assert.deepEqual([last.firstIndex, last.types[0], last.bytes.length], [8, EntryType.ConfChangeV2, 0]);
  for (const member of [one, two]) assert.deepEqual([votersOf(member), member.node.appliedIndex], [[[1n, 2n], []], 8]);
});

test("a new leader ends the joint configuration that its predecessor entered (§4.3)", () => {
  const { cluster, one, two } = led();
  one.isApplyStalled = true;
  cluster.reconfigure("replace", 2n, 3n);
  assert.deepEqual(votersOf(two), [
    [2n, 3n],
    [1n, 2n, 3n],
  ]);
  one.crash();
  cluster.reelect(2n);
  assert.deepEqual(
    [votersOf(two), two.terms],
    [
      [[2n, 3n], []],
      [1, 1, 2, 2],
    ],
  );
});

test("a leader does not end a joint configuration during a transfer", () => {
  const { cluster, one } = led();
  one.node.propose(change("replace", 1n, 2n));
  cluster.loses = (m) => m.kind === "timeoutNow";
  one.node.transferLeadership(2n);
  cluster.tick(T - 1);
  assert.deepEqual(
    [votersOf(one), one.node.log.lastIndex],
    [
      [
        [1n, 2n],
        [1n, 2n, 3n],
      ],
      2,
    ],
  );
  cluster.tick();
  assert.deepEqual(votersOf(one), [[1n, 2n], []]);
});

test("the limit on unapplied bytes holds up neither a change nor the end of a joint configuration (§4.3)", () => {
  const { cluster, one } = led({ unappliedBytesMax: 10 });
  one.isApplyStalled = true;
  cluster.replicate("more than ten bytes");
  assert.equal(one.propose("x"), "overloaded");
  cluster.reconfigure("replace", 1n, 2n);
  one.isApplyStalled = false;
  cluster.settle();
  assert.deepEqual(votersOf(one), [[1n, 2n], []]);

  const other = led({ unappliedBytesMax: 100 });
  other.one.isApplyStalled = true;
  other.cluster.reconfigure("replace", 1n, 2n);
  while (other.one.propose("x".repeat(60)) === "ok") other.cluster.settle();
  const { lastIndex } = other.one.node.log;
  other.one.applyNext();
  other.one.flush();
  assert.equal(other.one.node.log.lastIndex, lastIndex + 1);
});

/**
 * Member 1 commits `entry` without member 2, tells only member 3, and fails. Only `longest` has the next entry. Returns
 * the member that the others elect.
 */
function electedAfterPartialCommit(
  { cluster, one, three }: Scene,
  entry: EntryBatch,
  longest: bigint,
): bigint | undefined {
  cluster.loses = ({ to }) => to === 1n || to === 2n;
  one.node.propose(entry);
  const index = one.node.log.lastIndex;
  cluster.settle();
  cluster.loses = ({ to }) => to !== longest;
  cluster.replicate("a");
  one.isApplyStalled = true;
  for (const id of [3n, 4n]) one.receive(id, "acknowledgment", { index });
  assert.equal(one.node.commitIndex, index);
  three.receive(1n, "heartbeat", { commit: index });
  one.crash();
  cluster.heal();
  cluster.tick(10 * T);
  return cluster.leader?.node.id;
}

test("a learner with the longest Raft log learns of its promotion from a vote request", () => {
  assert.equal(electedAfterPartialCommit(led({ learners: [4n] }), change("swap", 1n, 2n, 4n), 4n), 4n);
});

test("the other two elect a leader if only one of them knows that the third voter's promotion is committed", () => {
  for (const [informed, longest] of [
    [2n, 4n],
    [4n, 2n],
  ] as const) {
    const { cluster, one, three } = led({ learners: [4n] });
    cluster.reconfigure("remove", 3n);
    three.crash();
    cluster.loses = ({ to }) => to === 1n;
    one.node.propose(change("add", 4n));
    const index = one.node.log.lastIndex;
    cluster.settle();
    cluster.loses = ({ to }) => to !== longest;
    cluster.replicate("a");
    one.isApplyStalled = true;
    one.receive(2n, "acknowledgment", { index });
    assert.equal(one.node.commitIndex, index);
    cluster.members.find(({ node }) => node.id === informed)!.receive(1n, "heartbeat", { commit: index });
    one.crash();
    cluster.heal();
    cluster.tick(10 * T);
    assert.equal(cluster.leader?.node.id, longest);
  }
});

test("a candidate learns from a demoted voter's refusal that it no longer needs that vote", () => {
  const scene = led({ learners: [4n] });
  scene.cluster.reconfigure("swap", 1n, 2n, 4n);
  scene.cluster.tick();
  assert.equal(electedAfterPartialCommit(scene, change("leave"), 3n), 4n);
});

test("a demoted leader repeats its request until the successor has applied the demotion", () => {
  const { cluster, one, two } = led({ learners: [4n] });
  two.isApplyStalled = true;
  cluster.reconfigure("swap", 2n, 3n, 4n);
  cluster.tick();
  one.node.propose(change("leave"));
  cluster.settle();
  cluster.tick();
  one.node.transferLeadership(2n);
  cluster.settle();
  assert.equal(cluster.leader, one);
  two.isApplyStalled = false;
  cluster.settle();
  cluster.tick();
  assert.equal(cluster.leader, two);
});

test("a vote request commits nothing that differs from the receiver's Raft log", () => {
  const { cluster, one, two } = led();
  cluster.loses = ({ to }) => to === 1n;
  one.node.propose(change("add", 4n));
  cluster.settle();
  for (const committed of [
    { index: 2, term: 2 },
    { index: 3, term: 1 },
  ])
    two.receive(3n, "voteRequest", { term: 3, isPreVote: true, committed });
  assert.equal(two.node.commitIndex, 1);
});
