/** Tests the decisions of several members that survey each other, with symptoms that the test sets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng, silentLogger } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { FakePeers } from "../cluster/fake-peers.test-support.js";
import { PeerSurvey } from "./peer-survey.js";
import type { Symptom } from "./symptoms.js";
import { Withdrawal } from "./withdrawal.js";

class Members {
  now = 0;
  leader = 0;
  readonly symptoms;
  readonly all: Withdrawal[];
  /** Pairs of members that cannot reach each other, such as "02". */
  readonly cuts = new Set<string>();
  readonly etcdMembers = new Set<number>();

  constructor(count: number, flags: string[] = []) {
    const { config } = loadConfig(flags, {}) as { config: Config };
    const voters = Array.from({ length: count }, (_, i) => ({
      id: BigInt(i),
      name: "",
      peerURLs: [],
      clientURLs: [],
      isLearner: false,
    }));
    const nowMs = (): number => this.now;
    const leader = (): number => this.leader;
    const node = {
      status: () => ({ progress: voters.map(({ id }) => ({ id, match: 1 })) }),
      transferLeader: (id: bigint) => (this.leader = Number(id)),
    };
    this.symptoms = voters.map(() => ({
      current: null as Symptom | null,
      emerging: null as Symptom | null,
      canServe: true,
      isStorageSlow: false,
      isSlowLeader: false,
    }));
    this.all = voters.map((self, i) => {
      const view = { voters, others: voters.filter((each) => each !== self) };
      return new Withdrawal({
        config,
        view,
        nowMs,
        symptoms: this.symptoms[i]!,
        survey: new PeerSurvey({ view, network: this.#networkOf(i), nowMs }),
        // The casts are safe because no other part of these is used.
        raft: {
          node: node as never,
          get isLeader() {
            return leader() === i;
          },
        },
        requests: { reads: { failCalls: () => {} } as never, flush: () => {}, confirmLeadership: () => {} },
        barriers: { linearizable: (done) => done(null) },
        publisher: { isPublished: true },
        logger: silentLogger,
        stateChanged: () => {},
      });
    });
  }

  #networkOf(from: number): FakePeers {
    return new FakePeers(({ peer, request, respond }) => {
      const to = Number(peer.id);
      if (this.cuts.has(`${Math.min(from, to)}${Math.max(from, to)}`)) respond(null);
      else if (this.etcdMembers.has(to)) respond({ value: request.topic === "health" ? null : false });
      else this.all[to]!.reportHealth((value) => respond({ value }));
    });
  }

  set(member: number, symptom: Symptom | null): this {
    Object.assign(this.symptoms[member]!, {
      current: symptom,
      emerging: symptom,
      isStorageSlow: (symptom ?? "cut-off") !== "cut-off",
    });
    return this;
  }

  /** Advances the time, and returns each member's reason. */
  after(seconds: number): (string | null)[] {
    for (const end = this.now + 1000 * seconds; this.now < end; this.now += 100)
      for (const each of this.all) each.tick();
    return this.all.map(({ reason }) => reason);
  }
}

const noneWithdrawn = [null, null, null];

test("a sick leader withdraws and hands over, and stays away longer after each relapse", () => {
  const members = new Members(3);
  for (const seconds of [5, 10, 20, 40, 80, 80]) {
    assert.deepEqual(members.set(0, "wal-stalled").after(0.5), ["wal-stalled", null, null]);
    assert.equal(members.set(0, null).after(seconds - 0.5)[0], "wal-stalled");
    assert.deepEqual(members.after(1), noneWithdrawn);
  }
  assert.equal(members.leader, 1);
});

test("no member withdraws if all are sick, even in turns", () => {
  const members = new Members(3).set(0, "lagging").set(1, "lagging").set(2, "lagging");
  for (let turn = 0; turn < 20; turn++) {
    assert.deepEqual(members.after(1), noneWithdrawn);
    for (const i of [0, 1, 2]) members.set(i, i === turn % 3 ? "wal-stalled" : null);
  }
});

test("a withdrawn member returns when the others no longer form a healthy quorum", () => {
  const members = new Members(3).set(2, "lagging");
  members.after(1);
  assert.deepEqual(members.set(1, "lagging").after(1), [null, null, "lagging"]);
  assert.deepEqual(members.after(3), noneWithdrawn);
});

test("a majority never withdraws, under random symptoms and drains", () => {
  const prng = new SeededPrng(1);
  for (const count of [1, 2, 3, 4, 5]) {
    const members = new Members(count);
    let peak = 0;
    for (let step = 0; step < 3000; step++) {
      const i = prng.below(count);
      members.set(i, (["wal-stalled", "cut-off", "disk-full"] as const)[prng.below(12)] ?? null);
      if (prng.below(20) === 0) members.all[i]!.drain(() => {});
      else members.all[i]!.undrain();
      peak = Math.max(peak, members.after(prng.below(10) / 10).filter((reason) => reason !== null).length);
    }
    assert.equal(peak, Math.floor((count - 1) / 2));
  }
});

test("one peer is evidence enough for a member that is cut off, also if that peer runs etcd", () => {
  for (const isEtcd of [false, true]) {
    const members = new Members(3);
    members.cuts.add("02");
    if (isEtcd) members.etcdMembers.add(1);
    assert.deepEqual(members.set(2, "wal-stalled").after(1), noneWithdrawn);
    assert.deepEqual(members.set(2, "cut-off").after(1), [null, null, "cut-off"]);
  }
});

test("an isolated member withdraws only with --withdraw-when-isolated, and never with --auto-withdraw=false", () => {
  const reasonWith = (...flags: string[]): unknown => {
    const members = new Members(3, flags).set(2, "cut-off");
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
  members.symptoms[0]!.isSlowLeader = true;
  assert.deepEqual([members.after(1), members.leader], [[null, "drained", null], 2]);
});

test("a full member stays withdrawn while a quorum has space, even if that quorum is briefly slow", () => {
  const members = new Members(3).set(2, "disk-full").set(1, "lagging");
  assert.deepEqual(members.after(5), [null, null, "disk-full"]);
  assert.deepEqual(members.set(1, "disk-full").after(0.5), noneWithdrawn);
});

test("a full leader hands over to a sick peer, and returns if the others stay sick", () => {
  const members = new Members(3).set(0, "disk-full").set(1, "lagging").set(2, "lagging");
  assert.deepEqual([members.after(2), members.leader], [["disk-full", null, null], 1]);
  assert.deepEqual(members.after(10), noneWithdrawn);
});

test("two full members do not count on each other when a third of five fails", () => {
  const members = new Members(5).set(3, "disk-full").set(4, "disk-full");
  assert.deepEqual(members.after(2).slice(3), ["disk-full", "disk-full"]);
  members.cuts.add("23").add("24");
  assert.deepEqual(members.after(4).slice(3), [null, null]);
});
