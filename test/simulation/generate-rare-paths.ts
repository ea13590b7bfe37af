/**
 * Adds to a scenario what production reaches only with much data or an unusual network: small thresholds for the apply
 * thread, key index checkpoints, defragmentations, false reports of an exit and an outage of all disks.
 */
import { Random } from "./random.js";
import { leader, type Fault, type Scenario } from "./scenario.js";
import type { FaultPoint } from "./simulated-wal.js";

export function withRarePaths(scenario: Scenario): Scenario {
  const additions = [
    withSmallApplyLimits,
    withIndexCheckpoints,
    withDefragmentations,
    withFalseExits,
    withStorageOutage,
  ];
  return additions.reduce((before, add) => add(before), scenario);
}

/** Returns a few times after the cluster has started, and one more for each minute of the run. */
function someTimes({ durationMs }: Scenario, random: Random): number[] {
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
  return {
    ...scenario,
    applyLimits: { applier },
    ...(random.oneIn(4) && { mailboxBytes: random.pick([256, 1024]) }),
    ...(random.oneIn(6) && { unflushedEntriesMax: random.pick([3, 10]) }),
  };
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
  return { ...scenario, faults: [...scenario.faults, ...[0, 1, 2].map((member) => ({ ...outage, member }))] };
}
