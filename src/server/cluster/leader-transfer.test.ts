/** Tests when and to which member a leader transfers leadership, with a fake Raft node and fake peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import type { Member } from "../../state/membership/index.js";
import type { MemberProgress } from "../../raft/index.js";
import { PeerSurvey } from "../withdrawal/peer-survey.js";
import { ClusterView } from "./cluster-view.js";
import { FakePeers } from "./fake-peers.test-support.js";
import { LeaderTransfer } from "./leader-transfer.js";

class Harness {
  now = 0;
  lead = 1n;
  steppedDown = 0;
  drained = 0n;
  hung = 0n;
  readonly transfers: bigint[] = [];
  readonly active = new Map<bigint, number>();
  readonly priorities = new Map<bigint, number>();
  followers: MemberProgress[] = [];
  readonly log = { commitIndex: 10, lastIndex: 10 };
  readonly subject: LeaderTransfer;
  readonly view: ClusterView;
  readonly survey: PeerSurvey;
  #transferEndMs = 0;

  /** Member 1 is the leader. The learners have the highest IDs. */
  constructor(voters: number, learners = 0) {
    const members = Array.from({ length: voters + learners }, (_, i): Member => {
      return { id: BigInt(i + 1), name: "m", peerURLs: [], clientURLs: [], isLearner: i >= voters };
    });
    this.followers = members.map(({ id, isLearner }) => ({
      id,
      match: id === 1n ? 9 : 10,
      next: 11,
      mode: "pipelining",
      isLearner,
      isActive: true,
    }));
    const downgrade = { enabled: false, targetVersion: "" };
    const transferee = (): bigint => (this.now < this.#transferEndMs ? this.transfers.at(-1)! : 0n);
    const node = {
      progress: () => this.followers,
      get transferee() {
        return transferee();
      },
      transferLeadership: (to: bigint) => {
        this.transfers.push(to);
        this.#transferEndMs = this.now + 1000;
      },
      abdicate: () => assert.fail("no follower is full"),
      stepDown: () => {
        this.steppedDown++;
        this.lead = 0n;
      },
    };
    const peers = new FakePeers(({ peer, respond }) =>
      peer.id === this.hung ? undefined : respond({ value: peer.id === this.drained ? "withdrawn" : "healthy" }),
    );
    this.view = new ClusterView(1n, { members, removedMembers: [], clusterVersion: "3.7.0", downgrade });
    this.survey = new PeerSurvey({ view: this.view, network: peers, nowMs: () => this.now });
    this.subject = new LeaderTransfer({
      localId: 1n,
      view: this.view,
      bids: { priorityOf: (id) => this.priorities.get(id) ?? 0 },
      network: { activeSince: (id) => this.active.get(id) ?? null },
      survey: this.survey,
      electionMs: 1000,
      timeoutMs: 7000,
      nowMs: () => this.now,
      logger: silentLogger,
      raft: Object.defineProperty(Object.assign(this.log, { leader: 0n, node }), "leader", { get: () => this.lead }),
      requests: { flush: () => {} },
    });
  }

  /** Advances time with a stalled disk. */
  stall(milliseconds: number): void {
    for (const end = this.now + milliseconds; this.now < end; this.now += 100) {
      this.subject.tick(this.now);
      this.subject.review();
    }
  }

  /** Lets a replacement demote the leader. */
  demote(): void {
    this.view.setMembers([{ ...this.view.local!, isLearner: true, replacedBy: 2n }, ...this.view.others]);
    this.subject.review();
  }
}

test("on a stalled disk, tries the voter with the longest log, then the next, then steps down", () => {
  const harness = new Harness(3, 1);
  harness.followers[2] = { ...harness.followers[2]!, match: 20 };
  harness.followers[3] = { ...harness.followers[3]!, match: 30 };
  harness.stall(2100);
  assert.deepEqual(harness.transfers, []);
  harness.stall(100);
  assert.deepEqual(harness.transfers, [3n]);
  harness.stall(900);
  assert.deepEqual(harness.transfers, [3n], "one at a time");
  harness.stall(200);
  assert.deepEqual(harness.transfers, [3n, 2n]);
  harness.stall(1000);
  assert.equal(harness.steppedDown, 1);
});

