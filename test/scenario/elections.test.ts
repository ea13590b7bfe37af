/** Tests the sections "Terms" and "Elections" of docs/internals/raft.md. § refers to Ongaro's thesis. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { none } from "../../src/raft/index.js";
import { inRole, led, roles, started, T } from "./cluster.js";
import type { Member } from "./member.js";
import { entriesOf, kinds, kindsOf, pick, proposal } from "./messages.js";

const five = [1n, 2n, 3n, 4n, 5n];
const upToDate = { lastIndex: 9, lastTerm: 1 };

function ticksUntilCampaign(member: Member): number {
  let ticks = 0;
  for (; member.node.role === "follower" && ticks < 10 * T; ticks++) member.tick();
  return ticks;
}

/** Returns the distinct results of 150 seeds, in ascending order. */
function overSeeds(run: (seed: number) => number): number[] {
  return [...new Set(Array.from({ length: 150 }, (_, seed) => run(seed)))].sort((a, b) => a - b);
}

const randomTimeouts = Array.from({ length: T }, (_, i) => T + i);

test("a member starts as a follower, in term 0 and without a leader (§3.4)", () => {
  const { one } = started();
  assert.deepEqual(one.standing, ["follower", 0, none]);
  assert.deepEqual([one.take(), one.writes, one.node.progress()], [[], [], []]);
});

test("a message of a later term makes a member in any role a follower in that term (§3.3)", () => {
  const fromLeader = ["append", "heartbeat", "snapshot"] as const;
  const others = ["acknowledgment", "rejection", "heartbeatResponse", "voteResponse"] as const;
  for (const role of roles) {
    for (const kind of [...fromLeader, ...others]) {
      const one = inRole(role);
      one.respondTo(3n, kind, { term: 7 });
      const leader = fromLeader.some((each) => each === kind) ? 3n : none;
      assert.deepEqual(one.standing, ["follower", 7, leader], `${role}, ${kind}`);
      assert.deepEqual([one.disk.hardState.term, one.disk.hardState.vote], [7, none]);
    }
  }
});

test("a message of an earlier term changes nothing, and only a leader or candidate gets a response (§3.3)", () => {
  for (const kind of kinds.filter((each) => each !== "proposal" && each !== "readRequest")) {
    const { one } = started({ logs: [[1, 2]], term: 5 });
    const sent = one.respondTo(2n, kind, { term: 4 });
    const expected = kind === "append" || kind === "heartbeat" ? [[2n, 5, 0]] : [];
    assert.deepEqual(pick(sent, "acknowledgment", "to", "term", "index"), expected, kind);
    const refusals = kind === "voteRequest" ? [[false, false, 5]] : [];
    assert.deepEqual(pick(sent, "voteResponse", "isPreVote", "isGranted", "term"), refusals, kind);
    assert.equal(sent.length, expected.length + refusals.length, kind);
    assert.deepEqual([one.standing, one.node.vote, one.node.commitIndex], [["follower", 5, none], none, 0], kind);
    assert.equal(one.reads.size, 0);
  }
  const { one } = started({ logs: [[1, 2]], term: 5 });
  one.respondTo(2n, "append", { term: 4, prevIndex: 2, prevTerm: 2, entries: entriesOf(3, 4), commit: 3 });
  assert.deepEqual([one.terms, one.node.commitIndex], [[1, 2], 0]);
  const sent = one.respondTo(2n, "voteRequest", { term: 4, isPreVote: true, lastIndex: 50, lastTerm: 3 });
  assert.deepEqual(pick(sent, "voteResponse", "isPreVote", "isGranted", "term"), [[true, false, 5]]);
});

test("a response from outside the configuration is dropped, but a request is processed (§4.1)", () => {
  for (const kind of ["acknowledgment", "rejection", "heartbeatResponse", "voteResponse"] as const) {
    const one = inRole("leader");
    assert.deepEqual(one.respondTo(9n, kind, { term: 7 }), []);
    assert.deepEqual(one.standing, ["leader", 1, 1n], kind);
  }
  const { one } = started();
  assert.deepEqual(pick(one.respondTo(9n, "voteRequest", { term: 1 }), "voteResponse", "isGranted"), [[true]]);
  one.respondTo(9n, "append", { entries: entriesOf(1, 1) });
  assert.deepEqual([one.node.leader, one.terms], [9n, [1]]);
});

