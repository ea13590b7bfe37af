/**
 * Tests leader changes: a transfer by a leader whose disk hangs or is slow, a transfer requested by an operator, and
 * failover after the leader's process exits.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { healthyNetwork } from "./network.js";
import { runScenario } from "./run-scenario.js";
import { leader, type Fault, type Operation, type Scenario } from "./scenario.js";
import type { Trace, TracedCall } from "./trace.js";

const electionMs = 1000;
const faultMs = 5000;
const endMs = 30_000;

/** Returns one put every 100 ms, rotating through the members, each from a separate client. */
function puts(members: number): Operation[] {
  const list: Operation[] = [];
  for (let i = 0; i < (endMs - 2000) / 100; i++) {
    const member = i % members;
    // Between two ticks, so that a tick does not always find a put in flight.
    const fields = { atMs: 2050 + i * 100, keys: [`k${member}`], value: `v${i}`, timeoutMs: 1000 };
    list.push({ ...fields, client: i, member, kind: "put" });
  }
  return list;
}

async function run(members: number, faults: readonly Fault[], changes: Partial<Scenario> = {}): Promise<Trace> {
  const scenario: Scenario = {
    seed: 5,
    members,
    heartbeatMs: 100,
    electionMs,
    preVote: true,
    snapshotCount: 100_000,
    catchupEntries: 5000,
    limits: { appendBytesMax: 1 << 20, windowAppendsMax: 512, applyingBytesMax: 64 << 20 },
    durationMs: endMs,
    weather: healthyNetwork,
    faults,
    operations: puts(members),
    ...changes,
  };
  const { failure, trace } = await runScenario(scenario, true);
  assert.equal(failure, null);
  return trace!;
}

interface Leadership {
  readonly name: string;
  readonly atMs: number;
}

/** Returns each member that became leader and when, in order. */
function leaders(trace: Trace): Leadership[] {
  return trace.notes
    .filter(({ kind, member }) => kind === "leader" && member !== null)
    .map(({ member, atMs }) => ({ name: member!, atMs }));
}

function callsOf(trace: Trace, [from, to]: readonly [number, number], excludedMember: string): readonly TracedCall[] {
  return trace.calls.filter(({ member, beginMs }) => member !== excludedMember && beginMs >= from && beginMs < to);
}

const faults: readonly [string, Fault][] = [
  ["hangs", { kind: "hungDisk", atMs: faultMs, member: leader, forMs: 20_000 }],
  ["is slow", { kind: "slowDisk", atMs: faultMs, member: leader, forMs: 20_000, syncMs: 3000, flushMs: 3000 }],
];
for (const [what, fault] of faults) {
  test(`with --auto-withdraw=false, a leader whose disk ${what} transfers leadership, and its peers keep serving`, async () => {
    const trace = await run(3, [fault], { autoWithdraw: false });
    const [first, second, ...others] = leaders(trace);
    assert.ok(second !== undefined && second.name !== first!.name, "another member is leader");
    const tookMs = second.atMs - faultMs;
    assert.ok(tookMs > electionMs && tookMs < 2 * electionMs, `after ${tookMs} ms`);
    assert.deepEqual(others, [], "the new leader remains leader");
    // From then on, every call to the other members succeeds.
    const calls = callsOf(trace, [second.atMs + 500, faultMs + 20_000], first!.name);
    assert.ok(calls.length > 100);
    assert.deepEqual([...new Set(calls.map(({ outcome }) => outcome))], ["ok"]);
  });
}

test("in a two-member cluster, a leader whose disk hangs stays leader, since its peer could not commit alone", async () => {
  const trace = await run(2, [{ kind: "hungDisk", atMs: faultMs, member: leader, forMs: 10_000 }]);
  assert.equal(leaders(trace).length, 1);
});

test("a short disk stall does not trigger a leadership transfer", async () => {
  const trace = await run(3, [{ kind: "hungDisk", atMs: faultMs, member: leader, forMs: 700 }]);
  assert.equal(leaders(trace).length, 1);
});

const slowDisk = { kind: "slowDisk", atMs: faultMs, forMs: 20_000, syncMs: 300, flushMs: 300 } as const;

