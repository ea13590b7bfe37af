/** etcd's checks at the member that is asked, with a stand-in for Raft, apply and the other members. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import type { Member } from "../../state/membership/index.js";
import type { Status } from "../../raft/index.js";
import type { Barriers } from "../requests/barriers.js";
import { AskedPeers } from "./asked-peers.test-support.js";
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

class Rig {
  now = 100_000;
  leads = true;
  strict = true;
  readonly others = new AskedPeers();
  readonly matches = new Map<bigint, number>([[1n, 100]]);
  readonly proposed: { change: ConfChangeProposal; done: ConfChangeDone }[] = [];
  readonly results: string[] = [];
  readonly #members: readonly Member[];

  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  readonly note: ConfChangeDone = ({ error }) =>
    void this.results.push(error?.message.replace("etcdserver: ", "") ?? "ok");

  get subject(): Reconfiguration {
    const downgrade = { enabled: false, targetVersion: "" };
    const state = { members: this.#members, removedMembers: [], clusterVersion: "3.7.0", downgrade };
    const view = new ClusterView(1n, state);
    const nowMs = (): number => this.now;
    const progress = [...this.matches].map(([id, match]) => ({ id, match }));
    const node = { status: () => ({ progress }) as unknown as Status };
    const raft = Object.defineProperty({ isLeader: true, leader: 2n, node }, "isLeader", { get: () => this.leads });
    return new Reconfiguration({
      localId: 1n,
      strict: this.strict,
      view,
      network: this.others,
      // The rig is never behind.
      barriers: { applied: (done) => done(null) } as Barriers,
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
  const rig = new Rig(three);
  rig.others.active.set(2n, rig.now - 6000);
  rig.subject.add(["http://n:1"], false, rig.note);
  assert.deepEqual(rig.results, ["unhealthy cluster"]);
  rig.others.active.set(3n, rig.now - 4000);
  rig.subject.add(["http://n:1"], false, rig.note);
  assert.equal(rig.proposed.length, 0, "not long enough");
  rig.others.active.set(3n, rig.now - 6000);
  rig.subject.add(["http://n:1"], false, rig.note);
  assert.equal(rig.proposed.length, 1);
  rig.strict = false;
  rig.others.active.clear();
  rig.subject.add(["http://n:1"], false, rig.note);
  assert.equal(rig.proposed.length, 2, "no health check without --strict-reconfig-check");
});

test("members that never started do not count toward the quorum", () => {
  const rig = new Rig([member(1n), member(2n, { name: "" })]);
  rig.subject.add(["http://n:1"], false, rig.note);
  rig.subject.remove(1n, rig.note);
  assert.deepEqual(rig.results, [notEnough, notEnough]);
});

test("a removal must leave a working quorum; unreachable members and learners may always be removed", () => {
  const rig = new Rig([...three, member(4n, { isLearner: true })]);
  rig.others.active.set(2n, rig.now - 6000);
  rig.subject.remove(2n, rig.note);
  assert.deepEqual(rig.results, ["unhealthy cluster"]);
  rig.subject.remove(3n, rig.note);
  rig.subject.remove(4n, rig.note);
  assert.deepEqual(
    rig.proposed.map(({ change }) => change.nodeId),
    [3n, 4n],
  );
});

test("never removes the last voter, even without strict checks, because no member could apply that", () => {
  const rig = new Rig([member(1n), member(4n, { isLearner: true })]);
  rig.strict = false;
  rig.subject.remove(1n, rig.note);
  assert.deepEqual(rig.results, [notEnough]);
});

test("rejects invalid peer URLs in an update, because they would crash etcd members", () => {
  const rig = new Rig(three);
  for (const urls of [[], ["http://a:1/"], ["nonsense"]]) rig.subject.update(2n, urls, rig.note);
  assert.deepEqual(rig.results, Array(3).fill("given member URLs are invalid"));
  rig.subject.update(2n, ["http://b:1", "http://a:1"], rig.note);
  const { context } = rig.proposed[0]!.change;
  assert.equal(Buffer.from(context).toString(), '{"id":2,"peerURLs":["http://b:1","http://a:1"]}');
});

test("promotes a learner once it has 90% of the leader's log", () => {
  const rig = new Rig([member(1n), member(4n, { isLearner: true })]);
  rig.subject.promote(4n, rig.note);
  rig.matches.set(4n, 89);
  rig.subject.promote(4n, rig.note);
  assert.deepEqual(rig.results, ["member not found", "can only promote a learner member which is in sync with leader"]);
  rig.matches.set(4n, 90);
  rig.subject.promote(4n, rig.note);
  assert.equal(rig.proposed.length, 1);
});

test("promotes a learner only if a quorum of the enlarged cluster has started, unless strict checks are off", () => {
  const rig = new Rig([
    member(1n),
    member(2n, { name: "" }),
    member(3n, { name: "" }),
    member(4n, { isLearner: true }),
  ]);
  rig.matches.set(4n, 100);
  rig.subject.promote(4n, rig.note);
  assert.deepEqual([rig.results, rig.proposed.length], [[notEnough], 0]);
  rig.strict = false;
  rig.subject.promote(4n, rig.note);
  assert.equal(rig.proposed.length, 1);
  const started = new Rig([member(1n), member(2n), member(3n, { name: "" }), member(4n, { isLearner: true })]);
  started.matches.set(4n, 100);
  started.subject.promote(4n, started.note);
  assert.deepEqual([started.results, started.proposed.length], [[], 1], "the learner counts as started");
});

test("a follower forwards a promotion to the leader and returns its response", () => {
  const rig = new Rig([...three, member(4n, { isLearner: true })]);
  rig.leads = false;
  rig.subject.promote(4n, rig.note, "a.1");
  assert.equal(rig.proposed.length, 0);
  const { question, answer } = rig.others.open[0]!;
  assert.deepEqual(question, { topic: "promote", id: 4n, token: "a.1" });
  answer({ value: [] });
  answer(null);
  assert.deepEqual(rig.results, ["ok"]);
});
