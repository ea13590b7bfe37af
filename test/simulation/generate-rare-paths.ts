/**
 * Adds to a scenario what production reaches only with much data or an unusual network: small thresholds for the apply
 * thread and for Raft, slow fetches of records, key index checkpoints, defragmentations, false reports of an exit, an outage of all disks,
 * slow catch-ups, congested connections, reports of unreachable peers, and replacements of members.
 */
import { Random } from "./random.js";
import { leader, type Fault, type Scenario } from "./scenario.js";
import type { FaultPoint } from "./simulated-wal.js";

export function withRarePaths(scenario: Scenario): Scenario {
  const additions = [
    withSmallApplyLimits,
    withSlowFetches,
    withIndexCheckpoints,
    withDefragmentations,
    withFalseExits,
    withStorageOutage,
    withSmallRaftLimits,
    withSlowCatchUps,
    withCongestion,
    withUnreachableReports,
    withReplacements,
  ];
  return additions.reduce((before, add) => add(before), scenario);
}

/** Returns a few times after the cluster has started, and one more for each minute of the run. */
export function someTimes({ durationMs }: Scenario, random: Random): number[] {
  const length = 1 + random.below(3) + Math.floor(durationMs / 60_000);
  return Array.from({ length }, () => Math.floor((0.3 + 0.7 * random.fraction()) * durationMs));
}

function crash(atMs: number, member: number, point: FaultPoint | null, count = 1): Fault {
  return { kind: "crash", atMs, member, downMs: 10, point, count };
}

function withSmallApplyLimits(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 112);
  const applier = {
    ...(random.oneIn(2) && { earlyReplyBytes: random.pick([1, 100]) }),
    ...(random.oneIn(3) && { writeSlice: { keys: 1, bytes: 16 } }),
  };
  const slices = new Random(scenario.seed, 184);
  const calls = {
    ...(slices.oneIn(3) && { readSlice: { keys: 1, bytes: 64 } }),
    ...(slices.oneIn(2) && { watchRequestsMax: 1 }),
  };
  return {
    ...scenario,
    applyLimits: { applier, calls, ...(slices.oneIn(2) && { watches: { removalsMax: 1, burstBytesMax: 0 } }) },
    ...(random.oneIn(4) && { mailboxBytes: random.pick([256, 1024]) }),
    ...(random.oneIn(6) && { unflushedEntriesMax: random.pick([3, 10]) }),
  };
}

/** Even a few keys make a long read or a long watch response, whose fetches take long enough for anything to happen. */
function withSlowFetches(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 121);
  if (!random.oneIn(4)) return scenario;
  const { calls, watches } = scenario.applyLimits!;
  const longLimits = { shortEvents: 2, shortBytes: 200, shortPrevious: random.pick([0, 1]), events: 1, bytes: 100 };
  const applyLimits = {
    ...scenario.applyLimits,
    calls: { ...calls, readSlice: { keys: random.pick([1, 1, 3]), bytes: 64 }, busyBytes: random.pick([0, 1000]) },
    watches: { ...watches, longLimits, fragmentBytesMax: random.pick([100, 300]) },
  };
  return { ...scenario, applyLimits, fetchMs: random.pick([1, 10, 60]) };
}

/** Members write checkpoints every few revisions, and restart so that they load them. */
function withIndexCheckpoints(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 113);
  if (!random.oneIn(3)) return scenario;
  const pauseMsMin = scenario.durationMs / random.pick([4, 40]);
  const checkpoints = { recordsMin: 1, revisionsMin: random.pick([1, 5]), pauseMsMin };
  const restarts = someTimes(scenario, random).map((atMs) => {
    const point = random.pick([null, null, "duringCheckpoint", "afterCheckpoint"] as const);
    return crash(atMs, random.below(scenario.members), point, point === "duringCheckpoint" ? random.between(1, 12) : 1);
  });
  return {
    ...scenario,
    applyLimits: { ...scenario.applyLimits, checkpoints },
    faults: [...scenario.faults, ...restarts],
  };
}

function withDefragmentations(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 114);
  if (!random.oneIn(3)) return scenario;
  const faults = someTimes(scenario, random).flatMap((atMs): Fault[] => {
    const member = random.below(scenario.members);
    return [
      { kind: "defragment", atMs, member },
      ...(random.oneIn(5) ? [crash(atMs, member, "duringDefragmentation")] : []),
    ];
  });
  return { ...scenario, faults: [...scenario.faults, ...faults] };
}

/**
 * Some or all followers are told that the leader has exited. If the leader is also partitioned, as by a firewall that
 * rejects peer connections, it keeps serving its clients while its successor is elected.
 */
function withFalseExits(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 115);
  if (!random.oneIn(4)) return scenario;
  const all = Array.from({ length: scenario.members }, (_, i) => i);
  const links = all.flatMap((other) => [[leader, other] as const, [other, leader] as const]);
  const faults = someTimes(scenario, random).flatMap((atMs): Fault[] => {
    const observers = random.oneIn(3) ? all.filter(() => random.oneIn(2)) : all;
    const report: Fault = { kind: "falseExit", atMs, member: leader, observers };
    if (random.oneIn(2)) return [report];
    return [{ kind: "cut", atMs, forMs: random.pick([0.5, 3]) * scenario.electionMs, links }, report];
  });
  return { ...scenario, faults: [...scenario.faults, ...faults] };
}