test("a candidate or pre-candidate follows the leader of its term (§3.4)", () => {
  for (const role of ["preCandidate", "candidate"] as const) {
    for (const kind of ["append", "heartbeat", "snapshot"] as const) {
      const one = inRole(role);
      const { term, vote } = one.node;
      one.respondTo(2n, kind);
      assert.deepEqual([one.standing, one.node.vote], [["follower", term, 2n], vote]);
    }
  }
});

test("an append, heartbeat or snapshot restarts the election timeout (§3.4)", () => {
  for (const kind of ["append", "heartbeat", "snapshot"] as const) {
    const one = inRole("follower");
    for (let i = 0; i < 5; i++) {
      one.tick(T - 1);
      assert.equal(one.node.role, "follower", kind);
      one.respondTo(2n, kind);
    }
  }
});

test("the election timeout is random, from T to 2T - 1 ticks (§3.4)", () => {
  for (const preVote of [true, false])
    assert.deepEqual(
      overSeeds((seed) => ticksUntilCampaign(started({ preVote, seed }).one)),
      randomTimeouts,
    );
  const afterSilence = overSeeds((seed) => ticksUntilCampaign(led({ preVote: false, seed }).two));
  assert.deepEqual(afterSilence, randomTimeouts);
});

test("a candidate starts a new term, votes for itself and asks all voters (§3.4)", () => {
  const { one } = started({ preVote: false, learners: [4n], logs: [[1, 1, 2]] });
  one.node.campaign();
  assert.deepEqual(pick(one.drain(), "voteRequest", "to", "term", "isPreVote", "isTransfer", "lastIndex", "lastTerm"), [
    [2n, 3, false, false, 3, 2],
    [3n, 3, false, false, 3, 2],
  ]);
  assert.deepEqual(one.disk.hardState, { term: 3, vote: 1n, commit: 0 });
});

test("a candidate needs a majority, in which each voter counts once and no learner counts (§3.4)", () => {
  const { one } = started({ voters: five, learners: [6n], preVote: false });
  one.node.campaign();
  one.drain();
  for (const from of [2n, 2n, 6n]) one.respondTo(from, "voteResponse");
  one.respondTo(3n, "voteResponse", { isPreVote: true });
  assert.equal(one.node.role, "candidate");
  one.respondTo(4n, "voteResponse");
  assert.equal(one.node.role, "leader");
});

test("a candidate becomes a follower when it can no longer reach a quorum", () => {
  for (const role of ["preCandidate", "candidate"] as const) {
    const one = inRole(role);
    const { term, vote } = one.node;
    const refusal = { isPreVote: role === "preCandidate", isGranted: false };
    for (let i = 0; i < 2; i++) one.respondTo(2n, "voteResponse", refusal);
    assert.equal(one.node.role, role);
    one.respondTo(3n, "voteResponse", refusal);
    assert.deepEqual([one.standing, one.node.vote], [["follower", term, none], vote]);
  }
});

test("a candidate starts over after a random timeout, without its earlier votes (§3.4)", () => {
  for (const preVote of [true, false]) {
    const timeouts = overSeeds((seed) => {
      const { one } = started({ voters: five, preVote, seed });
      one.node.campaign();
      one.drain();
      one.respondTo(2n, "voteResponse", { term: 1, isPreVote: preVote });
      let ticks = 0;
      for (; one.drain().length === 0 && ticks < 10 * T; ticks++) one.tick();
      one.respondTo(3n, "voteResponse", { term: preVote ? 1 : 2, isPreVote: preVote });
      assert.deepEqual(one.standing, preVote ? ["preCandidate", 0, none] : ["candidate", 2, none]);
      return ticks;
    });
    assert.deepEqual(timeouts, randomTimeouts);
  }
});

test("a member votes once in a term, even across a crash (§3.4)", () => {
  const { one } = started();
  const ask = (from: bigint): unknown =>
    pick(one.respondTo(from, "voteRequest", { term: 1 }), "voteResponse", "to", "isGranted");
  assert.deepEqual(ask(2n), [[2n, true]]);
  one.restart();
  assert.deepEqual(ask(3n), [[3n, false]]);
  assert.deepEqual(ask(2n), [[2n, true]], "the same vote again");
});