test("a stalled leader stays if the other voters cannot form a quorum", () => {
  const harness = new Harness(3);
  harness.followers[1] = { ...harness.followers[1]!, isActive: false };
  harness.stall(10_000);
  assert.deepEqual([harness.transfers.length, harness.steppedDown], [0, 0]);
  const alone = new Harness(1);
  alone.stall(10_000);
  assert.deepEqual([alone.transfers.length, alone.steppedDown], [0, 0]);
});

test("after a long stall, a leader steps down if a voter that it does not reach could complete a quorum", () => {
  for (const [isActive, otherMatch, steppedDown] of [
    [false, 10, 1],
    [false, 9, 0],
    [true, 10, 0],
  ] as const) {
    const harness = new Harness(3);
    harness.active.set(2n, 0).set(3n, 0);
    harness.followers[1] = { ...harness.followers[1]!, isActive, match: 9 };
    harness.followers[2] = { ...harness.followers[2]!, match: otherMatch };
    harness.stall(11_000);
    assert.deepEqual([harness.transfers, harness.steppedDown], [[], steppedDown]);
  }
});

test("a stalled leader stays if the disks of its followers have stalled too", () => {
  const harness = new Harness(3);
  harness.followers = harness.followers.map((follower) => ({ ...follower, match: 9 }));
  harness.stall(10_000);
  assert.deepEqual([harness.transfers.length, harness.steppedDown], [0, 0]);
});

test("a stalled leader stays while the disk of a follower has stalled after its own", () => {
  const harness = new Harness(3);
  harness.log.lastIndex = 12;
  harness.followers[2] = { ...harness.followers[2]!, match: 12 };
  harness.stall(10_000);
  assert.deepEqual([harness.transfers.length, harness.steppedDown], [0, 0]);
  harness.followers[1] = { ...harness.followers[1]!, match: 11 };
  harness.log.commitIndex = 11;
  harness.stall(100);
  assert.deepEqual(harness.transfers, [3n]);
});

test("a leader that shuts down transfers to the longest-connected voter, then lingers briefly", () => {
  const harness = new Harness(3, 1);
  const results: (string | null)[] = [];
  const leave = (): void => harness.subject.transferBeforeShutdown((error) => results.push(error?.message ?? null));
  leave();
  assert.deepEqual(results, ["etcdserver: unhealthy cluster"]);
  for (const [id, since] of [
    [2n, 500],
    [3n, 400],
    [4n, 100],
  ] as const)
    harness.active.set(id, since);
  leave();
  assert.deepEqual(harness.transfers, [3n]);
  assert.equal(results.length, 1);
  harness.lead = 3n;
  harness.subject.leaderChanged();
  harness.subject.tick(0);
  assert.equal(results.length, 1);
  harness.subject.tick(0);
  assert.deepEqual(results.slice(1), [null]);
  leave();
  assert.deepEqual(results.slice(1), [null, null]);
  harness.lead = 1n;
  leave();
  harness.now = 8000;
  harness.subject.tick(0);
  assert.equal(results.at(-1), "etcdserver: request timed out, leader transfer took too long");
});

test("MoveLeader requires the leader and a voting target, and completes immediately if the target is the leader", () => {
  const harness = new Harness(2, 1);
  const results: (string | null)[] = [];
  for (const id of [9n, 3n, 1n, 2n]) harness.subject.moveLeader(id, (error) => results.push(error?.message ?? null));
  const bad = "etcdserver: bad leader transferee";
  assert.deepEqual(results, [bad, bad, null]);
  harness.lead = 2n;
  harness.subject.leaderChanged();
  harness.subject.moveLeader(1n, (error) => results.push(error?.message ?? null));
  assert.deepEqual(results.slice(3), [null, "etcdserver: not leader"]);
});

