/** Tests etcd's strict reconfiguration checks, with a fake Raft node, apply thread and peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import type { Member } from "../../state/membership/index.js";
import type { MemberProgress } from "../../raft/index.js";
import type { Barriers } from "../requests/barriers.js";
import { FakePeers } from "./fake-peers.test-support.js";
import { ClusterView } from "./cluster-view.js";
import type { ConfChangeDone, ConfChangeProposal } from "./conf-changes.js";
import { LeaderCalls } from "../requests/leader-calls.js";
import { Reconfiguration } from "./reconfiguration.js";

const member = (id: bigint, fields: Partial<Member> = {}): Member => ({
  id,
  name: `m${id}`,
  peerURLs: [`http://m${id}:1`],
  clientURLs: [],
  isLearner: false,
  ...fields,
});

class Harness {
  now = 100_000;
  isLeader = true;
  strict = true;
  readonly peers = new FakePeers();
  readonly matches = new Map<bigint, number>([[1n, 100]]);
  readonly proposed: { change: ConfChangeProposal; done: ConfChangeDone }[] = [];
  readonly results: string[] = [];
  readonly #members: readonly Member[];

  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  readonly recordResult: ConfChangeDone = ({ error }) =>
    void this.results.push(error?.message.replace("etcdserver: ", "") ?? "ok");

  get subject(): Reconfiguration {
    const downgrade = { enabled: false, targetVersion: "" };
    const state = { members: this.#members, removedMembers: [], clusterVersion: "3.7.0", downgrade };
    const view = new ClusterView(1n, state);
    const nowMs = (): number => this.now;
    const progress = [...this.matches].map(([id, match]): MemberProgress => {
      return { id, match, next: match + 1, mode: "pipelining", isLearner: false, isActive: true };
    });
    const node = { progress: () => progress };
    const raft = Object.defineProperty({ isLeader: true, leader: 2n, node }, "isLeader", { get: () => this.isLeader });
    return new Reconfiguration({
      localId: 1n,
      strict: this.strict,
      learnersMax: 1,
      view,
      network: this.peers,
      // The harness has always applied everything, so barriers pass immediately.
      barriers: { applied: (done) => done(null), linearizable: (done) => done(null) } as Barriers,
      leaderCalls: new LeaderCalls({ nowMs, timeoutMs: 7000, raft, view }),
      nowMs,
      wallMs: nowMs,
      logger: silentLogger,
      confChanges: {
        propose: (change, done) => {
          this.proposed.push({ change, done });
          return () => {};
        },
      },
      raft,
    });
  }
}

const three = [member(1n), member(2n), member(3n)];
const notEnough = "re-configuration failed due to not enough started members";

test("adds a voter only if a quorum of the enlarged cluster has been connected for five seconds", () => {
  const harness = new Harness(three);
  harness.peers.active.set(2n, harness.now - 6000);
  harness.subject.add(["http://n:1"], false, harness.recordResult);
  assert.deepEqual(harness.results, ["unhealthy cluster"]);
  harness.peers.active.set(3n, harness.now - 4000);
  harness.subject.add(["http://n:1"], false, harness.recordResult);
  assert.equal(harness.proposed.length, 0, "not long enough");
  harness.peers.active.set(3n, harness.now - 6000);
  harness.subject.add(["http://n:1"], false, harness.recordResult);
  assert.equal(harness.proposed.length, 1);
  harness.strict = false;
  harness.peers.active.clear();
  harness.subject.add(["http://n:1"], false, harness.recordResult);
  assert.equal(harness.proposed.length, 2, "no health check without --strict-reconfig-check");
});

test("members that never started do not count toward the quorum", () => {
  const harness = new Harness([member(1n), member(2n, { name: "" })]);
  harness.subject.add(["http://n:1"], false, harness.recordResult);
  harness.subject.remove(1n, harness.recordResult);
  assert.deepEqual(harness.results, [notEnough, notEnough]);
});

test("a removal must leave a working quorum; unreachable members and learners may always be removed", () => {
  const harness = new Harness([...three, member(4n, { isLearner: true })]);
  harness.peers.active.set(2n, harness.now - 6000);
  harness.subject.remove(2n, harness.recordResult);
  assert.deepEqual(harness.results, ["unhealthy cluster"]);
  harness.subject.remove(3n, harness.recordResult);
  harness.subject.remove(4n, harness.recordResult);
  assert.deepEqual(
    harness.proposed.map(({ change }) => change.nodeId),
    [3n, 4n],
  );
});

test("never removes the last voter, even without strict checks, because no member could apply that", () => {
  const harness = new Harness([member(1n), member(4n, { isLearner: true })]);
  harness.strict = false;
  harness.subject.remove(1n, harness.recordResult);
  assert.deepEqual(harness.results, [notEnough]);
});

test("rejects invalid peer URLs in an update, because they would crash etcd members", () => {
  const harness = new Harness(three);
  for (const urls of [[], ["http://a:1/"], ["nonsense"]]) harness.subject.update(2n, urls, harness.recordResult);
  assert.deepEqual(harness.results, Array(3).fill("given member URLs are invalid"));
  harness.subject.update(2n, ["http://b:1", "http://a:1"], harness.recordResult);
  const { context } = harness.proposed[0]!.change;
  assert.equal(Buffer.from(context).toString(), '{"id":2,"peerURLs":["http://b:1","http://a:1"]}');
});

test("promotes a learner once it has 90% of the leader's log", () => {
  const harness = new Harness([member(1n), member(4n, { isLearner: true })]);
  harness.subject.promote(4n, harness.recordResult);
  harness.matches.set(4n, 89);
  harness.subject.promote(4n, harness.recordResult);
  assert.deepEqual(harness.results, [
    "member not found",
    "can only promote a learner member which is in sync with leader",
  ]);
  harness.matches.set(4n, 90);
  harness.subject.promote(4n, harness.recordResult);
  assert.equal(harness.proposed.length, 1);
});

test("promotes a learner only if a quorum of the enlarged cluster has started, unless strict checks are off", () => {
  const harness = new Harness([
    member(1n),
    member(2n, { name: "" }),
    member(3n, { name: "" }),
    member(4n, { isLearner: true }),
  ]);
  harness.matches.set(4n, 100);
  harness.subject.promote(4n, harness.recordResult);
  assert.deepEqual([harness.results, harness.proposed.length], [[notEnough], 0]);
  harness.strict = false;
  harness.subject.promote(4n, harness.recordResult);
  assert.equal(harness.proposed.length, 1);
  const started = new Harness([member(1n), member(2n), member(3n, { name: "" }), member(4n, { isLearner: true })]);
  started.matches.set(4n, 100);
  started.subject.promote(4n, started.recordResult);
  assert.deepEqual([started.results, started.proposed.length], [[], 1], "the learner counts as started");
});

test("a follower forwards a promotion to the leader and returns its response", () => {
  const harness = new Harness([...three, member(4n, { isLearner: true })]);
  harness.isLeader = false;
  harness.subject.promote(4n, harness.recordResult, "a.1");
  assert.equal(harness.proposed.length, 0);
  const { request, respond } = harness.peers.pending[0]!;
  assert.deepEqual(request, { topic: "promote", id: 4n, token: "a.1" });
  respond({ value: [] });
  respond(null);
  assert.deepEqual(harness.results, ["ok"]);
});

/** Returns the error with which `request` is rejected, or "ok" if it is proposed. `connectedMs` is by peer ID. */
function outcomeOf(
  members: readonly Member[],
  connectedMs: Readonly<Record<number, number>>,
  request: (harness: Harness) => unknown,
): string {
  const harness = new Harness(members);
  for (const [id, ms] of Object.entries(connectedMs)) harness.peers.active.set(BigInt(id), harness.now - ms);
  for (const { id } of members) harness.matches.set(id, 100);
  request(harness);
  assert.equal(harness.results.length + harness.proposed.length, 1);
  return harness.results[0] ?? "ok";
}
const add = (isLearner: boolean) => (harness: Harness) =>
  harness.subject.add(["http://n:1"], isLearner, harness.recordResult);
