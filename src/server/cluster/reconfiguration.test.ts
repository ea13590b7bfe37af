/** Tests the checks of membership changes and replacements, with a fake Raft node, apply thread and peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { checkTable, columnsOf } from "../../platform/base/table.test-support.js";
import { parseConfChangeContext, successorIdOf, type Member } from "../../state/membership/index.js";
import type { MemberProgress } from "../../raft/index.js";
import type { Barriers } from "../requests/barriers.js";
import { FakePeers } from "./fake-peers.test-support.js";
import { ClusterView } from "./cluster-view.js";
import type { ConfChangeDone, ConfChangeProposal } from "./conf-changes.js";
import { LeaderCalls } from "../requests/leader-calls.js";
import { Reconfiguration } from "./reconfiguration.js";
import { Replacements } from "./replacements.js";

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
  readonly view: ClusterView;

  constructor(members: readonly Member[]) {
    const downgrade = { enabled: false, targetVersion: "" };
    this.view = new ClusterView(1n, { members, removedMembers: [], clusterVersion: "3.7.0", downgrade });
  }

  readonly recordResult: ConfChangeDone = ({ error }) =>
    void this.results.push(error?.message.replace("etcdserver: ", "") ?? "ok");

  propose(change: ConfChangeProposal, done: ConfChangeDone): () => void {
    this.proposed.push({ change, done });
    return () => {};
  }

  get replacements(): Replacements {
    const { view, peers: network, subject: reconfiguration } = this;
    return new Replacements({ localId: 1n, learnersMax: 1, view, network, confChanges: this, reconfiguration });
  }

  get subject(): Reconfiguration {
    const { view } = this;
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
      confChanges: this,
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

test("a learner that asks for its own promotion requires the leader to check its readiness", () => {
  const harness = new Harness([member(1n, { isLearner: true }), member(2n)]);
  harness.isLeader = false;
  harness.subject.promote(1n, harness.recordResult);
  assert.deepEqual(harness.peers.pending[0]!.request, { topic: "promote", id: 1n, token: undefined, ifReady: true });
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

test("checks removals as in the table", () =>
  checkTable("server/cluster/removal", (input) => {
    const [states = [], [id, mode] = [], [oldId, newId] = []] = columnsOf(input);
    const members = states.map((state, i) =>
      member(BigInt(i + 1), {
        isLearner: state.endsWith("learner"),
        ...(/unstarted|nameless/.test(state) && { name: "" }),
        ...(Number(oldId) === i + 1 && { replacedBy: BigInt(newId!) }),
      }),
    );
    const harness = new Harness(members);
    harness.strict = mode !== "lax";
    for (const [i, state] of states.entries())
      if (i > 0 && /up|recent|nameless/.test(state))
        harness.peers.active.set(BigInt(i + 1), harness.now - (state === "recent" ? 5000 : 5001));
    remove(BigInt(id!))(harness);
    return [...harness.results, ...harness.proposed.map(() => "proposed")].join();
  }));

const tooMany = "too many learner members in cluster";
const replica = member(4n, { isLearner: true });
const contextOf = (harness: Harness) => parseConfChangeContext(harness.proposed.at(-1)!.change.context);

/** Returns a harness whose peers with these IDs are healthy, and run this release. */
function withPeers(members: readonly Member[], ...ids: bigint[]): Harness {
  const harness = new Harness(members);
  for (const id of ids) {
    harness.peers.active.set(id, 0);
    harness.peers.support.set(id, true);
  }
  return harness;
}

function replace(harness: Harness, ID: bigint, url: string, inPlace = false): void {
  harness.replacements.start({ ID, peerURLs: [url], inPlace }, harness.recordResult);
}

test("checks the limit of learners before proposing, and states it in the entry", () => {
  const harness = withPeers([...three, replica], 2n, 3n);
  add(true)(harness);
  assert.equal(contextOf(harness).maxLearners, 1);
  assert.match(harness.proposed[0]!.change.validate!()!.message, /too many learner/);
});

test("removes no member for a replacement or a rejoin if a peer would reject the learner", () => {
  const harness = new Harness([...three, replica]);
  harness.peers.active.set(2n, 0);
  replace(harness, 3n, "http://m3:1");
  harness.replacements.rejoin({ peerURLs: ["http://m3:1"], formerId: 3n }, harness.recordResult);
  assert.deepEqual([harness.results, harness.proposed], [[tooMany, tooMany], []]);
});

test("a read replica, even one that is down, prevents neither a replacement nor a rejoin", () => {
  const harness = withPeers([...three, replica], 2n);
  replace(harness, 3n, "http://n:1");
  assert.ok(contextOf(harness).maxLearners! >= 2);
  harness.replacements.rejoin({ peerURLs: ["http://m3:1"], formerId: 3n }, harness.recordResult);
  const members = [member(1n), member(2n), replica];
  harness.view.setMembers(members);
  harness.proposed[1]!.done({ members, error: null });
  assert.deepEqual([harness.results, harness.proposed[2]!.change.validate!()], [[], null]);
});

test("a repeated replacement of a removed member accepts only its own successor, and only while that runs", () => {
  const url = "http://n:1";
  const successor = member(successorIdOf(3n, [url], new Set()), { peerURLs: [url] });
  const harness = withPeers(three, 2n);
  harness.view.setMembers([member(1n), member(2n), successor, replica]);
  for (const each of ["http://m2:1", "http://m4:1", "http://unused:1", url]) replace(harness, 3n, each);
  assert.match(harness.results.pop()!, /already been replaced by \w+, which is not responding/);
  assert.deepEqual(harness.results.splice(0), Array(3).fill("member not found"));
  harness.peers.active.set(successor.id, 0);
  replace(harness, 3n, url);
  assert.deepEqual([harness.results, harness.proposed], [["ok"], []]);
});

