/** Tests the section "Replication" of docs/internals/raft.md, and proposals. § refers to Ongaro's thesis. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Message } from "../../src/raft/index.js";
import { inRole, led, started, type ClusterOptions } from "./cluster.js";
import type { Member } from "./member.js";
import { appendsTo, entriesOf, kindsOf, only, pick, proposal, valuesOf } from "./messages.js";

/** Proposes each value in a group of its own, and returns the messages. */
function proposeEach(leader: Member, ...values: string[]): Message[] {
  return values.flatMap((value) => {
    assert.equal(leader.propose(value), "ok");
    return leader.drain();
  });
}

/** Returns member 1 as the new leader of the term after its Raft log, with the messages that it has sent as such. */
function newLeader(terms: readonly number[], options: ClusterOptions = {}): { one: Member; sent: Message[] } {
  const { one } = started({ logs: [terms], preVote: false, ...options });
  one.node.campaign();
  one.drain();
  return { one, sent: one.respondTo(3n, "voteResponse") };
}

const commitsIn = (messages: readonly Message[]): unknown[][] => pick(messages, "append", "to", "commit");

// The follower.

test("a follower accepts an append only if the preceding entry matches (§3.5)", () => {
  const cases = [
    [0, 0, "acknowledgment"],
    [2, 1, "acknowledgment"],
    [3, 2, "acknowledgment"],
    [3, 1, "rejection"],
    [2, 2, "rejection"],
    [9, 2, "rejection"],
  ] as const;
  for (const [prevIndex, prevTerm, kind] of cases) {
    const { one } = started({ logs: [[1, 1, 2]] });
    const sent = one.respondTo(2n, "append", { term: 3, prevIndex, prevTerm });
    assert.deepEqual(kindsOf(sent), [kind]);
    assert.deepEqual(
      [...pick(sent, "acknowledgment", "index"), ...pick(sent, "rejection", "prevIndex")],
      [[prevIndex]],
    );
    assert.deepEqual(one.terms, [1, 1, 2]);
  }
});

test("a rejection's hint skips every entry whose term the leader cannot have there (§3.5)", () => {
  const cases = [
    [6, 2, 2, 1],
    [6, 4, 6, 3],
    [20, 4, 8, 3],
    [20, 2, 2, 1],
  ] as const;
  for (const [prevIndex, prevTerm, ...hint] of cases) {
    const { one } = started({ logs: [[1, 1, 3, 3, 3, 3, 3, 3]] });
    const sent = one.respondTo(2n, "append", { term: 4, prevIndex, prevTerm, commit: prevIndex });
    assert.deepEqual(pick(sent, "rejection", "prevIndex", "hintIndex", "hintTerm"), [[prevIndex, ...hint]]);
    assert.equal(one.node.commitIndex, 0);
  }
});

test("a follower replaces its Raft log from the first entry that differs, and writes only those (§3.5)", () => {
  const { one } = started({ logs: [[1, 1, 1, 1, 1]] });
  one.receive(2n, "append", { term: 2, prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 1, 2, 2) });
  one.flush();
  assert.deepEqual(valuesOf(one.writes[0]!.entries), ["3/2", "4/2"]);
  assert.deepEqual(pick(one.drain(), "acknowledgment", "index"), [[4]]);
  one.restart();
  assert.deepEqual(one.terms, [1, 1, 2, 2]);
});

test("a delayed append removes no later entry, and commits nothing beyond its own end (§3.5)", () => {
  const { one } = started({ logs: [[1, 1, 1]] });
  const sent = one.respondTo(2n, "append", { term: 2, prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 1), commit: 3 });
  assert.deepEqual([one.terms, one.node.commitIndex, pick(sent, "acknowledgment", "index")], [[1, 1, 1], 2, [[2]]]);
});

test("an append that starts below the commit index changes nothing, and that index is acknowledged", () => {
  const { cluster, two } = led();
  cluster.replicate("a", "b");
  const sent = two.respondTo(3n, "append", { term: 2, prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 2, 2, 2) });
  assert.deepEqual([two.terms, two.node.commitIndex, pick(sent, "acknowledgment", "index")], [[1, 1, 1], 3, [[3]]]);
});

