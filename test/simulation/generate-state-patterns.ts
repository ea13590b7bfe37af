/**
 * Fault patterns for the state machine, as generate-patterns.ts has for Raft itself: lease checkpoints and renewals
 * during a leader change, a leader that lags its followers in applying leases, and watchers of large values while the
 * apply thread is slow. TTLs are whole seconds, so these runs always use a one-second election timeout.
 */
import type { Random } from "./random.js";
import { healthyNetwork } from "./network.js";
import { leader, type Fault, type LeaseSpec, type Operation, type Scenario, type WatchSpec } from "./scenario.js";

type StatePattern = "heirs" | "slowLeader" | "fatWatchers";

/** Time by which a leader has almost always been elected. */
const firstLeaderMs = 3200;
const timing = { heartbeatMs: 100, electionMs: 1000, durationMs: 8000 } as const;
/**
 * Size of a large value. A watch stream buffers one such event plus one more, and the apply thread ends its turn after
 * five.
 */
const largeValueBytes = 100_000;
/** First client number used by these patterns. */
const firstClient = 2000;

/** Returns the scenario fields that the pattern overrides. */
export function generateStatePattern(which: StatePattern, scenario: Scenario, random: Random): Partial<Scenario> {
  const stretch = timing.electionMs / scenario.electionMs;
  const operations = scenario.operations.map((each) => ({ ...each, atMs: each.atMs * stretch }));
  const stretched = {
    ...scenario,
    ...timing,
    operations,
    weather: { ...healthyNetwork, delayMs: random.pick([1, 10]) },
  };
  switch (which) {
    case "heirs":
      return { ...stretched, ...generateCheckpointFailover(stretched, random) };
    case "slowLeader":
      return { ...stretched, ...generateSlowLeader(stretched, random) };
    case "fatWatchers":
      return { ...stretched, ...generateLargeValueWatchers(stretched, random) };
  }
}

const memberIndexes = ({ members }: Scenario): number[] => Array.from({ length: members }, (_, i) => i);

function leaseSpec(life: Pick<LeaseSpec, "atMs" | "member" | "ttl" | "keepAliveMs" | "keepAliveForMs">): LeaseSpec {
  return { ...life, chooses: false, keys: [], value: "", revokeAfterMs: null };
}

/**
 * Crashes the leader while the Raft log contains lease checkpoints that no member has applied. Some leases are never
 * renewed. For the others, the first checkpoint after a renewal is still in flight when the next renewal reaches the
 * leader or its successor.
 */
function generateCheckpointFailover(scenario: Scenario, random: Random): Partial<Scenario> {
  const grant = { keepAliveForMs: timing.durationMs };
  const leases = memberIndexes({ ...scenario, members: 10 }).map((i) => {
    const at = { atMs: firstLeaderMs - Math.floor(700 * random.fraction()), member: i % scenario.members };
    return leaseSpec(
      i < 3
        ? { ...at, ttl: 7 + random.below(3), keepAliveMs: 1000, keepAliveForMs: 0 }
        : { ...at, ...grant, ttl: 6, keepAliveMs: 1000 + random.below(250) },
    );
  });
  const pauseAtMs = 5000 + random.below(500);
  const crashesAtMs = pauseAtMs + random.pick([300, 600, 900]);
  const forMs = random.pick([0, 2000, 3000, 3000]);
  const faults: Fault[] = [
    ...(random.oneIn(2)
      ? slowDisks(scenario, firstLeaderMs, pauseAtMs - firstLeaderMs, random.pick([20, 50, 100]))
      : []),
    ...memberIndexes(scenario).map((member): Fault => {
      return { kind: "pause", atMs: pauseAtMs, member, forMs: crashesAtMs - pauseAtMs + forMs, threads: "apply" };
    }),
    { kind: "crash", atMs: crashesAtMs, member: leader, downMs: 2000, point: null, count: 1 },
  ];
  return { leases, faults, leaseCheckpointMs: random.pick([100, 300]) };
}