test("a member that knows the leader of a term casts no vote in it", () => {
  const { one } = started();
  one.respondTo(2n, "heartbeat", { term: 1 });
  assert.deepEqual(pick(one.respondTo(3n, "voteRequest", upToDate), "voteResponse", "isGranted"), [[false]]);
  assert.equal(one.node.vote, none);
});

test("a vote or pre-vote needs a Raft log that is at least as up to date (§3.6.1)", () => {
  const cases = [
    [3, 2, true],
    [1, 3, true],
    [9, 2, true],
    [2, 2, false],
    [9, 1, false],
  ] as const;
  for (const isPreVote of [true, false]) {
    for (const [lastIndex, lastTerm, isGranted] of cases) {
      const { one } = started({ logs: [[1, 2, 2]] });
      const sent = one.respondTo(2n, "voteRequest", { term: 5, isPreVote, lastIndex, lastTerm });
      const term = isPreVote && !isGranted ? 2 : 5;
      assert.deepEqual(pick(sent, "voteResponse", "isPreVote", "isGranted", "term"), [[isPreVote, isGranted, term]]);
    }
  }
});

test("granting a vote restarts the election timeout, and granting a pre-vote does not (§3.4)", () => {
  for (const isPreVote of [true, false]) {
    const total = overSeeds((seed) => {
      const { one } = started({ seed, term: 1 });
      one.tick(T - 1);
      one.respondTo(2n, "voteRequest", { term: isPreVote ? 2 : 1, isPreVote });
      return ticksUntilCampaign(one) + (isPreVote ? T - 1 : 0);
    });
    assert.deepEqual(total, randomTimeouts);
  }
});

test("a learner votes, since it may have been promoted, but never campaigns (§4.2.1)", () => {
  const { three } = started({ voters: [1n, 2n], learners: [3n] });
  assert.deepEqual(pick(three.respondTo(1n, "voteRequest", { term: 1 }), "voteResponse", "isGranted"), [[true]]);
  three.respondTo(1n, "heartbeat");
  three.node.campaign();
  three.tick(5 * T);
  assert.deepEqual([three.standing, three.drain()], [["follower", 1, 1n], []], "it keeps its silent leader");
});

test("a pre-vote changes no term or vote, of the pre-candidate or of the voters (§9.6)", () => {
  const { cluster, one, two } = started({ term: 4 });
  one.node.campaign();
  const requests = one.take();
  assert.deepEqual(pick(requests, "voteRequest", "isPreVote", "term"), [
    [true, 5],
    [true, 5],
  ]);
  cluster.deliver(requests[0]!);
  const granted = two.take();
  assert.deepEqual(pick(two.respondTo(3n, "voteRequest", { term: 5, isPreVote: true }), "voteResponse", "isGranted"), [
    [true],
  ]);
  for (const { node, writes } of [one, two]) assert.deepEqual([node.term, node.vote, writes], [4, none, []]);
  cluster.deliver(granted[0]!);
  assert.deepEqual([one.standing, one.node.vote], [["candidate", 5, none], 1n]);
});

test("a pre-vote is refused if the vote in that term would be (§9.6)", () => {
  const { one } = started();
  one.respondTo(2n, "voteRequest", { term: 1 });
  assert.deepEqual(pick(one.respondTo(3n, "voteRequest", { isPreVote: true }), "voteResponse", "isGranted"), [[false]]);
});

test("a pre-vote that was granted for another term does not count (§9.6)", () => {
  const one = inRole("preCandidate");
  one.respondTo(3n, "voteResponse", { isPreVote: true, term: 1 });
  assert.deepEqual(one.standing, ["preCandidate", 1, none]);
});

test("a member that is still in term 0 can refuse a pre-vote (§9.6)", () => {
  const one = inRole("preCandidate");
  for (const from of [2n, 3n]) one.respondTo(from, "voteResponse", { isPreVote: true, isGranted: false, term: 0 });
  assert.deepEqual(one.standing, ["follower", 1, none]);
});

test("a pre-candidate adopts the later term of a refusal (§9.6)", () => {
  const one = inRole("preCandidate");
  one.respondTo(2n, "voteResponse", { isPreVote: true, isGranted: false, term: 4 });
  assert.deepEqual(one.standing, ["follower", 4, none]);
});