test("an empty append that advances the commit index is acknowledged only if this leader has no acknowledgment", () => {
  const { two } = led();
  two.respondTo(1n, "append", { prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 1, 1), commit: 1 });
  const empty = { prevIndex: 3, prevTerm: 1 };
  assert.deepEqual([two.respondTo(1n, "append", { ...empty, commit: 2 }), two.node.commitIndex], [[], 2]);
  assert.deepEqual(kindsOf(two.respondTo(1n, "append", { ...empty, commit: 2 })), ["acknowledgment"], "a check");
  assert.deepEqual(kindsOf(two.respondTo(3n, "append", { ...empty, commit: 3, term: 2 })), ["acknowledgment"]);
});

test("a heartbeat advances the commit index, and one beyond the Raft log reports lost entries", () => {
  const { one } = started({ logs: [[1, 1, 1]] });
  for (const commit of [2, 1]) one.respondTo(2n, "heartbeat", { commit });
  assert.deepEqual(one.values, ["1/1", "2/1"]);
  assert.deepEqual([one.receive(2n, "heartbeat", { commit: 4 }), one.node.commitIndex], ["logLost", 2]);
});

test("a follower with a slow WAL reports its last entry in memory, and each gap once", () => {
  const { two } = led();
  const report = (): unknown =>
    pick(two.respondTo(1n, "heartbeat"), "heartbeatResponse", "receivedIndex", "receivedTerm", "hasGap")[0];
  two.isAheadOfWal = two.isWalStalled = true;
  assert.deepEqual(report(), [0, 0, false], "no write is in flight");
  two.respondTo(1n, "append", { prevIndex: 1, prevTerm: 1, entries: entriesOf(2, 1, 1) });
  assert.deepEqual(report(), [3, 1, false]);
  two.respondTo(1n, "append", { prevIndex: 5, prevTerm: 1 });
  assert.deepEqual(
    [report(), report()],
    [
      [3, 1, true],
      [3, 1, false],
    ],
  );
  two.respondTo(1n, "append", { prevIndex: 5, prevTerm: 1 });
  two.respondTo(1n, "append", { prevIndex: 3, prevTerm: 1, entries: entriesOf(4, 1) });
  assert.deepEqual(report(), [4, 1, false], "the gap is repaired");
  two.isAheadOfWal = false;
  assert.deepEqual(report(), [0, 0, false]);
});

// The leader's streams.

test("a new leader pipelines from its empty entry on, without a probe and without assuming a match", () => {
  const { one, sent } = newLeader([1, 1, 1]);
  assert.deepEqual(appendsTo(2n, [...sent, ...proposeEach(one, "a", "b")]), ["3: 4", "4: 5", "5: 6"]);
  assert.deepEqual([one.progressOf(2n).mode, one.progressOf(2n).match, one.node.commitIndex], ["pipelining", 0, 0]);
});

test("a full window holds entries back, which then share an append (§10.2.2)", () => {
  for (const options of [{ windowAppendsMax: 2 }, { windowBytesMax: 200 }]) {
    const { one } = led(options);
    const [large, small] = ["x".repeat(100), "x"];
    assert.deepEqual(appendsTo(2n, proposeEach(one, large, large, small, small)), ["1: 2", "2: 3"]);
    const sent = one.respondTo(2n, "acknowledgment", { index: 2 });
    assert.deepEqual([appendsTo(2n, sent), appendsTo(3n, sent)], [["3: 4 5"], []]);
    assert.equal(only(sent, "append")[0]!.commit, 2);
  }
});

test("an append is cut to the bytes that the window has left", () => {
  const { one } = led({ windowBytesMax: 200 });
  one.propose(...["a", "b", "c"].map((letter) => letter.repeat(100)));
  assert.deepEqual(appendsTo(2n, one.take()), ["1: 2 3"]);
});