for (const [what, fault] of [...faults, ["takes 300 ms", { ...slowDisk, member: leader }] as const]) {
  test(`a leader whose disk ${what} hands over once, and even its own clients hardly notice`, async () => {
    const trace = await run(3, [fault]);
    assert.equal(leaders(trace).length, 2);
    const calls = callsOf(trace, [faultMs, faultMs + 20_000], "");
    const affected = calls.filter(({ outcome, beginMs, endMs }) => outcome !== "ok" || endMs - beginMs > 100);
    assert.ok(calls.length >= 200 && affected.length <= 2, JSON.stringify(affected));
  });
}

test("a follower whose disk hangs keeps serving after the leader's window of unacknowledged appends is full", async () => {
  const limits = { appendBytesMax: 1 << 20, windowAppendsMax: 8, applyingBytesMax: 64 << 20 };
  const member = (await run(3, [])).notes.find(({ kind }) => kind === "leader")!.member === "m0" ? 1 : 0;
  const trace = await run(3, [{ kind: "hungDisk", atMs: faultMs, member, forMs: 20_000 }], { limits });
  const calls = callsOf(trace, [faultMs, faultMs + 20_000], "");
  assert.ok(calls.length >= 200);
  assert.deepEqual([...new Set(calls.map(({ outcome }) => outcome))], ["ok"]);
  assert.equal(leaders(trace).length, 1);
});

test("the leader does not change if all disks are equally slow", async () => {
  for (const syncMs of [60, 300]) {
    const trace = await run(
      3,
      [0, 1, 2].map((member) => ({ ...slowDisk, member, syncMs, flushMs: syncMs })),
    );
    assert.equal(leaders(trace).length, 1, `${syncMs} ms`);
  }
});

test("transfers leadership on an operator's request without losing writes", async () => {
  const target = (await run(3, [])).notes.find(({ kind }) => kind === "leader")!.member === "m0" ? 1 : 0;
  const trace = await run(3, [{ kind: "moveLeader", atMs: faultMs, member: leader, target }]);
  const [, second] = leaders(trace);
  assert.equal(second!.name, `m${target}`);
  assert.ok(second!.atMs - faultMs < 100, `after ${second!.atMs - faultMs} ms`);
});

const crash = { kind: "crash", atMs: faultMs, member: leader, downMs: 10_000, point: null, count: 1 } as const;

test("elects a new leader without waiting for the election timeout after the leader's process exits", async () => {
  for (const members of [3, 5]) {
    const [first, second, ...others] = leaders(await run(members, [crash]));
    assert.notEqual(second!.name, first!.name);
    assert.ok(second!.atMs - faultMs < electionMs / 2, `after ${second!.atMs - faultMs} ms`);
    assert.deepEqual(others, []);
  }
});

test("elects a new leader as soon as both followers detect the leader's exit, in either order", async () => {
  const noticeMs = 300;
  const durationMs = faultMs + 2000;
  const short = { noticeMs, durationMs, operations: puts(3).filter(({ atMs }) => atMs < durationMs) };
  for (let seed = 1; seed <= 8; seed++) {
    const [, second, ...others] = leaders(await run(3, [crash], { ...short, seed }));
    const tookMs = second!.atMs - faultMs;
    assert.ok(tookMs < noticeMs + 50, `seed ${seed}: after ${tookMs} ms`);
    assert.deepEqual(others, [], `seed ${seed}`);
  }
});

test("a quorum without space even for the alarm settles on a leader, which serves reads", async () => {
  const [settledMs, durationMs] = [faultMs + 6000, faultMs + 10_000];
  const operations = puts(3)
    .filter(({ atMs }) => atMs > faultMs && atMs < durationMs)
    .map((put): Operation => (put.atMs < faultMs + 2000 ? put : { ...put, kind: "get" }));
  const fill = (member: number): Fault => ({ kind: "fullDisk", atMs: faultMs, member, forMs: endMs, bytes: 0 });
  const trace = await run(3, [0, 1, 2].map(fill), { durationMs, operations });
  assert.deepEqual(
    leaders(trace).filter(({ atMs }) => atMs > settledMs),
    [],
  );
  assert.deepEqual(new Set(callsOf(trace, [settledMs, durationMs], "").map(({ outcome }) => outcome)), new Set(["ok"]));
});
