/**
 * Tests crashes between the steps of a snapshot installation. A follower is partitioned until it needs a snapshot,
 * crashes once or twice while installing it, and must then recover from its WAL and backend and catch up. Every run
 * also gets the simulation's usual checks.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { installPoints, writePoints, type FaultPoint } from "./simulated-wal.js";
import { healthyNetwork } from "./network.js";
import { runScenario } from "./run-scenario.js";
import type { Fault, Operation, Scenario } from "./scenario.js";

const laggingMember = 2;
const downMs = 300;
const partitionMs = [2000, 8000] as const;

/** Puts on the other two members, enough that they compact the entries that the lagging member needs next. */
const operations: Operation[] = Array.from({ length: 200 }, (_, i) => ({
  atMs: 1500 + i * 60,
  client: i % 2,
  member: i % 2,
  kind: "put",
  keys: [`k${i % 7}`],
  value: `v${i}`,
  timeoutMs: 1000,
}));

async function run(
  faults: readonly Fault[],
  overrides: Partial<Scenario> = {},
): Promise<{ installs: number; crashes: number }> {
  const links = [0, 1].flatMap((other) => [[other, laggingMember] as const, [laggingMember, other] as const]);
  const scenario: Scenario = {
    seed: 3,
    members: 3,
    heartbeatMs: 100,
    electionMs: 1000,
    preVote: true,
    snapshotCount: 20,
    catchupEntries: 5,
    limits: { appendBytesMax: 500, windowAppendsMax: 8, applyingBytesMax: 2000, snapshotGraceMs: 500 },
    durationMs: 14_000,
    weather: healthyNetwork,
    faults: [{ kind: "cut", atMs: partitionMs[0], forMs: partitionMs[1] - partitionMs[0], links }, ...faults],
    operations,
    ...overrides,
  };
  const { failure, counts } = await runScenario(scenario);
  assert.equal(failure, null);
  const { installs = 0, crashes = 0 } = counts;
  return { installs, crashes };
}

/** Baseline: a run without crashes installs a snapshot, so the runs below can reach their crash points. */
test("a follower that was partitioned installs a snapshot", async () => {
  const { installs, crashes } = await run([]);
  assert.ok(installs > 0);
  assert.equal(crashes, 0);
});

const crashAt = (point: FaultPoint, count: number): Fault => {
  return { kind: "crash", atMs: partitionMs[1] - 1, member: laggingMember, downMs, point, count };
};

for (const point of [...installPoints, ...writePoints]) {
  test(`a crash at ${point === "snapshotStored" ? "the point where the snapshot is stored" : point} loses nothing`, async () => {
    for (const count of [1, 2]) {
      const { installs, crashes } = await run([crashAt(point, count)]);
      assert.ok(installs > 0, `expected an installation, count ${count}`);
      // Some points are reached only once.
      if (count === 1) assert.equal(crashes, 1);
    }
  });
}

test("a slow follower gets only one snapshot, however much the Raft log grows during the installation", async () => {
  // Storing the snapshot takes over a second, during which about twenty puts grow the Raft log to twice its limit.
  const slow: Fault = {
    kind: "slowDisk",
    atMs: partitionMs[0],
    member: laggingMember,
    forMs: 20_000,
    syncMs: 150,
    flushMs: 50,
  };
  const { installs } = await run([slow], { logBytesMax: 500, snapshotCount: 1000 });
  assert.equal(installs, 1);
});

test("survives repeated crashes during an installation", async () => {
  // Each restart repeats the installation and hits the next crash point.
  const points = ["beforeBuild", "afterBuild", "beforeReplace", "afterReplace"] as const;
  const faults = points.map((point, i): Fault => ({ ...crashAt(point, 1), atMs: partitionMs[1] - 1 + downMs * i }));
  const { installs, crashes } = await run(faults);
  assert.ok(installs > 0);
  assert.ok(crashes >= 3, `${crashes} crashes`);
});