test("an entry that is larger than every limit is replicated and applied", () => {
  const { cluster, three } = led({ appendBytesMax: 1, windowBytesMax: 1, applyingBytesMax: 1, unappliedBytesMax: 1 });
  for (const value of ["large", "larger"]) cluster.replicate(value);
  assert.deepEqual(three.values, ["", "large", "larger"]);
});

test("a connection without room gets no append until it has room again", () => {
  const { one } = led();
  one.congested.add(2n);
  const sent = proposeEach(one, "a", "b");
  assert.deepEqual([appendsTo(2n, sent), appendsTo(3n, sent)], [[], ["1: 2", "2: 3"]]);
  one.congested.clear();
  assert.deepEqual(appendsTo(2n, one.take()), ["1: 2 3"]);
});

test("an append respects the size limit, and an oversized entry is sent alone", () => {
  const { one } = led({ appendBytesMax: 1000 });
  one.propose(...[400, 400, 400, 2000, 400, 400].map((length) => "x".repeat(length)));
  assert.deepEqual(appendsTo(2n, one.take()), ["1: 2 3", "3: 4", "4: 5", "5: 6 7"]);
  one.propose(...Array.from({ length: 1001 }, () => ""));
  assert.ok(appendsTo(2n, one.take()).length > 1, "the framing of empty entries counts");
});

test("a rejection moves the stream back to the last entry that can match, and starts a probe (§3.5)", () => {
  const cases = [
    [4, 3, "4: 5 6 7"],
    [5, 2, "2: 3 4 5 6 7"],
    [6, 4, "4: 5 6 7"],
    [0, 0, "0: 1 2 3 4 5 6 7"],
    [6, 5, "5: 6 7"],
    // Old versions of etcd send no term.
    [3, 0, "3: 4 5 6 7"],
  ] as const;
  for (const [hintIndex, hintTerm, probe] of cases) {
    const { one } = newLeader([1, 1, 3, 3, 5, 5]);
    assert.deepEqual(appendsTo(2n, one.respondTo(2n, "rejection", { prevIndex: 6, hintIndex, hintTerm })), [probe]);
    assert.equal(one.progressOf(2n).mode, "probing");
  }
});

test("a rejection never moves the stream before an acknowledged entry", () => {
  const { one } = led();
  proposeEach(one, "a", "b", "c");
  one.respondTo(2n, "acknowledgment", { index: 2 });
  assert.deepEqual(appendsTo(2n, one.respondTo(2n, "rejection", { prevIndex: 3 })), ["2: 3 4"]);
});

test("a probing stream sends one append, and pipelines once that is acknowledged", () => {
  const { one } = newLeader([1, 1, 1, 1]);
  one.respondTo(2n, "rejection", { prevIndex: 4, hintIndex: 2, hintTerm: 1 });
  assert.deepEqual(appendsTo(2n, proposeEach(one, "a", "b")), []);
  assert.deepEqual(appendsTo(2n, one.respondTo(2n, "acknowledgment", { index: 1 })), []);
  assert.equal(one.progressOf(2n).mode, "probing");
  assert.deepEqual(appendsTo(2n, one.respondTo(2n, "acknowledgment", { index: 5 })), ["5: 6 7"]);
  assert.deepEqual(appendsTo(2n, proposeEach(one, "c")), ["7: 8"]);
});

test("a stream that resumes while its probe is on its way does not send those entries again", () => {
  const { one } = led();
  proposeEach(one, "a");
  one.node.unreachable(2n);
  assert.deepEqual(appendsTo(2n, proposeEach(one, "b", "c")), ["2: 3"]);
  assert.deepEqual(appendsTo(2n, one.respondTo(2n, "acknowledgment", { index: 2 })), []);
  assert.deepEqual(appendsTo(2n, one.respondTo(2n, "acknowledgment", { index: 3 })), ["3: 4"]);
});

