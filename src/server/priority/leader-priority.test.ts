/** Tests three members that exchange bids, with a fake Raft, network and clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { PeerHealth } from "../../peer/index.js";
import { silentLogger } from "../../platform/base/index.js";
import type { MemberProgress } from "../../raft/index.js";
import { FakePeers } from "../cluster/fake-peers.test-support.js";
import { Bids } from "./bids.js";
import { LeaderPriority } from "./leader-priority.js";

const ids = [1n, 2n, 3n];

/** Member 1 leads at first. An election timeout is one second. */
class Members {
  now = 0;
  requests = 0;
  isHealthy = true;
  reportedHealth: PeerHealth = "healthy";
  onHealthCheck = (_id: bigint): PeerHealth | undefined => undefined;
  transfersFail = false;
  leaderRunsEtcd = false;
  progress: Partial<MemberProgress> = {};
  readonly raft = { leader: 1n, term: 1, commitIndex: 5, transferee: 0n, hasPendingConfChange: false };
  /** The time, in whole seconds, and the target of each transfer. */
  readonly transfers: [number, bigint][] = [];
  readonly all: LeaderPriority[];
  readonly network = new FakePeers(({ peer, request, respond }) => {
    this.requests++;
    if (request.topic !== "bid") respond({ value: this.onHealthCheck(peer.id) ?? this.reportedHealth });
    else if (this.leaderRunsEtcd) respond({ value: null });
    else this.of(peer.id).receiveBid(request.id, request.priority, (value) => respond(value && { value }));
  });

  constructor(...priorities: number[]) {
    const nowMs = (): number => this.now;
    const voters = ids.map((id) => ({ id, name: "", peerURLs: [], clientURLs: [], isLearner: false }));
    const stream = { match: 5, next: 6, mode: "pipelining", isLearner: false, isActive: true } as const;
    const bidAccepted = (to: bigint): boolean => {
      this.transfers.push([Math.floor(this.now / 1000), to]);
      if (!this.transfersFail) this.elect(to, true);
      return true;
    };
    const progress = (): MemberProgress[] => ids.map((id) => ({ id, ...stream, ...this.progress }));
    this.all = ids.map((id, i) => {
      this.network.active.set(id, 0);
      return new LeaderPriority({
        config: { leaderPriority: priorities[i]!, electionTimeout: 1000, heartbeatInterval: 100 },
        // The members share the rest of their Raft state.
        node: Object.assign(Object.create(this.raft) as typeof this.raft, { id, progress }),
        view: { voters },
        bids: new Bids({ electionMs: 1000, nowMs }),
        network: this.network,
        transfer: { bidAccepted },
        logger: silentLogger,
        nowMs,
      });
    });
  }

  of(id: bigint): LeaderPriority {
    return this.all[ids.indexOf(id)]!;
  }

  elect(id: bigint, isTransfer = false): void {
    this.raft.leader = id;
    this.raft.term++;
    if (isTransfer) this.of(id).chosen();
    this.of(id).becameLeader();
  }

  /** Advances the time, and returns the leader. */
  after(seconds: number): bigint {
    for (const end = this.now + 1000 * seconds; this.now < end;) {
      this.now += 100;
      for (const each of this.all) each.tick(this.isHealthy);
    }
    return this.raft.leader;
  }
}

test("members without a priority send nothing, and equal priorities move nothing", () => {
  const [plain, equal] = [new Members(0, 0, 0), new Members(1, 1, 0)];
  assert.deepEqual([plain.after(100), plain.requests], [1n, 0]);
  assert.deepEqual([equal.after(100), equal.transfers], [1n, []]);
});

test("leadership goes straight to the highest bid, and to a lower one once that has expired", () => {
  const members = new Members(0, 1, 2);
  members.elect(1n, true);
  members.after(200);
  assert.deepEqual(members.transfers, [[60, 3n]]);
  members.elect(1n);
  members.after(5);
  members.of(3n).stop();
  assert.equal(members.after(40), 2n);
});

test("leadership stays while an obstacle lasts, and moves afterward", () => {
  const obstacles: Record<string, (members: Members, isPresent: boolean) => unknown> = {
    "a sick bidder": (members, isPresent) => (members.isHealthy = !isPresent),
    "a drain after the bid": (members, isPresent) => (members.reportedHealth = isPresent ? "withdrawn" : "healthy"),
    "a defragmentation": (members, isPresent) => members.of(2n).defragmenting(isPresent),
    "no quorum of connections": ({ network }, isPresent) =>
      isPresent ? network.active.clear() : network.active.set(1n, 0),
    "missing entries": (members, isPresent) => (members.progress = isPresent ? { match: 4 } : {}),
    "a silent bidder": (members, isPresent) => (members.progress = { isActive: !isPresent }),
    "a snapshot transfer": (members, isPresent) => (members.progress = isPresent ? { mode: "snapshot" } : {}),
    "a membership change": ({ raft }, isPresent) => (raft.hasPendingConfChange = isPresent),
    "another transfer": ({ raft }, isPresent) => (raft.transferee = isPresent ? 3n : 0n),
  };
  for (const [title, set] of Object.entries(obstacles)) {
    const members = new Members(0, 1, 0);
    set(members, true);
    assert.equal(members.after(100), 1n, title);
    set(members, false);
    assert.equal(members.after(11), 2n, title);
  }
});

test("a distant bidder, which is always a round trip behind the commit index, takes over", () => {
  const members = new Members(0, 1, 0);
  members.progress = { match: 4 };
  members.onHealthCheck = () => {
    members.progress = { match: members.raft.commitIndex };
    members.raft.commitIndex++;
    return undefined;
  };
  assert.equal(members.after(11), 2n);
});

test("a bidder that is never ready does not outrank a lower one", () => {
  const members = new Members(0, 2, 1);
  members.onHealthCheck = (id) => (id === 2n ? "sick" : undefined);
  assert.equal(members.after(15), 3n);
});

test("a member that is sick on and off never bids", () => {
  const members = new Members(0, 1, 0);
  for (let round = 0; round < 20; round++) {
    members.isHealthy = round % 2 === 0;
    members.after(members.isHealthy ? 9 : 0.1);
  }
  assert.equal(members.requests, 0);
});

test("failed transfers, and a member that fails whenever it leads, cost a few transfers per hour", () => {
  for (const transfersFail of [true, false]) {
    const members = Object.assign(new Members(0, 1, 0), { transfersFail });
    for (let second = 0; second < 4 * 3600; second++) if (members.after(1) === 2n) members.elect(1n);
    const times = members.transfers.map(([seconds]) => seconds);
    assert.deepEqual(times.slice(0, 5), [10, 50, 210, 850, 3410]);
    assert.ok(times.length <= 4 * 5, times.join());
  }
});

test("a leader that does not support bids gets one per term", () => {
  const members = Object.assign(new Members(0, 1, 0), { leaderRunsEtcd: true });
  assert.deepEqual([members.after(100), members.requests], [1n, 1]);
  members.leaderRunsEtcd = false;
  members.elect(3n);
  assert.equal(members.after(11), 2n);
});

test("a bid is ignored unless it is from another voter, and to the leader", () => {
  const members = new Members(0, 0, 0);
  members.after(20);
  const verdicts: unknown[] = [];
  for (const [to, from] of [
    [1n, 9n],
    [1n, 1n],
    [2n, 3n],
  ] as const)
    members.of(to).receiveBid(from, 1, (verdict) => verdicts.push(verdict));
  assert.deepEqual([verdicts, members.transfers], [[null, null, null], []]);
});