test("a leader, and a follower that has heard from it within T ticks, ignore vote requests (§4.2.3)", () => {
  for (const isPreVote of [true, false]) {
    const request = { term: 2, isPreVote, ...upToDate };
    const { one, two } = led();
    two.tick(T - 1);
    for (const member of [one, two]) {
      assert.deepEqual(member.respondTo(3n, "voteRequest", request), []);
      assert.deepEqual([member.node.term, member.node.leader], [1, 1n]);
    }
    two.tick();
    assert.deepEqual(pick(two.respondTo(3n, "voteRequest", request), "voteResponse", "isGranted"), [[true]]);
  }
});

test("without pre-vote, a member that returns with a later term deposes the leader and rejoins (§4.2.3)", () => {
  const { cluster, three } = led({ preVote: false });
  cluster.isolate(3n);
  cluster.tick(6 * T);
  const { term } = three.node;
  assert.ok(term > 1);
  cluster.heal();
  cluster.tick(6 * T);
  const leader = cluster.leader!;
  assert.ok(leader.node.term > term);
  for (const { node } of cluster.members) assert.equal(node.leader, leader.id);
});

test("with pre-vote, a member that was partitioned does not disrupt the cluster (§9.6)", () => {
  const { cluster, three } = led();
  cluster.isolate(3n);
  cluster.tick(10 * T);
  assert.deepEqual(three.standing, ["preCandidate", 1, none]);
  cluster.heal();
  cluster.tick(3 * T);
  for (const { node } of cluster.members) assert.deepEqual([node.term, node.leader], [1, 1n]);
});

test("followers of a silent leader campaign in the order of their IDs, within 2T - 1 ticks", () => {
  const { cluster } = started({ voters: [1n, 2n, 3n, 4n, 5n, 6n, 7n] });
  cluster.campaign(2n);
  const followers = cluster.members.filter(({ id }) => id !== 2n);
  assert.deepEqual(followers.map(ticksUntilCampaign), [T + 2, T + 4, T + 6, T + 8, 2 * T - 1, 2 * T - 1]);
});

test("a follower's turn changes with the configuration", () => {
  const { cluster, three } = led();
  cluster.reconfigure("remove", 2n);
  assert.equal(ticksUntilCampaign(three), T + 2);
});

test("followers of a silent leader do not split the vote, for any seed", () => {
  for (let seed = 1; seed <= 50; seed++) {
    const { cluster, two } = led({ seed });
    cluster.isolate(1n);
    cluster.tick(T + 2);
    assert.deepEqual(two.standing, ["leader", 2, 2n], `seed ${seed}`);
  }
});

test("followers of a leader that has exited forget it, and campaign two ticks apart", () => {
  const { cluster } = started({ voters: five });
  cluster.campaign(2n);
  const followers = cluster.members.filter(({ id }) => id !== 2n);
  for (const { node } of followers) node.leaderExited();
  for (const { node } of followers) assert.equal(node.leader, none);
  assert.deepEqual(followers.map(ticksUntilCampaign), [0, 2, 4, 6]);
});

test("without pre-vote, a follower only forgets a leader that has exited", () => {
  const { two } = led({ preVote: false });
  two.node.leaderExited();
  assert.deepEqual(two.standing, ["follower", 1, none]);
  assert.ok(ticksUntilCampaign(two) >= T);
});

test("the leader's exit leads to one election without a timeout, even if a tick follows at once", () => {
  for (const ticks of [0, 1]) {
    const { cluster, one, two, three } = led();
    one.crash();
    for (const member of [three, two]) {
      member.node.leaderExited();
      member.tick(ticks);
    }
    assert.deepEqual([two.node.role, three.node.role], ["preCandidate", "follower"]);
    cluster.settle();
    assert.deepEqual(two.standing, ["leader", 2, 2n]);
  }
});

test("a false report of the leader's exit does not disrupt the cluster", () => {
  for (const preVote of [true, false]) {
    const { cluster, one, two } = led({ preVote });
    two.node.leaderExited();
    cluster.tick(3 * T);
    assert.deepEqual([one.standing, two.node.leader], [["leader", 1, 1n], 1n]);
  }
});

