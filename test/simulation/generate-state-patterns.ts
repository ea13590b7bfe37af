/**
 * Patterns of what stands upon Raft, as draw-patterns.ts has them of Raft itself: leases whose checkpoints and renewals
 * meet a change of leader, a leader that knows less of leases than its followers do, and watchers of much that read it
 * while apply is slow. TTLs are whole seconds, so these runs last as long as if elections took a second.
 */
import type { Random } from "./random.js";
import { healthyNetwork } from "./network.js";
import { leader, type Fault, type LeaseSpec, type Operation, type Scenario, type WatchSpec } from "./scenario.js";

type StatePattern = "heirs" | "slowLeader" | "fatWatchers";

/** By then somebody leads nearly always. */
const firstLeaderMs = 3200;
const timing = { heartbeatMs: 100, electionMs: 1000, durationMs: 8000 } as const;
/** A watcher's stream takes one such event, and a second one on top; the turn of apply ends after five. */
const largeValueBytes = 100_000;
/** Clients of a pattern have numbers from here on. */
const firstClient = 2000;

/** What the pattern has in place of the scenario's own. */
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
 * The leader crashes while checkpoints are in the log that nobody has applied: it leaves some leases that nobody renews,
 * and some whose first checkpoint since their last renewal is on its way when the next renewal comes, at it or its heir.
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
 * The leader's disk is slow, so that its followers commit and apply what it may not apply yet. Clients are granted
 * leases by them and renew them at the leader at once.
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
 * Some put much at once while apply is slow at a member that many watch, from now or from long ago: a turn cannot tell
 * them all, streams are full, and those who read up from history take many turns, with progress asked for meanwhile. Or
 * that member is cut off, and gets a snapshot while it is watched.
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
  // A member that may apply little at a time would never have much in a turn.
  const limits = { ...scenario.limits, maxSizePerMessage: 1 << 20, maxApplyingSize: 64 << 20 };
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