test("MoveLeader has no server-side timeout, and a canceled call gets no response", () => {
  const harness = new Harness(3);
  const results: (string | null)[] = [];
  harness.subject.moveLeader(2n, (error) => results.push(error?.message ?? null));
  const cancel = harness.subject.moveLeader(2n, () => results.push("canceled"));
  harness.now = 3_600_000;
  harness.subject.tick(0);
  assert.deepEqual(results, []);
  cancel();
  harness.lead = 2n;
  harness.subject.leaderChanged();
  assert.deepEqual(results, [null]);
});

test("a leader that shuts down prefers the connected voter with the highest priority", () => {
  const harness = new Harness(4);
  harness.active.set(2n, 100).set(3n, 200);
  harness.priorities.set(3n, 1).set(4n, 2);
  harness.subject.transferBeforeShutdown(() => {});
  harness.drained = 3n;
  harness.subject.transferBeforeShutdown(() => {});
  assert.deepEqual(harness.transfers, [3n, 2n]);
});

for (const [motive, leave] of Object.entries<(harness: Harness) => void>({
  "is demoted": (harness) => harness.demote(),
  "shuts down": ({ subject }) => subject.transferBeforeShutdown(() => {}),
  "has a hung WAL": (harness) => harness.stall(2200),
  "is drained": ({ subject }) =>
    subject.review({ ailment: { reason: "drained", hasWithdrawn: false }, blockingFollowers: [] }),
})) {
  test(`a leader that ${motive} avoids a drained member, and prefers a priority to a longer Raft log`, () => {
    for (const [priority, successor] of [
      [0, 3n],
      [1, 4n],
    ] as const) {
      const harness = new Harness(4);
      harness.active.set(2n, 100).set(3n, 200).set(4n, 300);
      harness.followers = harness.followers.map((each, i) => ({ ...each, match: [9, 30, 20, 10][i]! }));
      harness.priorities.set(2n, 2 * priority).set(4n, priority);
      harness.drained = 2n;
      harness.survey.poll();
      leave(harness);
      assert.deepEqual(harness.transfers, [successor]);
    }
  });
}

test("a demoted leader asks one responsive voter, and then steps down", () => {
  const harness = new Harness(4);
  harness.followers[1] = { ...harness.followers[1]!, isActive: false };
  harness.demote();
  harness.stall(1000);
  assert.deepEqual([harness.transfers, harness.steppedDown], [[3n], 0]);
  harness.stall(100);
  assert.deepEqual([harness.transfers, harness.steppedDown], [[3n], 1]);
});

test("a shutdown waits only briefly for the health report of a hung peer, and then avoids it", () => {
  const harness = new Harness(3);
  harness.active.set(2n, 100).set(3n, 200);
  harness.hung = 2n;
  harness.subject.transferBeforeShutdown(() => {});
  harness.stall(300);
  assert.deepEqual(harness.transfers, [3n]);
});

test("a shutdown continues once any other member leads, but MoveLeader waits for its target", () => {
  const harness = new Harness(3);
  const results: unknown[] = [];
  harness.active.set(2n, 100);
  harness.subject.moveLeader(2n, () => results.push("moved"));
  harness.subject.transferBeforeShutdown((error) => results.push(error));
  for (const [lead, expected] of [
    [0n, []],
    [3n, [null]],
  ] as const) {
    harness.lead = lead;
    harness.subject.leaderChanged();
    harness.stall(200);
    assert.deepEqual(results, expected);
  }
});

test("a full leader hands over to voters that it reaches only through a relay", () => {
  const harness = new Harness(3);
  harness.subject.review({ ailment: { reason: "disk-full", hasWithdrawn: false }, blockingFollowers: [] });
  assert.deepEqual(harness.transfers, [2n]);
});

test("a leader that a full follower blocks steps down only if the other voters may be a quorum", () => {
  for (const [voters, steppedDown] of [
    [3, 0],
    [5, 1],
  ] as const) {
    const harness = new Harness(voters);
    harness.active.set(2n, 0).set(5n, 0);
    harness.followers = harness.followers.map((each) => ({ ...each, isActive: harness.active.has(each.id) }));
    harness.subject.review({ ailment: null, blockingFollowers: [2n] });
    assert.equal(harness.steppedDown, steppedDown);
  }
});