function slowDisks(scenario: Scenario, atMs: number, forMs: number, syncMs: number): Fault[] {
  return memberIndexes(scenario).map((member) => ({ kind: "slowDisk", atMs, member, forMs, syncMs, flushMs: 100 }));
}

/**
 * Slows the leader's disk, so that followers apply entries before the leader can. Clients get leases from followers and
 * immediately renew them on the leader.
 */
function generateSlowLeader(scenario: Scenario, random: Random): Partial<Scenario> {
  const faults: Fault[] = [];
  const leases: LeaseSpec[] = [];
  for (const fromMs of [firstLeaderMs, firstLeaderMs + 2200]) {
    const syncMs = random.pick([200, 400, 600]);
    faults.push({ kind: "slowDisk", atMs: fromMs, member: leader, forMs: 2000, syncMs, flushMs: 100 });
    for (let i = 0; i < 6; i++) {
      leases.push(
        leaseSpec({
          atMs: fromMs + 100 + random.below(1200),
          member: i % scenario.members,
          ttl: 2 + random.below(3),
          keepAliveMs: random.pick([50, 100]),
          keepAliveForMs: 800,
        }),
      );
    }
  }
  return { leases, faults };
}

/**
 * Writes bursts of large values while the apply thread is slow on a member with many watchers, which start at the
 * current or an old revision. One turn of the apply thread cannot notify them all, streams fill up, and unsynced
 * watchers take many turns to catch up while progress notifications are due. Alternatively, the member is partitioned
 * and receives a snapshot while it has watchers.
 */
function generateLargeValueWatchers(scenario: Scenario, random: Random): Partial<Scenario> {
  const member = random.below(scenario.members);
  const operations: Operation[] = [...scenario.operations];
  const put = (atMs: number, i: number): void => {
    const at = { atMs: Math.floor(atMs), client: firstClient + (i % 6), member: i % scenario.members };
    const what = { kind: "put", keys: [`k0-f${i % 6}`], value: `f${i}`, bytes: largeValueBytes } as const;
    operations.push({ ...at, ...what, timeoutMs: 3000 });
  };
  for (let i = 0; i < 6; i++) put(firstLeaderMs + 200 * i, i);
  for (const burstMs of [5000, 6000]) for (let i = 0; i < 6; i++) put(burstMs + 20 * random.fraction(), i);
  const watches = memberIndexes({ ...scenario, members: 6 }).map((): WatchSpec => {
    const isEarly = !random.oneIn(3);
    return {
      atMs: isEarly ? 2500 + random.below(1000) : 4700 + random.below(2500),
      member: random.oneIn(4) ? random.below(scenario.members) : member,
      key: "k",
      rangeEnd: "l",
      start: isEarly ? null : random.pick([-1000, -1000, -3]),
      prevKv: random.oneIn(3),
      noPut: false,
      noDelete: false,
      progressNotify: true,
      watchId: 0,
      slowMs: random.pick([0, 0, 30]),
      cancelAfterMs: null,
      progressEveryMs: null,
    };
  });
  // With a low `applyingBytesMax`, a turn of the apply thread would never contain many events.
  const limits = { ...scenario.limits, appendBytesMax: 1 << 20, applyingBytesMax: 64 << 20 };
  const overrides = { operations: operations.sort((a, b) => a.atMs - b.atMs), watches, watchProgressMs: 100, limits };
  if (random.oneIn(3)) {
    const others = memberIndexes(scenario).filter((other) => other !== member);
    const links = others.flatMap((other) => [[member, other] as const, [other, member] as const]);
    const faults: Fault[] = [{ kind: "cut", atMs: 4700, forMs: 2000, links }];
    return { ...overrides, faults, snapshotCount: 3, catchupEntries: 1 };
  }
  const turnMs = random.pick([100, 200]);
  return { ...overrides, faults: [{ kind: "slowApply", member, turnMs, atMs: 4500, forMs: 3000 }] };
}
