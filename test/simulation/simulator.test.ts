/**
 * Tests that the simulator accepts rare but correct behavior. Each test arranges its situation directly, because a seed
 * stops reaching it as soon as the server's timing changes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { batchOf } from "../../src/raft/batches.test-support.js";
import type { Acknowledgment, Message } from "../../src/raft/index.js";
import { Checker } from "./checker.js";
import { durabilityViolation } from "./message-durability.js";
import { healthyNetwork } from "./network.js";
import { leader, type Fault, type Operation, type Scenario } from "./scenario.js";
import { World, type Outcome } from "./world.js";

const quiet: Scenario = {
  seed: 1,
  members: 3,
  heartbeatMs: 100,
  electionMs: 1000,
  preVote: true,
  snapshotCount: 100_000,
  catchupEntries: 5000,
  limits: { appendBytesMax: 1 << 20, windowAppendsMax: 512, applyingBytesMax: 64 << 20 },
  durationMs: 4000,
  weather: healthyNetwork,
  faults: [],
  operations: [],
};

const worldWith = (changes: Partial<Scenario>): World => new World({ ...quiet, ...changes });

async function assertPasses(world: World): Promise<Outcome["counts"]> {
  const { failure, counts } = await world.run();
  assert.equal(failure, null);
  return counts;
}

/** Returns consecutive puts by one client, which rotates through the first `members` members. */
function puts({ count, members, atMs }: { count: number; members: number; atMs: number }): Operation[] {
  const put = { atMs, client: 0, kind: "put", keys: ["k"], timeoutMs: 20_000 } as const;
  return Array.from({ length: count }, (_, i) => ({ ...put, member: i % members, value: `v${i}` }));
}

test("promise callbacks run as part of the event that triggered them", async () => {
  const world = worldWith({});
  let laterEvents: number | null = null;
  const countEvents = async (): Promise<void> => {
    const before = world.timeline.count;
    for (let i = 0; i < 100; i++) await Promise.resolve();
    laterEvents = world.timeline.count - before;
  };
  world.timeline.at(2000, () => void countEvents());
  await assertPasses(world);
  assert.equal(laterEvents, 0);
});

test("a violation fails the run even if the server catches its exception", async () => {
  const world = worldWith({});
  world.timeline.at(100, () => assert.throws(() => world.checker.released(world.leader, 2, 1)));
  assert.equal((await world.run()).failure?.kind, "release after flush");
});

test("a member that stops without having been removed fails the run", async () => {
  const world = worldWith({});
  world.timeline.at(100, () => world.leader.onRemoved());
  assert.equal((await world.run()).failure?.kind, "liveness: members return to service");
});

test("healing resumes paused threads", async () => {
  const pause: Fault = { kind: "pause", atMs: 3000, member: leader, forMs: 3_600_000, threads: "both" };
  const { failure, faultCounts } = await worldWith({ faults: [pause] }).run();
  assert.deepEqual([failure, faultCounts["main paused"], faultCounts["apply paused"]], [null, 1, 1]);
});

test("an election may follow the loss of the leader just before the check of its stability", async (t) => {
  const world = worldWith({});
  const { oracle } = world.checker;
  const all = oracle.all.bind(oracle);
  // The comparison of all keys is the last step before that check. In a seed, a late removal takes the leader away.
  t.mock.method(oracle, "all", () => {
    world.leader.restartAfter(500);
    return all();
  });
  assert.equal((await assertPasses(world))["elections"], 2);
});

test("a deposed leader may report a change of its state before it has processed all of its messages", async (t) => {
  const world = worldWith({});
  world.timeline.at(2000, () => {
    const core = world.leader.process!.core!;
    const { node } = core.raft;
    const receive = node.receive.bind(node);
    t.mock.method(node, "receive", (message: Message) => {
      const outcome = receive(message);
      // This only reports the state. In a seed, an append that does not fit on the disk does so.
      core.setDiverged(false);
      return outcome;
    });
    node.transferLeadership(node.confState.voters.find((id) => id !== node.id)!);
    core.raft.pump();
  });
  assert.equal((await assertPasses(world))["elections"], 2);
});