test("a follower responds to an ignored pre-vote request when it learns of the leader's exit", () => {
  for (const ids of [
    [2n, 3n],
    [3n, 2n],
  ]) {
    const { cluster, one } = led();
    const [first, second] = ids.map((id) => cluster.member(id));
    one.crash();
    first!.node.leaderExited();
    cluster.tick(2);
    assert.equal(first!.node.role, "preCandidate", "the voter has heard from the leader too recently");
    second!.node.leaderExited();
    cluster.settle();
    assert.deepEqual(first!.standing, ["leader", 2, first!.id]);
  }
});

test("a follower keeps only the last ignored pre-vote request, and only for T ticks", () => {
  for (const ticks of [T - 1, T]) {
    const four = led({ voters: five }).cluster.member(4n);
    for (const from of [2n, 3n]) four.respondTo(from, "voteRequest", { term: 2, isPreVote: true, ...upToDate });
    for (let i = 0; i < ticks; i++) {
      four.tick();
      four.respondTo(1n, "heartbeat");
    }
    four.node.leaderExited();
    assert.deepEqual(pick(four.drain(), "voteResponse", "to", "isGranted"), ticks < T ? [[3n, true]] : []);
  }
});

test("of two pre-candidates the higher ID yields, so the vote is not split", () => {
  const { cluster, one, two, three } = led();
  one.crash();
  for (const { node } of [two, three]) node.campaign();
  for (const m of [...two.take(), ...three.take()]) cluster.deliver(m);
  assert.deepEqual([two.node.role, three.node.role], ["preCandidate", "follower"]);
  cluster.settle();
  assert.deepEqual(two.standing, ["leader", 2, 2n]);
});

test("a new leader appends an empty entry, and sends heartbeats to all members on every tick (§6.4)", () => {
  const { cluster, one } = led({ learners: [4n] });
  for (const { terms, values } of cluster.members) assert.deepEqual([terms, values], [[1], [""]]);
  for (let i = 0; i < 3; i++) {
    one.tick();
    assert.deepEqual(pick(one.take(), "heartbeat", "to"), [[2n], [3n], [4n]]);
  }
});

test("a leader steps down unless a quorum has responded in each election timeout (§6.2)", () => {
  const { cluster, one } = led({ learners: [4n] });
  cluster.isolate(3n);
  cluster.tick(2.5 * T);
  const activity = one.node.progress().map(({ id, isActive, isLearner }) => [id, isActive, isLearner]);
  assert.deepEqual(activity, [
    [1n, true, false],
    [2n, true, false],
    [3n, false, false],
    [4n, true, true],
  ]);
  cluster.isolate(1n, 4n);
  cluster.tick(T - 1);
  assert.equal(one.node.role, "leader");
  cluster.tick(T + 1);
  assert.deepEqual([one.node.leader, one.node.term], [none, 1], "the learner's responses do not count");
});

test("responses to appends keep a leader in office, as those to heartbeats do (§6.2)", () => {
  for (const kind of ["acknowledgment", "rejection", "heartbeatResponse"] as const) {
    const { one } = led();
    for (let i = 0; i < 3 * T; i++) {
      one.tick();
      one.respondTo(2n, kind);
    }
    assert.equal(one.node.role, "leader", kind);
  }
});

test("forwarded proposals keep a leader in office, but only for three election timeouts (§6.2)", () => {
  const { one } = led();
  let ticks = 0;
  for (; one.node.role === "leader" && ticks < 10 * T; ticks++) {
    one.receive(2n, "proposal", { entries: [proposal("a")] });
    one.tick();
  }
  assert.equal(Math.floor(ticks / T), 3);
});

test("a member that is told to step down keeps its term and vote, and knows no leader", () => {
  for (const role of roles) {
    const one = inRole(role);
    const { term, vote } = one.node;
    one.node.stepDown();
    assert.deepEqual([one.standing, one.node.vote], [["follower", term, none], vote], role);
    one.tick();
    assert.deepEqual(kindsOf(one.drain()), []);
  }
});

test("a sole voter elects itself within the election timeout", () => {
  const { cluster, one } = started({ voters: [1n] });
  cluster.tick(2 * T - 1);
  assert.deepEqual([one.standing, one.values], [["leader", 1, 1n], [""]]);
  cluster.tick(3 * T);
  assert.deepEqual(one.standing, ["leader", 1, 1n]);
});
