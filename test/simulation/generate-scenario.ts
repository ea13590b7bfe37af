/** Generates a scenario from a seed: the cluster size, the kinds and frequency of faults, and the client operations. */
import { Random } from "./random.js";
import { installPoints, writePoints } from "./simulated-wal.js";
import { healthyNetwork, type NetworkConditions } from "./network.js";
import { withFeatures } from "./generate-features.js";
import { generatePattern } from "./generate-patterns.js";
import { withRarePaths } from "./generate-rare-paths.js";
import { generateLeasesAndWatches } from "./generate-watches.js";
import {
  leader,
  operationKinds,
  type Fault,
  type LeaseSpec,
  type Operation,
  type OperationKind,
  type Scenario,
  type TenantCall,
} from "./scenario.js";

/** How long faults are injected in a run, and how many operations its clients perform. */
interface RunLength {
  readonly durationMs: number;
  readonly operations: number;
  /** Mean time between faults. */
  readonly faultEveryMs: number;
}

/** A few seconds of simulated time, for running many seeds. */
export const shortRun: RunLength = { durationMs: 8000, operations: 90, faultEveryMs: 800 };
/** One hour of simulated time. */
export const longRun: RunLength = { durationMs: 3_600_000, operations: 20_000, faultEveryMs: 12_000 };

/** Time allowed for the cluster to start. Clients begin after it. */
const startupMs = 1500;

const sizes = [1, 1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7] as const;
const faultChoices = [
  "crash",
  "pointCrash",
  "blackout",
  "stop",
  "pause",
  "split",
  "isolate",
  "oneWay",
  "bridge",
  "starve",
  "mute",
  "weather",
  "slowDisk",
  "hungDisk",
  "failedSync",
  "slowApply",
  "clockJump",
  "clockRate",
  "bitFlip",
  "dbFlip",
  "misdirect",
] as const;
const changeKinds = [
  "addMember",
  "addMember",
  "removeMember",
  "updateMember",
  "promoteMember",
  "promoteMember",
  "moveLeader",
  "rejoin",
] as const;
type FaultChoice = (typeof faultChoices)[number];

class ScenarioGenerator {
  readonly #random: Random;
  readonly #length: RunLength;
  readonly #members: number;
  /** The kinds of fault that this run uses. */
  readonly #faults: readonly FaultChoice[];
  /** Members whose disks may be corrupted. A majority always stays intact. */
  #corrupted = new Set<number>();
  readonly #corruptedMax: number;
  /**
   * Factor applied to the scenario's times. Below 1, elections follow each other faster while disks and links stay as
   * slow as before.
   */
  readonly #timeScale: number;