test("acknowledged entries need not be durable if a later leader's have durably replaced them", () => {
  const m: Acknowledgment = { kind: "acknowledgment", from: 1n, to: 2n, term: 2, index: 5, canCommitWait: false };
  const violationWith = (heldTerm: number): string | null => {
    const hasHeld = (index: number, term: number): boolean => index === 5 && term === heldTerm;
    const disk = { hardState: { term: 3, vote: 0n }, lastIndex: 5, hasHeld };
    return durabilityViolation(m, { id: 1n, disk, leaderEntryTerm: () => 2 });
  };
  assert.deepEqual([1, 2, 3].map(violationWith), [
    "sends acknowledgment in term 2 before entry 5 of term 2 is durable",
    null,
    null,
  ]);
});

test("a deposed leader may write a conflicting entry if its term precedes the commit, even if not the entry", () => {
  const member = { name: "m0", id: 1n, disk: worldWith({}).members[0]!.disk, term: 5, appliedIndex: 0, starts: 1 };
  const checker = new Checker(
    () => [member],
    (kind) => assert.fail(kind),
  );
  // A bootstrap entry needs no quorum.
  checker.bootstrapIndex = 1;
  checker.handedToApply(member, batchOf(3, 1, [0]));
  checker.bootstrapIndex = 0;
  checker.appended(member, batchOf(4, 1, [0]));
  assert.throws(() => checker.appended(member, batchOf(5, 1, [0])), /leader completeness/);
});

test("a client may wait out each proposal that an overloaded leader drops", async () => {
  const operations = puts({ count: 30, members: 3, atMs: quiet.durationMs }).map((put) => ({ ...put, bytes: 100 }));
  const world = worldWith({ limits: { ...quiet.limits, unappliedBytesMax: 300 }, operations });
  const { unknown, refused } = await assertPasses(world);
  assert.equal(refused, 0);
  assert.ok(unknown! >= 5, `${unknown} puts failed`);
});

/** The third member is unreachable at first, so the cluster version is still 3.0 at the checkpoint, after 9 s. */
function withEarlyCheckpoint(fault: Fault): World {
  const links = [0, 1].flatMap((other) => [[other, 2] as const, [2, other] as const]);
  const unused = { keys: [], value: "", keepAliveMs: 0, keepAliveForMs: 0, revokeAfterMs: null };
  const world = worldWith({
    durationMs: 13_500,
    snapshotCount: 3,
    catchupEntries: 1,
    leaseCheckpointMs: 5000,
    leases: [{ atMs: 4000, member: 0, ttl: 10, chooses: true, ...unused }],
    operations: puts({ count: 10, members: 2, atMs: 9300 }),
    faults: [{ kind: "cut", atMs: 0, forMs: 10_000, links }, fault],
  });
  // Later checkpoints are stored, so the count at the end of the run does not show that this one has been written.
  world.timeline.at(9300, () => {
    assert.equal(world.leaseChecks.checkpoints, 1, "the checkpoint precedes the puts and the fault");
    assert.equal(world.checker.oracle.storesLeaseCheckpoints, false);
  });
  return world;
}

test("before cluster version 3.6, a member may lose a lease checkpoint in a restart", async () => {
  const { checkpoints, crashes } = await assertPasses(withEarlyCheckpoint({ kind: "blackout", atMs: 9900, downMs: 1 }));
  assert.ok(checkpoints! > 0);
  assert.equal(crashes, 3);
});

test("before cluster version 3.6, a member may lose a lease checkpoint in a snapshot", async () => {
  const world = withEarlyCheckpoint({ kind: "moveLeader", atMs: 11_500, member: leader, target: 2 });
  const { checkpoints, installs, changes } = await assertPasses(world);
  assert.ok(checkpoints! > 0 && installs! > 0);
  assert.equal(changes, 1);
});