/** All disks hang, so the leader finds no peer to take over. In a short run, it has time to try only two. */
function withStorageOutage(scenario: Scenario): Scenario {
  const { seed, members, durationMs, electionMs } = scenario;
  if (members !== 3 || !new Random(seed, 116).oneIn(durationMs > 60_000 ? 1 : 8)) return scenario;
  const outage = { kind: "hungDisk", atMs: 0.35 * durationMs, forMs: 6 * electionMs } as const;
  // The leader looks for a successor only among peers that have stored more than it has.
  const first = { ...outage, atMs: outage.atMs - 0.2 * electionMs, member: leader };
  return { ...scenario, faults: [...scenario.faults, first, ...[0, 1, 2].map((member) => ({ ...outage, member }))] };
}

function withSmallRaftLimits(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 117);
  const limits = {
    ...scenario.limits,
    ...(random.oneIn(5) && { windowBytesMax: random.pick([1, 200]) }),
    ...(random.oneIn(10) && { unappliedBytesMax: random.pick([300, 2000]) }),
  };
  return { ...scenario, limits };
}

/** Members keep almost no entries in memory, and one needs a snapshot, or restarts, while its apply thread is paused. */
function withSlowCatchUps(scenario: Scenario): Scenario {
  const { seed, members, durationMs, electionMs } = scenario;
  const random = new Random(seed, 191);
  if (members < 3 || !random.oneIn(4)) return scenario;
  const faults = someTimes(scenario, random).flatMap((time): Fault[] => {
    const [atMs, member] = [time - 0.15 * durationMs, random.below(members)];
    const forMs = random.pick([0.3, 1, 2]) * electionMs;
    return [
      { kind: "crash", atMs, member, downMs: random.pick([0.3, 0.8]) * electionMs, point: null, count: 1 },
      { kind: "pause", atMs: atMs + 0.85 * electionMs, member, forMs, threads: "apply" },
    ];
  });
  const limits = { ...scenario.limits, catchUpBytesMax: random.pick([0, 100]), snapshotGraceMs: 30_000 };
  return { ...scenario, limits, snapshotCount: 2, catchupEntries: 1, faults: [...scenario.faults, ...faults] };
}

/** Returns a member, usually the leader, and some or all of its peers. */
function someConnections({ members }: Scenario, random: Random): { member: number; peers: number[] } {
  const all = Array.from({ length: members }, (_, i) => i);
  const member = random.oneIn(4) ? random.below(members) : leader;
  return { member, peers: random.oneIn(3) ? all : all.filter(() => random.oneIn(2)) };
}

function withCongestion(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 118);
  if (!random.oneIn(3)) return scenario;
  const faults = someTimes(scenario, random).map((atMs): Fault => {
    const forMs = random.pick([0.02, 0.3, 2]) * scenario.electionMs;
    const room = { appendsMax: random.pick([0, 0, 1, 2]), dropsOthers: random.oneIn(4) };
    return { kind: "congestion", atMs, forMs, ...someConnections(scenario, random), ...room };
  });
  return { ...scenario, faults: [...scenario.faults, ...faults] };
}

/** The real network reports some losses, and also a change of the path to a peer, which need not lose anything. */
function withUnreachableReports(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 119);
  if (random.oneIn(2)) return scenario;
  const faults = someTimes(scenario, random).map((atMs): Fault => ({
    kind: "falseUnreachable",
    atMs,
    ...someConnections(scenario, random),
  }));
  return { ...scenario, unreachableOneIn: random.pick([1, 3, 20]), faults: [...scenario.faults, ...faults] };
}

/** A joint configuration lasts for one round trip, so most replacements bring faults that start within it. */
function withReplacements(scenario: Scenario): Scenario {
  const { seed, members, electionMs, tenantCalls } = scenario;
  const random = new Random(seed, 120);
  if (!random.oneIn(4) || tenantCalls !== undefined) return scenario;
  const faults = someTimes(scenario, random)
    .toSorted((a, b) => a - b)
    .map((atMs, earlier): Fault => {
      const all = Array.from({ length: members + earlier + 1 }, (_, i) => i);
      const side = new Set(random.shuffled(all).slice(0, all.length >> 1));
      const links = all.flatMap((a) => all.filter((b) => side.has(a) !== side.has(b)).map((b) => [a, b] as const));
      const split: Fault = { kind: "cut", atMs: 0, forMs: 4 * electionMs, links };
      const restart = crash(0, random.oneIn(3) ? random.pick(all) : leader, null);
      const blackout: Fault = { kind: "blackout", atMs: 0, downMs: 10 };
      const during = random.pick([[], [split], [split, restart], [split, restart], [restart], [blackout]]);
      const triggered = { count: 1 + random.below(random.pick([1, 2]) * all.length), faults: during };
      const target = random.oneIn(3) ? leader : random.below(members + earlier);
      // Early enough for the new member to become ready while faults are still injected.
      return { kind: "replaceMember", atMs: 0.6 * atMs, member: random.below(members), target, triggered };
    });
  return { ...scenario, faults: [...scenario.faults, ...faults] };
}