  constructor(seed: number, length: RunLength) {
    this.#random = new Random(seed, 100);
    this.#length = length;
    this.#members = this.#random.pick(sizes);
    this.#timeScale = this.#random.pick(length === longRun ? [1] : [1, 1, 1, 0.5, 0.1]);
    this.#corruptedMax = Math.floor((this.#members - 1) / 2);
    // Each run uses only a subset of the fault kinds, so that runs differ from each other.
    const some = faultChoices.filter(() => this.#random.below(5) < 2);
    this.#faults = some.length === 0 ? ["crash"] : some;
  }

  scenario(seed: number): Scenario {
    const scenario = this.#scenario(seed);
    // Use a separate random stream, so that the seed's other values are unaffected.
    const random = new Random(seed, 101);
    if (!random.oneIn(3)) return scenario;
    const changes = this.#generateMembershipChanges(random);
    const faults = [...withoutExcessCorruption(scenario, changes), ...changes];
    return { ...scenario, faults, strict: !random.oneIn(4) };
  }

  /** Generates the operator's membership changes. */
  #generateMembershipChanges(random: Random): Fault[] {
    const { durationMs, faultEveryMs } = this.#length;
    const every = faultEveryMs * random.pick([0.5, 1, 2]);
    const kinds = random.pick([changeKinds, changeKinds, ["addMember", "removeMember"] as const]);
    const changes: Fault[] = [];
    for (let at = startupMs * random.fraction(); at < durationMs; at += random.around(every)) {
      const atMs = Math.floor(at * this.#timeScale);
      const member = random.oneIn(3) ? leader : random.below(this.#members + 2);
      const target = random.below(this.#members + 2);
      const kind = random.pick(kinds);
      if (kind === "addMember") changes.push({ kind, atMs, member, learner: random.oneIn(2) });
      else if (kind === "rejoin") changes.push({ kind, atMs });
      else changes.push({ kind, atMs, member, target });
    }
    return changes;
  }

  #scenario(seed: number): Scenario {
    const random = this.#random;
    const snapshotCount = random.pick([2, 3, 3, 5, 10, 50, 100_000]);
    return {
      seed,
      members: this.#members,
      heartbeatMs: 100 * this.#timeScale,
      electionMs: 1000 * this.#timeScale,
      preVote: !random.oneIn(4),
      snapshotCount,
      catchupEntries: random.pick([1, 1, 1, 10, 5000]),
      limits: {
        appendBytesMax: random.pick([1, 60, 300, 1 << 20]),
        windowAppendsMax: random.pick([1, 3, 512]),
        applyingBytesMax: random.pick([200, 64 << 20]),
        snapshotGraceMs: random.pick([0, 0, 30_000]),
      },
      durationMs: this.#length.durationMs * this.#timeScale,
      weather: this.#networkConditions(random.oneIn(3)),
      faults: [...this.#generateFaults(), ...this.#generateLaggingMembers(snapshotCount)],
      operations: this.#generateOperations(),
    };
  }

  #networkConditions(bad: boolean): NetworkConditions {
    const random = this.#random;
    if (!bad) return { ...healthyNetwork, ordered: !random.oneIn(4) };
    return {
      lossOneIn: random.pick([0, 5, 20, 100]),
      duplicateOneIn: random.pick([0, 5, 50]),
      delayMs: random.pick([1, 10, 50, 200]) * this.#timeScale,
      ordered: random.oneIn(2),
    };
  }

  #generateFaults(): Fault[] {
    const random = this.#random;
    const every = this.#length.faultEveryMs * random.pick([0.3, 1, 1, 3]);
    const faults: Fault[] = [];
    if (random.oneIn(12)) return faults;
    const { durationMs } = this.#length;
    for (let at = startupMs * random.fraction(); at < durationMs; at += random.around(every)) {
      const fault = this.#fault(random.pick(this.#faults), Math.floor(at * this.#timeScale));
      if (fault !== null) faults.push(fault);
    }
    return faults;
  }

  /**
   * If the Raft log is compacted often, partitions some members until they need a snapshot, and crashes them while they
   * install it.
   */
  #generateLaggingMembers(snapshotCount: number): Fault[] {
    const random = this.#random;
    const faults: Fault[] = [];
    if (snapshotCount > 5 || this.#members < 3 || random.oneIn(3)) return faults;
    const { durationMs } = this.#length;
    const forMs = durationMs * this.#timeScale * 0.3;
    for (let i = 1 + random.below(3); i > 0; i--) {
      const member = random.below(this.#members);
      // The partition must end while the crash is still pending.
      const atMs = Math.floor((startupMs + random.fraction() * (0.6 * durationMs - startupMs)) * this.#timeScale);
      const others = Array.from({ length: this.#members }, (_, other) => other).filter((other) => other !== member);
      const links = others.flatMap((other) => [[member, other] as const, [other, member] as const]);
      faults.push({ kind: "cut", atMs, forMs, links });
      const downMs = random.pick([1, 200]) * this.#timeScale;
      faults.push({ kind: "crash", atMs, member, downMs, point: random.pick(installPoints), count: 1 });
    }
    return faults;
  }

  #randomDurationMs(): number {
    return this.#random.pick([5, 50, 200, 700, 1500, 3000, 5000]) * this.#timeScale;
  }

  #fault(kind: FaultChoice, atMs: number): Fault | null {
    const random = this.#random;
    const member = random.oneIn(3) ? leader : random.below(this.#members);
    const downMs = random.pick([1, 10, 200, 1000, 3000]) * this.#timeScale;
    const forMs = this.#randomDurationMs();
    switch (kind) {
      case "crash":
        return { kind: "crash", atMs, member, downMs, point: null, count: 1 };
      case "pointCrash":
        return random.oneIn(2)
          ? { kind: "crash", atMs, member, downMs, point: random.pick(writePoints), count: 1 + random.below(4) }
          : { kind: "crash", atMs, member, downMs, point: random.pick(installPoints), count: 1 };
      case "blackout":
        return { kind: "blackout", atMs, downMs };
      case "stop":
        return { kind: "stop", atMs, member, downMs };
      case "pause":
        return { kind: "pause", atMs, member, forMs, threads: random.pick(["main", "apply", "both"]) };
      case "weather":
        return { kind: "weather", atMs, forMs, weather: this.#networkConditions(true) };
      case "slowDisk":
        return {
          kind,
          atMs,
          member,
          forMs,
          syncMs: random.pick([5, 50, 500]),
          flushMs: random.pick([100, 1000, 5000]),
        };
      case "hungDisk":
        return { kind, atMs, member, forMs };
      case "failedSync":
        return { kind, atMs, member };
      case "slowApply":
        return { kind, atMs, member, forMs, turnMs: random.pick([5, 50, 500]) };
      case "clockJump":
        return { kind, atMs, member, forwardMs: random.pick([0, 100, 5000, 60_000]), wallMs: this.#wallJump() };
      case "clockRate":
        return { kind, atMs, member, rate: random.pick([0.8, 0.95, 1.05, 1.2]) };
      case "dbFlip":
        return member !== leader && this.#reserveForCorruption(member)
          ? { kind, atMs, member, downMs, place: random.below(1 << 16) }
          : null;
      case "bitFlip":
      case "misdirect":
        return member !== leader && this.#reserveForCorruption(member) ? { kind, atMs, member, downMs } : null;
      default:
        return { kind: "cut", atMs, forMs, links: this.#links(kind) };
    }
  }

  #wallJump(): number {
    return this.#random.pick([0, -1, 1]) * this.#random.pick([10, 1000, 3_600_000, 86_400_000]);
  }

  #reserveForCorruption(member: number): boolean {
    if (!this.#corrupted.has(member) && this.#corrupted.size >= this.#corruptedMax) return false;
    this.#corrupted.add(member);
    return true;
  }

  #links(kind: "split" | "isolate" | "oneWay" | "bridge" | "starve" | "mute"): (readonly [number, number])[] {
    const random = this.#random;
    const all = Array.from({ length: this.#members }, (_, i) => i);
    const pairs = all.flatMap((from) => all.filter((to) => to !== from).map((to) => [from, to] as const));
    const order = random.shuffled(all);
    switch (kind) {
      case "split": {
        const side = new Set(order.slice(0, 1 + random.below(this.#members)));
        return pairs.filter(([from, to]) => side.has(from) !== side.has(to));
      }
      case "isolate": {
        const alone = random.oneIn(2) ? leader : order[0]!;
        return all.flatMap((other) => [[alone, other] as const, [other, alone] as const]);
      }
      case "starve": {
        // The leader stays connected to at most one peer.
        const others = order.slice(0, -1);
        return others.flatMap((other) => [[leader, other] as const, [other, leader] as const]);
      }
      case "mute": {
        const isDeaf = random.oneIn(2);
        return all.map((other) => (isDeaf ? ([other, leader] as const) : ([leader, other] as const)));
      }
      case "oneWay": {
        const side = new Set(order.slice(0, 1 + random.below(this.#members)));
        return pairs.filter(([from, to]) => side.has(from) && !side.has(to));
      }
      case "bridge": {
        // Two halves connected only through one member: A reaches B and B reaches C, but A does not reach C.
        const [bridge, ...others] = order;
        const side = new Set(others.slice(0, Math.floor(others.length / 2)));
        return pairs.filter(([from, to]) => from !== bridge && to !== bridge && side.has(from) !== side.has(to));
      }
    }
  }

  #generateOperations(): Operation[] {
    const random = this.#random;
    const { durationMs, operations } = this.#length;
    const clients = 1 + random.below(8);
    const keys = 1 + random.below(4);
    const kinds = operationKinds.filter(() => !random.oneIn(3));
    const generated: Operation[] = [];
    // A long run switches to new keys periodically, to keep each history short for the linearizability checker.
    const keyLifetimeMs = 60_000;
    for (let i = 0; i < operations; i++) {
      const atMs = Math.floor((startupMs + (i * (durationMs - startupMs)) / operations) * this.#timeScale);
      const client = random.below(clients);
      const kind: OperationKind = kinds.length === 0 ? "put" : random.pick(kinds);
      const era = Math.floor(atMs / keyLifetimeMs);
      const first = random.below(keys);
      const name = (key: number): string => `k${era}-${key % keys}`;
      const isTwo = (kind === "putTwo" || kind === "getTwo") && keys > 1;
      const member = random.oneIn(5) ? random.below(this.#members) : client % this.#members;
      const timeoutMs = random.pick([500, 2000, 8000, 20_000]) * Math.max(0.25, this.#timeScale);
      const touched = isTwo ? [name(first), name(first + 1)] : [name(first)];
      const old = kind === "getOld" ? { back: random.below(15) } : {};
      generated.push({ atMs, client, member, kind, keys: touched, value: `v${i}`, timeoutMs, ...old });
    }
    return generated;
  }
}

/**
 * Returns the faults without any corruption that, combined with the membership changes, could leave no intact majority.
 * One member may be corrupted, and only if at least three members remain after all removals.
 */
function withoutExcessCorruption({ members, faults }: Scenario, changes: readonly Fault[]): Fault[] {
  const removals = changes.filter(({ kind }) => kind === "removeMember").length;
  const isCorruption = (fault: Fault): fault is Extract<Fault, { kind: "bitFlip" | "dbFlip" | "misdirect" }> =>
    fault.kind === "bitFlip" || fault.kind === "dbFlip" || fault.kind === "misdirect";
  const corrupted = members - removals >= 3 ? faults.find(isCorruption)?.member : undefined;
  return faults.filter((fault) => !isCorruption(fault) || fault.member === corrupted);
}

/** For some seeds, crashes a member during the last compaction. */
function crashDuringCompaction(
  { seed, members }: Scenario,
  { compactions = [] }: Pick<Scenario, "compactions">,
): Fault[] {
  const random = new Random(seed, 104);
  if (compactions.length === 0 || !random.oneIn(3)) return [];
  const atMs = Math.max(...compactions.map((call) => call.atMs)) + 10 + random.below(200);
  return [{ kind: "crash", atMs, member: random.below(members), downMs: 200, point: null, count: 1 }];
}

/** Generates the scenario for a seed. */
export function generateScenario(seed: number, length: RunLength = shortRun): Scenario {
  const isLong = length === longRun;
  const base = new ScenarioGenerator(seed, length).scenario(seed);
  const scenario: Scenario = isLong ? base : { ...base, ...generatePattern(base) };
  const later = generateLeasesAndWatches(seed, isLong, scenario);
  const leases = withDetachedKeys(seed, [...(scenario.leases ?? []), ...(later.leases ?? [])]);
  const watches = [...(scenario.watches ?? []), ...(later.watches ?? [])];
  const { watchProgressMs = later.watchProgressMs ?? 0 } = scenario;
  const faults = [...scenario.faults, ...crashDuringCompaction(scenario, later)];
  const checkpoints = scenario.leaseCheckpointMs === undefined ? withCheckpoints(scenario, leases, faults) : null;
  const whole = { ...scenario, ...later, leases, watches, watchProgressMs, faults, ...checkpoints };
  return withFeatures(withRarePaths(withSmallLog(withQuotas(withRequireLeader(withExitDetectionDelay(whole))))));
}

/** For half of the seeds, members detect a peer's exit at different times. */
function withExitDetectionDelay(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 110);
  return random.oneIn(2) ? scenario : { ...scenario, noticeMs: random.pick([0.05, 0.2, 0.5]) * scenario.electionMs };
}

/** For some seeds, limits the size in bytes of the Raft log, and of the backlog of a follower that is catching up. */
function withSmallLog(scenario: Scenario): Scenario {
  const random = new Random(scenario.seed, 111);
  if (!random.oneIn(4)) return scenario;
  const limits = { ...scenario.limits, catchUpBytesMax: random.pick([0, 100, 1000]) };
  return { ...scenario, limits, logBytesMax: random.pick([200, 1000, 5000]) };
}

/** For some seeds, adds prefix quotas on the clients' keys, which are created, changed and removed during the run. */
function withQuotas(scenario: Scenario): Scenario {
  const { seed, members, durationMs, faults } = scenario;
  const random = new Random(seed, 109);
  const changes: ReadonlySet<string> = new Set(changeKinds);
  if (!random.oneIn(4) || faults.some(({ kind }) => changes.has(kind))) return scenario;
  const tenantCalls = Array.from({ length: 2 + random.below(5) }, (_, i): TenantCall => {
    const at = { atMs: Math.floor((0.2 + 0.7 * random.fraction()) * durationMs), member: random.below(members) };
    const quota = { keys: random.below(4), bytes: random.pick([0, 0, 12, 25]) };
    const prefix = random.pick(["k", "k", "k0-", "k0-1", "l"]);
    return { ...at, ...quota, prefix, perSecond: random.oneIn(6) ? 100 : 0, remove: i > 1 && random.oneIn(2) };
  });
  return { ...scenario, tenantCalls };
}

/** Overwrites some leased keys without the lease, so that they must survive its expiry. */
function withDetachedKeys(seed: number, leases: readonly LeaseSpec[]): readonly LeaseSpec[] {
  const random = new Random(seed, 108);
  const some = (life: LeaseSpec): LeaseSpec => ({ ...life, detachAfterMs: random.pick([100, 500, 1500]) });
  return leases.map((life) => (life.keys.length > 0 && random.oneIn(2) ? some(life) : life));
}

/** For some seeds, clients send `hasleader` with some of their calls and watches. */
function withRequireLeader(scenario: Scenario): Scenario {
  const { seed, operations, watches = [] } = scenario;
  const random = new Random(seed, 107);
  if (random.oneIn(2)) return scenario;
  const sometimes = <T extends object>(item: T): T => (random.oneIn(3) ? { ...item, needsLeader: true } : item);
  return { ...scenario, operations: operations.map(sometimes), watches: watches.map(sometimes) };
}

/** For some seeds, enables lease checkpoints and lengthens the leases. */
function withCheckpoints(
  scenario: Scenario,
  leases: readonly LeaseSpec[],
  faults: readonly Fault[],
): Pick<Scenario, "leases" | "faults" | "leaseCheckpointMs"> | null {
  const random = new Random(scenario.seed, 106);
  if (leases.length === 0 || !random.oneIn(2)) return null;
  const lasting = leases.map((life) => ({ ...life, ttl: life.ttl + random.pick([0, 2, 4]) }));
  const leaseCheckpointMs = random.pick([300, 700, 1500]);
  if (random.oneIn(2)) return { leases: lasting, faults, leaseCheckpointMs };
  // Some leases are never renewed, so that their checkpointed remaining TTL matters.
  const kept = lasting.map((life) => (random.oneIn(3) ? { ...life, keepAliveForMs: 0 } : life));
  return { leases: kept, faults: [...faults, ...failoversWithApplyPaused(scenario, random)], leaseCheckpointMs };
}

/**
 * Crashes the leader twice while all apply threads are paused, so that the new leader takes over before it has applied
 * the previous leader's entries.
 */
function failoversWithApplyPaused({ members, durationMs, electionMs }: Scenario, random: Random): Fault[] {
  return [0.3, 0.65].flatMap((part) => {
    const atMs = Math.floor((part + 0.1 * random.fraction()) * durationMs);
    const forMs = (1 + 2 * random.fraction()) * electionMs;
    const pauses = Array.from({ length: members }, (_, member): Fault => ({
      kind: "pause",
      atMs,
      member,
      forMs,
      threads: "apply",
    }));
    const crashAtMs = Math.floor(atMs + 0.3 * random.fraction() * electionMs);
    return [
      ...pauses,
      { kind: "crash", atMs: crashAtMs, member: leader, downMs: 2 * electionMs, point: null, count: 1 },
    ];
  });
}