test("a follower that drops entries but acknowledges empty appends is sent one append per tick", () => {
  const { cluster, one, two } = led({ appendBytesMax: 1 });
  const hasEntriesForTwo = (m: Message): boolean => m.kind === "append" && m.to === 2n && m.entries.length > 0;
  cluster.loses = hasEntriesForTwo;
  cluster.replicate("a", "b", "c", "d");
  cluster.tick(2);
  for (let i = 0; i < 4; i++) {
    cluster.traffic.length = 0;
    cluster.replicate("e");
    cluster.tick();
    assert.deepEqual([cluster.traffic.filter(hasEntriesForTwo).length, one.progressOf(2n).mode], [1, "probing"]);
  }
  cluster.heal();
  cluster.tick();
  assert.deepEqual(two.values, one.values);
});

test("a follower that has acknowledged everything is not probed, since it would not respond to a commit index", () => {
  const { one } = led();
  one.node.unreachable(2n);
  assert.deepEqual(appendsTo(2n, proposeEach(one, "a", "b")), ["1: 2", "2: 3"]);
});

test("a stale rejection or acknowledgment changes nothing", () => {
  const { one } = led({ windowAppendsMax: 4 });
  proposeEach(one, "a", "b", "c", "d");
  one.respondTo(2n, "acknowledgment", { index: 2 });
  one.congested.add(2n);
  proposeEach(one, "never sent", "never sent");
  const expectIgnored = (...prevIndexes: number[]): void => {
    const before = one.progressOf(2n);
    for (const prevIndex of prevIndexes) assert.deepEqual(one.respondTo(2n, "rejection", { prevIndex }), []);
    assert.deepEqual(one.respondTo(2n, "acknowledgment", { index: 1 }), []);
    assert.deepEqual(one.progressOf(2n), before);
  };
  expectIgnored(1, 2, 6);
  one.congested.clear();
  one.respondTo(2n, "rejection", { prevIndex: 4, hintIndex: 3, hintTerm: 1 });
  assert.equal(one.progressOf(2n).mode, "probing");
  expectIgnored(2, 4, 5);
});

test("an unreachable follower is probed where its stream stands, and further reports change nothing", () => {
  const { one } = led();
  proposeEach(one, "a", "b");
  one.node.unreachable(2n);
  assert.equal(one.progressOf(2n).mode, "probing");
  one.propose("c");
  assert.deepEqual(appendsTo(2n, one.drain()), ["3: 4"]);
  one.node.unreachable(2n);
  one.node.unreachable(9n);
  assert.deepEqual(appendsTo(2n, proposeEach(one, "d")), []);
});

test("once per tick, a heartbeat response makes the leader check an append from before that tick", () => {
  const { one } = led();
  const respond = (): string[] => appendsTo(2n, one.respondTo(2n, "heartbeatResponse"));
  one.tick();
  assert.deepEqual(respond(), [], "everything is acknowledged");
  one.tick();
  proposeEach(one, "a");
  assert.deepEqual(respond(), [], "the append is newer than the tick");
  for (let i = 0; i < 2; i++) {
    one.tick();
    assert.deepEqual(appendsTo(2n, one.take()), [], "the follower is silent");
    assert.deepEqual([respond(), respond()], [["2:"], []]);
  }
});

test("replication recovers from lost appends, probes and acknowledgments, also with a full window", () => {
  for (const kind of ["append", "acknowledgment", "rejection"] as const) {
    for (const isReported of [false, true]) {
      const { cluster, one, two } = led({ windowAppendsMax: 2 });
      cluster.isolate(2n);
      for (const value of ["a", "b", "c", "d"]) cluster.replicate(value);
      if (isReported) one.node.unreachable(2n);
      cluster.loses = (m) => m.kind === kind;
      cluster.tick(2);
      cluster.heal();
      cluster.tick();
      const { mode, match } = one.progressOf(2n);
      assert.deepEqual([two.values, mode, match], [["", "a", "b", "c", "d"], "pipelining", 5], kind);
    }
  }
});