const remove = (id: bigint) => (harness: Harness) => harness.subject.remove(id, harness.recordResult);
const promote = (id: bigint) => (harness: Harness) => harness.subject.promote(id, harness.recordResult);

test("the started voters must be a quorum after the change", () => {
  const unstarted = (id: bigint): Member => member(id, { name: "" });
  const learner = member(4n, { isLearner: true });
  for (const [others, request, expected] of [
    [[], add(false), "ok"],
    [[unstarted(2n)], add(false), notEnough],
    [[member(2n)], add(false), "ok"],
    [[], remove(1n), notEnough],
    [[unstarted(2n)], remove(2n), "ok"],
    [[unstarted(2n)], remove(1n), notEnough],
    [[unstarted(2n)], remove(9n), notEnough],
    [[learner], promote(4n), "ok"],
    [[unstarted(2n), unstarted(3n), learner], promote(4n), notEnough],
  ] as const)
    assert.equal(outcomeOf([member(1n), ...others], { 2: 6000 }, request), expected);
});

test("adding a learner needs the healthy voters of an enlarged cluster, but not the started ones", () => {
  assert.equal(outcomeOf([member(1n)], {}, add(true)), "ok");
  assert.equal(outcomeOf(three, { 2: 6000, 3: 5000 }, add(true)), "unhealthy cluster");
  assert.equal(outcomeOf([member(1n), member(2n, { name: "" })], { 2: 5001 }, add(true)), "ok");
});

test("a removal counts the healthy voters that remain", () => {
  const unhealthy = "unhealthy cluster";
  assert.equal(outcomeOf(three, { 2: 6000 }, remove(1n)), unhealthy, "the local member");
  assert.equal(outcomeOf(three, { 2: 6000, 3: 6000 }, remove(1n)), "ok");
  assert.equal(outcomeOf(three, {}, remove(9n)), "ok", "an unknown ID is rejected only when it is applied");
  assert.equal(outcomeOf(three, { 2: 6000, 3: 1000 }, remove(3n)), "ok", "a recently connected target");
  assert.equal(outcomeOf(three, { 2: 6000, 3: 1000 }, remove(2n)), unhealthy);
  assert.equal(outcomeOf(three, { 3: 1000 }, remove(3n)), unhealthy);
  for (const id of [1n, 2n]) assert.equal(outcomeOf(three.slice(0, 2), { 2: 6000 }, remove(id)), "ok");
});

test("without strict checks, any of several voters may be removed", () => {
  const harness = new Harness([member(1n), member(2n, { name: "" })]);
  harness.strict = false;
  harness.subject.remove(1n, harness.recordResult);
  assert.deepEqual([harness.results, harness.proposed.length], [[], 1]);
});

test("does not remove a member for a replacement at its address if there is no room for the learner", () => {
  const harness = new Harness([...three, member(4n, { isLearner: true })]);
  harness.subject.replace(3n, ["http://m3:1"], harness.recordResult);
  assert.deepEqual([harness.results, harness.proposed], [["too many learner members in cluster"], []]);
});