test("continues a replacement in place that was interrupted after the removal, even next to a read replica", () => {
  const harness = withPeers(three, 2n);
  harness.view.setMembers([...three.slice(0, 2), replica]);
  harness.view.lastChange = { nodeId: 3n, context: null };
  replace(harness, 3n, "http://m3:1", true);
  assert.equal(contextOf(harness).member.id, successorIdOf(3n, ["http://m3:1"], new Set()));
  assert.equal(harness.proposed[0]!.change.validate!(), null);
});

test("abandons a replacement only while the new member is a learner", () => {
  const old = member(3n, { replacedBy: 4n });
  const harness = withPeers([member(1n), member(2n), old, replica], 2n, 3n, 4n);
  harness.isLeader = false;
  harness.replacements.abandon(3n, harness.recordResult);
  const { nodeId, validate } = harness.proposed[0]!.change;
  assert.deepEqual([nodeId, contextOf(harness).onlyIfLearner, validate!()], [4n, true, null]);
  harness.peers.support.set(2n, false);
  assert.match(validate!()!.message, /not leader/, "that peer would ignore the condition");
  harness.view.setMembers([member(1n), member(2n), member(4n)]);
  assert.match(validate!()!.message, /no replacement to abandon/);
  harness.replacements.abandon(3n, harness.recordResult);
  assert.match(harness.results.join(), /no replacement to abandon/);
});

test("the removal for a rejoin names the successor, unless a peer runs etcd", () => {
  const harness = withPeers(three, 2n);
  harness.replacements.rejoin({ peerURLs: ["http://m3:1"], formerId: 3n }, harness.recordResult);
  const { member: successor, replaces } = contextOf(harness);
  assert.deepEqual([successor.id, replaces], [successorIdOf(3n, ["http://m3:1"], new Set()), 3n]);
  harness.peers.support.set(2n, false);
  harness.replacements.rejoin({ peerURLs: ["http://m3:1"], formerId: 3n }, harness.recordResult);
  assert.equal(harness.proposed[1]!.change.context.length, 0);
});

test("the removal of a replacement's new member that has lost its data names the next one", () => {
  const url = "http://n:1";
  const lost = member(successorIdOf(3n, [url], new Set()), { peerURLs: [url], isLearner: true });
  const harness = withPeers([member(1n), member(2n), member(3n, { replacedBy: lost.id }), lost], 2n, 3n);
  harness.replacements.rejoin({ peerURLs: [url], formerId: lost.id }, harness.recordResult);
  const context = contextOf(harness);
  const nextId = successorIdOf(3n, [url], new Set([lost.id]));
  assert.deepEqual([context.member.id, context.replaces, context.onlyIfLearner], [nextId, 3n, true]);
  harness.view.setMembers(three);
  harness.view.lastChange = { nodeId: lost.id, context };
  replace(harness, lost.id, url, true);
  assert.deepEqual(harness.results, ["member not found"], "--resume finds no voter's place to fill");
  harness.proposed[0]!.done({ members: three, error: null });
  assert.equal(contextOf(harness).member.id, nextId);
});

test("removes its learner again if another replacement was committed first", () => {
  const harness = withPeers(three, 2n, 3n);
  replace(harness, 3n, "http://n:1");
  const learner = contextOf(harness).member;
  const members = [member(1n), member(2n, { replacedBy: 4n }), member(3n), replica, learner];
  harness.view.setMembers(members);
  harness.proposed[0]!.done({ members, error: null });
  assert.equal(harness.proposed[1]?.change.nodeId, learner.id);
  harness.proposed[1].done({ members, error: null });
  assert.match(harness.results.join(), /a member is being replaced/);
});

test("--resume adds a member only if nothing has followed the removal", () => {
  const named = member(successorIdOf(3n, ["http://m3:1"], new Set()), { peerURLs: ["http://m3:1"] });
  const cases = {
    "the removal names a successor at another URL": [
      [],
      { nodeId: 3n, context: { member: named, isPromote: false, replaces: 3n } },
    ],
    "the member has rejoined": [[named], { nodeId: named.id, context: null }],
    "a member was added by hand": [[member(9n)], { nodeId: 9n, context: null }],
    "a snapshot hides the last change": [[member(9n)], null],
  } as const;
  for (const [name, [added, lastChange]] of Object.entries(cases)) {
    const harness = withPeers(three, 2n);
    harness.view.setMembers([member(1n), member(2n), ...added]);
    harness.view.lastChange = lastChange;
    replace(harness, 3n, "http://n:1", true);
    assert.deepEqual([harness.results, harness.proposed], [["member not found"], []], name);
  }
});

test("a rejoin removes only the member that it names, and none that runs or is being replaced", () => {
  const rejoin = (harness: Harness, formerId: bigint): unknown => {
    harness.replacements.rejoin({ peerURLs: ["http://m3:1"], formerId }, harness.recordResult);
    assert.deepEqual(harness.proposed, []);
    return harness.results.join();
  };
  assert.equal(rejoin(withPeers(three, 2n), 9n), "ok");
  assert.equal(rejoin(withPeers(three.slice(0, 2), 2n), 3n), "member not found");
  assert.match(String(rejoin(withPeers(three, 2n, 3n), 3n)), /running/);
  const replaced = [member(1n), member(2n), member(3n, { replacedBy: 4n }), replica];
  assert.match(String(rejoin(withPeers(replaced, 2n), 3n)), /being replaced/);
});