test("a follower's report of its last entry frees the window, but never counts toward a commit", () => {
  const { one } = led({ windowAppendsMax: 2 });
  proposeEach(one, "a", "b", "c");
  const report = (receivedIndex: number, receivedTerm: number): string[] =>
    appendsTo(2n, one.respondTo(2n, "heartbeatResponse", { receivedIndex, receivedTerm }));
  assert.deepEqual([report(3, 2), report(9, 1)], [[], []], "the leader has no such entry");
  assert.deepEqual(report(2, 1), ["3: 4"]);
  assert.deepEqual([one.progressOf(2n).match, one.node.commitIndex], [1, 1]);
});

test("a stream that is probing, before the reported entry, or told of a gap continues after that entry", () => {
  const report = { receivedIndex: 2, receivedTerm: 1 };
  const probing = led().one;
  proposeEach(probing, "a", "b");
  probing.node.unreachable(2n);
  probing.drain();
  const before = led().one;
  before.congested.add(2n);
  proposeEach(before, "a", "b");
  before.congested.clear();
  const withGap = led().one;
  proposeEach(withGap, "a", "b");
  for (const one of [probing, before, withGap]) {
    const sent = one.respondTo(2n, "heartbeatResponse", { ...report, hasGap: one === withGap });
    assert.deepEqual([appendsTo(2n, sent), one.progressOf(2n).mode], [["2: 3"], "pipelining"]);
  }
});

