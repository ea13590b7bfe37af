/** Tests the decisions of several members that survey each other, with symptoms that the test sets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, SeededPrng, silentLogger } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { ErrTimeout } from "../../proto/errors/index.js";
import { RequestField } from "../../proto/index.js";
import { FakePeers } from "../cluster/fake-peers.test-support.js";
import { LeaderTransfer } from "../cluster/leader-transfer.js";
import type { Condition } from "./health.js";
import { PeerSurvey } from "./peer-survey.js";
import { Withdrawal } from "./withdrawal.js";

const sound: Condition = {
  storage: null,
  storageFor: 0,
  isOutOfMemory: false,
  cutOffFor: 0,
  laggingFor: 0,
  frozenFor: 0,
  outOfSpaceFor: 0,
};
const conditions = {
  sound,
  slow: { ...sound, storage: "slow-disk" },
  stalled: { ...sound, storage: "wal-stalled", storageFor: 5 },
  outOfMemory: { ...sound, storage: "wal-stalled", storageFor: 5, isOutOfMemory: true, laggingFor: 1, frozenFor: 1 },
  full: { ...sound, storage: "disk-full", storageFor: 5 },
  stuck: { ...sound, storage: "database-stalled", storageFor: 5, laggingFor: 5, frozenFor: 5 },
  lagging: { ...sound, laggingFor: 5 },
  cutOff: { ...sound, cutOffFor: 5 },
} as const;

const put = EntryBatch.single({
  term: 1,
  index: 2,
  type: EntryType.Normal,
  data: Uint8Array.of(RequestField.Put * 8 + 2),
});

class Members {
  now = 0;
  leader = 0;
  readonly symptoms;
  readonly transfer = { isCommitting: true };
  readonly #transfers: LeaderTransfer[] = [];
  readonly publisher = { isPublished: true };
  readonly all: Withdrawal[];
  /** Pairs of members that cannot reach each other, such as "02". */
  readonly cuts = new Set<string>();
  readonly priorities = new Map<bigint, number>();
  readonly etcdMembers = new Set<number>();
  /** While this is set, requests wait in it for the test to respond. */
  held: FakePeers["pending"] | null = null;

  constructor(count: number, flags: string[] = [], learner = -1) {
    const { config } = loadConfig(flags, {}) as { config: Config };
    const voters = Array.from({ length: count }, (_, i) => ({
      id: BigInt(i),
      name: "",
      peerURLs: [],
      clientURLs: [],
      isLearner: i === learner,
    }));
    const nowMs = (): number => this.now;
    const leader = (): number => this.leader;
    const node = {
      transferee: 0n,
      progress: () => voters.map(({ id }) => ({ id, match: 1, isActive: true })),
      log: { lastIndex: 2 },
      uncommittedEntries: () => [put],
      abdicate: (id: bigint) => (this.leader = Number(id)),
      transferLeadership: (id: bigint) => (this.leader = Number(id)),
    };
    this.symptoms = voters.map(() => ({ condition: sound, isWalSlow: false }));
    this.all = voters.map((self, i) => {
      const view = {
        voters: voters.filter(({ isLearner }) => !isLearner),
        isServingLearner: self.isLearner && config.serveAsLearner,
        others: voters.filter((each) => each !== self),
      };
      const survey = new PeerSurvey({ view, network: this.#networkOf(i), nowMs });
      const isCommitting = (): boolean => this.transfer.isCommitting;
      const raft = {
        // The cast is safe because no other part of the node is used.
        node: node as never,
        commitIndex: 0,
        get lastIndex() {
          return isCommitting() ? 0 : 1;
        },
        get leader() {
          return BigInt(leader());
        },
        get isLeader() {
          return leader() === i;
        },
      };
      const transfer = new LeaderTransfer({
        localId: self.id,
        view: { ...view, members: new Map(), local: self },
        bids: { priorityOf: (id) => this.priorities.get(id) ?? 0 },
        network: { activeSince: () => 0 },
        survey,
        electionMs: config.electionTimeout,
        timeoutMs: 0,
        nowMs,
        logger: silentLogger,
        raft,
        requests: { flush: () => {} },
      });
      this.#transfers.push(transfer);
      return new Withdrawal({
        config,
        view,
        nowMs,
        symptoms: this.symptoms[i]!,
        transfer,
        survey,
        raft,
        barriers: { linearizable: (done) => done(this.#canRead(i) ? null : new ErrTimeout()) },
        publisher: this.publisher,
        logger: silentLogger,
        stateChanged: () => {},
      });
    });
  }

  #networkOf(from: number): FakePeers {
    const isCut = (to: number): boolean => this.cuts.has(`${Math.min(from, to)}${Math.max(from, to)}`);
    const peers = new FakePeers(({ peer, request, respond }) => {
      const to = Number(peer.id);
      if (this.held !== null) this.held.push({ peer, request, respond });
      else if (isCut(to)) respond(null);
      else if (this.etcdMembers.has(to)) respond({ value: request.topic === "health" ? null : false });
      else this.all[to]!.reportHealth((value) => respond({ value }));
    });
    peers.activeSince = (id) => (isCut(Number(id)) ? null : 0);
    return peers;
  }

  #canRead(member: number): boolean {
    const { cutOffFor, laggingFor } = this.symptoms[member]!.condition;
    return cutOffFor + laggingFor === 0;
  }

  set(member: number, condition: keyof typeof conditions): this {
    this.symptoms[member]!.condition = conditions[condition];
    return this;
  }

  /** Starts a drain. The returned list receives its result. */
  drain(member: number): string[] {
    const results: string[] = [];
    this.all[member]!.drain((error) => results.push(error?.message ?? "drained"));
    return results;
  }

  /** Advances the time, and returns each member's reason. */
  after(seconds: number): (string | null)[] {
    for (const end = this.now + 1000 * seconds; this.now < end; this.now += 100)
      for (const [i, each] of this.all.entries()) {
        this.#transfers[i]!.tick(0);
        each.tick();
        this.#transfers[i]!.review(each);
      }
    return this.all.map(({ reason }) => reason);
  }
}

const noneWithdrawn = [null, null, null];

test("a leader with a stalled disk hands over, and withdraws only while it cannot apply entries", () => {
  const members = new Members(3);
  assert.deepEqual([members.set(0, "stalled").after(60), members.leader], [noneWithdrawn, 1]);
  for (let relapse = 0; relapse < 3; relapse++) {
    assert.deepEqual(members.set(0, "outOfMemory").after(0.1), ["wal-stalled", null, null]);
    assert.deepEqual(members.set(0, "stalled").after(0.1), noneWithdrawn);
  }
});

test("a leader with a stalled disk stays while its peers report good health but store no entries", () => {
  const members = new Members(3).set(0, "stalled");
  members.transfer.isCommitting = false;
  assert.deepEqual([members.after(5), members.leader], [noneWithdrawn, 0]);
  members.transfer.isCommitting = true;
  assert.deepEqual([members.after(0.1), members.leader], [noneWithdrawn, 1]);
});

test("a leader with a stalled disk stays if its successor could not be elected without its vote", () => {
  const members = new Members(3).set(0, "stalled");
  members.cuts.add("02").add("12");
  members.after(10);
  assert.equal(members.leader, 0);
});

test("a full leader hands over to a peer with space that cannot finish starting under it", () => {
  const members = new Members(3).set(0, "full").set(1, "full");
  members.publisher.isPublished = false;
  members.after(10);
  assert.equal(members.leader, 2);
});

test("a leader with a stuck database hands over to a peer that is still starting, but not back and forth", () => {
  const members = new Members(2).set(0, "stuck");
  members.publisher.isPublished = false;
  members.after(1);
  assert.equal(members.leader, 1);
  members.leader = 0;
  members.after(5);
  assert.equal(members.leader, 0);
});

test("equally slow members do not take turns as the leader", () => {
  const members = new Members(3);
  for (let turn = 0; turn < 60; turn++) {
    for (const i of [0, 1, 2]) members.set(i, turn === 0 || i === turn % 3 ? "stalled" : "sound");
    for (const i of [2, 1]) members.all[i]!.tick();
    assert.deepEqual([members.after(1), members.leader], [noneWithdrawn, 0]);
  }
});

test("a withdrawn member returns when no peer works any longer", () => {
  const members = new Members(3).set(2, "lagging");
  assert.deepEqual(members.after(1), [null, null, "lagging"]);
  assert.deepEqual(members.set(0, "lagging").set(1, "lagging").after(3), noneWithdrawn);
});

test("a majority is never drained, under random symptoms and drains", () => {
  const prng = new SeededPrng(1);
  for (const count of [1, 2, 3, 4, 5]) {
    const members = new Members(count);
    let peak = 0;
    for (let step = 0; step < 3000; step++) {
      const i = prng.below(count);
      members.set(i, (["stalled", "slow"] as const)[prng.below(12)] ?? "sound");
      if (prng.below(20) === 0) members.all[i]!.drain(() => {});
      else members.all[i]!.undrain();
      peak = Math.max(peak, members.after(prng.below(10) / 10).filter((reason) => reason === "drained").length);
    }
    assert.equal(peak, Math.floor((count - 1) / 2));
  }
});

test("one peer is evidence enough for a member that is cut off, also if that peer runs etcd", () => {
  for (const isEtcd of [false, true]) {
    const members = new Members(3);
    members.cuts.add("02");
    if (isEtcd) members.etcdMembers.add(1);
    assert.deepEqual(members.set(2, "cutOff").after(3.5), [null, null, "cut-off"]);
  }
});

test("an isolated member withdraws only with --withdraw-when-isolated, and never with --auto-withdraw=false", () => {
  const reasonWith = (...flags: string[]): unknown => {
    const members = new Members(3, flags).set(2, "cutOff");
    members.cuts.add("02").add("12");
    return members.after(2)[2];
  };
  assert.equal(reasonWith(), null);
  assert.equal(reasonWith("--withdraw-when-isolated"), "isolated");
  assert.equal(reasonWith("--withdraw-when-isolated", "--auto-withdraw=false"), null);
});

test("a slow leader hands over to a member that is not drained, and stays in service", () => {
  const members = new Members(3);
  const results: unknown[] = [];
  for (const i of [1, 2]) {
    members.all[i]!.drain((error) => results.push(error?.message));
    members.after(1);
  }
  assert.deepEqual(results, [undefined, "etcdserver: unhealthy cluster"]);
  assert.deepEqual([members.set(0, "slow").after(1), members.leader], [[null, "drained", null], 2]);
});

test("a full member concludes that no quorum has space only from its peers' own reports", () => {
  const members = new Members(5).set(3, "full").set(4, "full").set(1, "lagging");
  const verdictAfter = (seconds: number): boolean | null => (members.after(seconds), members.all[4]!.isQuorumFull);
  assert.deepEqual([verdictAfter(0), verdictAfter(0.1)], [null, false]);
  members.set(2, "stalled");
  assert.equal(verdictAfter(10), false);
  members.set(2, "full").cuts.add("24");
  assert.equal(verdictAfter(10), false);
  members.cuts.clear();
  assert.equal(verdictAfter(1), true);
  members.cuts.add("04").add("14").add("24").add("34");
  assert.equal(verdictAfter(1), false);
  for (const count of [1, 2]) assert.equal(new Members(count).all[0]!.isQuorumFull, true);
});

test("a leader that commits nothing gives up only if a quorum reports full disks, and knows when that ends", () => {
  const members = new Members(3).set(1, "full").set(2, "full");
  const stateAfter = (seconds: number) => (members.after(seconds), [members.leader, members.all[0]!.arePeersFull]);
  members.transfer.isCommitting = false;
  members.cuts.add("02");
  assert.deepEqual(stateAfter(6), [0, false]);
  members.cuts.clear();
  // Otherwise the successor would hand leadership back at once.
  members.set(0, "lagging");
  assert.deepEqual(stateAfter(1), [1, true]);
  members.transfer.isCommitting = true;
  members.set(0, "sound");
  assert.deepEqual(stateAfter(10), [0, true]);
  members.set(2, "sound");
  assert.deepEqual(stateAfter(1), [0, false]);
});

test("a drain fails if the quorum would depend on a peer whose WAL has stalled", () => {
  const members = new Members(3).set(1, "stalled");
  let result: string | undefined;
  members.all[2]!.drain((error) => (result = error?.message));
  assert.deepEqual([members.after(1), result], [noneWithdrawn, "etcdserver: unhealthy cluster"]);
});

test("a drain waits for connected peers whose responses time out or take over a second", () => {
  const members = new Members(3);
  const results = members.drain(2);
  members.held = [];
  for (const response of [null, { value: "healthy" }] as const) {
    members.after(1.4);
    for (const { respond } of members.held.splice(0)) respond(response);
  }
  members.after(0.1);
  assert.deepEqual(results, ["drained"]);
});

test("a drain fails at once without a peer's connection, and that failure does not decide the next drain", () => {
  const members = new Members(3);
  members.cuts.add("12");
  const first = members.drain(2);
  members.after(0.1);
  members.cuts.clear();
  const second = members.drain(2);
  members.after(1);
  assert.deepEqual([first, second], [["etcdserver: unhealthy cluster"], ["drained"]]);
});

test("a repeated drain that fails does not undo the first", () => {
  const members = new Members(3);
  members.drain(2);
  members.after(1);
  members.leader = 2;
  members.cuts.add("02").add("12");
  const results = members.drain(2);
  assert.equal(members.after(1)[2], "drained");
  assert.match(results.join(), /leader transfer took too long/);
});

test("a member does not withdraw just after a long partition has healed", () => {
  const members = new Members(3).set(2, "cutOff");
  members.cuts.add("02").add("12");
  members.after(30);
  members.cuts.clear();
  assert.deepEqual(members.after(2), noneWithdrawn);
});

test("a full learner never needs the alarm, even if it reaches no voter", () => {
  const members = new Members(2, [], 1).set(1, "full");
  members.cuts.add("01");
  members.after(10);
  assert.equal(members.all[1]!.isQuorumFull, false);
});

test("a sick leader prefers a successor with a priority, unless that one is sick too", () => {
  const successorIf = (condition: keyof typeof conditions): number => {
    const members = new Members(3).set(2, condition);
    members.priorities.set(2n, 1);
    members.after(1);
    members.set(0, "slow").after(1);
    return members.leader;
  };
  assert.deepEqual([successorIf("sound"), successorIf("slow")], [2, 1]);
});

test("a member is not fit to lead while it has a problem, or just after one", () => {
  for (const condition of ["slow", "stalled", "full", "lagging", "cutOff"] as const) {
    const members = new Members(3);
    const isFitAfter = (seconds: number): boolean => (members.after(seconds), members.all[2]!.isFitToLead);
    assert.equal(isFitAfter(1), true);
    members.set(2, condition);
    assert.equal(isFitAfter(1), false, condition);
    members.set(2, "sound");
    assert.deepEqual([isFitAfter(0.1), isFitAfter(4)], [false, true], condition);
    members.all[2]!.drain(() => {});
    assert.deepEqual([isFitAfter(0), isFitAfter(60)], [false, false]);
  }
});

test("a serving learner withdraws when it is isolated, or reaches only voters that are cut off", () => {
  const reasonOf = (flags: string[], cuts: readonly string[]): string | null | undefined => {
    const members = new Members(4, flags, 3).set(2, "cutOff").set(3, "cutOff");
    for (const cut of cuts) members.cuts.add(cut);
    return members.after(5)[3];
  };
  for (const cuts of [
    ["03", "13", "23"],
    ["03", "13"],
  ])
    assert.deepEqual([reasonOf([], cuts), reasonOf(["--serve-as-learner"], cuts)], [null, "isolated"]);
});