test("a leader repairs each follower of the thesis's figure 3.6 with at most two rejections (§3.5)", () => {
  const leaderLog = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
  const followers = [
    [1, 1, 1, 4, 4, 5, 5, 6, 6],
    [1, 1, 1, 4],
    [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    [1, 1, 1, 4, 4, 4, 4],
    [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
  ];
  for (const log of followers) {
    const { cluster, two } = started({ logs: [leaderLog, log, leaderLog], term: 7 });
    cluster.campaign(1n);
    assert.deepEqual(two.terms, [...leaderLog, 8]);
    assert.ok(only(cluster.traffic, "rejection").length <= 2, log.join());
  }
});

// The commit index.

test("an entry is committed once a majority has it, and followers learn that (§3.5)", () => {
  const { cluster, one } = led();
  cluster.isolate(3n);
  cluster.replicate("a", "b");
  assert.deepEqual(
    cluster.members.map(({ node }) => node.commitIndex),
    [3, 3, 1],
  );
  cluster.isolate(1n);
  cluster.replicate("c");
  assert.equal(one.node.commitIndex, 3);
});

test("an entry of an earlier term is committed only with one of the leader's term (§3.6.2)", () => {
  const { one } = newLeader([1, 2], { term: 3 });
  for (const from of [2n, 3n]) one.respondTo(from, "acknowledgment", { index: 2 });
  assert.equal(one.node.commitIndex, 0, "every member has entry 2, but it is of term 2");
  one.respondTo(2n, "acknowledgment", { index: 3 });
  assert.equal(one.node.commitIndex, 3);
});

test("a commit index is sent at once only to a follower that waits for it", () => {
  const { one } = led();
  proposeEach(one, "a");
  assert.deepEqual(commitsIn(one.respondTo(2n, "acknowledgment", { index: 2 })), [[2n, 2]]);
  assert.equal(one.node.delaysCommit, true);
  assert.deepEqual(commitsIn(one.respondTo(3n, "acknowledgment", { index: 2 })), [[3n, 2]]);
  assert.equal(one.node.delaysCommit, false);
});

/** Returns a leader that has committed entry 2, and has told neither follower. */
function delayingCommit(): Member {
  const { one } = led();
  proposeEach(one, "a");
  for (const from of [2n, 3n])
    assert.deepEqual(one.respondTo(from, "acknowledgment", { index: 2, canCommitWait: true }), []);
  assert.deepEqual([one.node.commitIndex, one.node.delaysCommit], [2, true]);
  return one;
}

test("a delayed commit index is sent when the host asks for it, or with the next entries", () => {
  for (const hasEntries of [false, true]) {
    const one = delayingCommit();
    if (hasEntries) one.propose("b");
    else one.node.sendCommit();
    assert.deepEqual(commitsIn(one.take()), [
      [2n, 2],
      [3n, 2],
    ]);
    assert.equal(one.node.delaysCommit, false);
    one.node.sendCommit();
    assert.deepEqual(one.take(), []);
  }
});

test("a heartbeat that carries a delayed commit index replaces its append", () => {
  const one = delayingCommit();
  one.tick();
  assert.deepEqual([kindsOf(one.take()), one.node.delaysCommit], [["heartbeat", "heartbeat"], false]);
});

test("a delayed commit index precedes a read response to that follower", () => {
  const sent = delayingCommit().respondTo(2n, "readRequest", { readerTerm: 1 });
  assert.deepEqual([kindsOf(sent), commitsIn(sent)], [["append", "readResponse"], [[2n, 2]]]);
});

test("no commit index is due to a follower that is probed, has no room, or could not use it", () => {
  const one = delayingCommit();
  one.congested.add(3n);
  proposeEach(one, "b");
  one.node.unreachable(2n);
  one.drain();
  assert.equal(one.node.delaysCommit, false);

  const full = led({ windowAppendsMax: 1 }).one;
  for (const index of [2, 3]) {
    proposeEach(full, "a");
    full.respondTo(2n, "acknowledgment", { index });
    full.node.sendCommit();
    assert.deepEqual(appendsTo(3n, full.take()), index === 2 ? ["2:"] : [], "member 3 was sent only entry 2");
  }
});

test("a heartbeat's commit index is at most what its receiver has acknowledged", () => {
  const { cluster, one } = led();
  cluster.isolate(3n);
  cluster.replicate("a");
  one.tick();
  assert.deepEqual(pick(one.take(), "heartbeat", "to", "commit"), [
    [2n, 2],
    [3n, 1],
  ]);
});

test("heartbeats state the last committed entry that every member has (§5)", () => {
  const { cluster, one } = led({ learners: [4n] });
  const stated = (): number[] => [1n, 2n, 3n].map((id) => cluster.member(id).node.replicatedIndex);
  cluster.isolate(4n);
  cluster.replicate("a");
  cluster.tick(2);
  assert.deepEqual([one.node.commitIndex, stated()], [2, [1, 1, 1]]);
  one.node.transferLeadership(2n);
  cluster.tick(2);
  assert.deepEqual(stated(), [0, 0, 0], "the new leader has not heard from the learner");
  cluster.heal();
  cluster.tick(2);
  assert.deepEqual(stated(), [3, 3, 3]);
});

test("a follower takes no entry beyond its commit index to be on every member", () => {
  const { two } = led();
  two.respondTo(1n, "heartbeat", { replicatedIndex: 9 });
  assert.equal(two.node.replicatedIndex, 1);
});

// Proposals.

test("a follower forwards its own proposals and those of other members", () => {
  const { cluster, two, three } = led();
  assert.equal(two.propose("a", "b"), "ok");
  assert.equal(two.receive(3n, "proposal", { entries: [proposal("c"), proposal("d")] }), "ok");
  cluster.settle();
  assert.deepEqual(pick(cluster.traffic, "proposal", "from", "to"), [
    [2n, 1n],
    [3n, 1n],
  ]);
  assert.deepEqual(three.values, ["", "a", "b", "c", "d"]);
});

test("a member without a leader refuses proposals", () => {
  for (const one of [started().one, inRole("preCandidate"), inRole("candidate")])
    assert.deepEqual([one.propose("a"), one.receive(3n, "proposal"), one.drain()], ["noLeader", "noLeader", []]);
});

test("a leader refuses proposals while too many bytes are unapplied, but always accepts the first", () => {
  const { cluster, one } = led({ unappliedBytesMax: 10 });
  one.isApplyStalled = true;
  cluster.replicate("more than ten bytes");
  assert.deepEqual([one.propose("x"), one.receive(2n, "proposal")], ["overloaded", "overloaded"]);
  assert.deepEqual([one.node.commitIndex, one.node.log.lastIndex], [2, 2]);
  one.applyNext();
  assert.equal(one.propose("x"), "ok");
});
