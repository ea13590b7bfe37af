/**
 * Enables a random subset of the server's optional features in a scenario, each with the flags, faults and commands that
 * make it act. A seed with a few features goes deeper than one with all of them.
 */
import { withJoins, withRecoveries, withThirdVoter } from "./generate-membership.js";
import { anyMember, crash, cut, isCorruption, mishaps, withFaults, withFlags } from "./generate-parts.js";
import { someTimes } from "./generate-rare-paths.js";
import { Random } from "./random.js";
import { leader, type Fault, type Scenario } from "./scenario.js";

type Feature = (scenario: Scenario, random: Random) => Scenario;

/** Each feature is enabled for one seed in the given number. It sees what the earlier ones have added. */
const features: readonly (readonly [Feature, oneIn: number])[] = [
  [withRelays, 2],
  [withUnequalFlags, 2],
  [withAuthentication, 5],
  [withFullDisks, 5],
  [withDrains, 6],
  [withLargeWrites, 10],
  [withJoins, 4],
  [withRecoveries, 4],
  [withThirdVoter, 2],
  [withDivergenceCheck, 5],
  [withLastingFaults, 2],
  [withSmallQuota, 8],
  [withPriorities, 10],
];

/** Space with which a member stores nothing, only what ends a shortage, or only the entries of its peers. */
const scarceBytes = [0, 0, 3 << 20, 8 << 20];

export function withFeatures(scenario: Scenario): Scenario {
  return features.reduce((before, [enable, oneIn], i) => {
    const random = new Random(scenario.seed, 200 + i);
    return random.oneIn(oneIn) ? enable(before, random) : before;
  }, scenario);
}

function withRelays(scenario: Scenario, random: Random): Scenario {
  const times = random.oneIn(3) ? someTimes(scenario, random) : [];
  const cuts = times.map((atMs) => cut(atMs, 2 * scenario.electionMs, leader, [random.below(scenario.members)]));
  return { ...withFaults(scenario, cuts), relays: true };
}

function withUnequalFlags(scenario: Scenario, random: Random): Scenario {
  return withFlags(scenario, () => ({
    maxLearners: random.between(1, 3),
    serveAsLearner: random.oneIn(2),
    autoWithdraw: !random.oneIn(5),
    withdrawWhenIsolated: random.oneIn(3),
    autoMaintenance: random.oneIn(5),
    ...(random.oneIn(5) && { snapshotCount: random.pick([3, 100_000]) }),
    ...(random.oneIn(10) && { prefixRates: ["k=10"] }),
    ...(random.oneIn(10) && { corruptCheckTime: scenario.durationMs / 3 }),
  }));
}

function withAuthentication(scenario: Scenario): Scenario {
  return { ...scenario, authenticates: true };
}

/** Fills the disks of one member, of some, or of all. A full member may also lose some links. */
function withFullDisks(scenario: Scenario, random: Random): Scenario {
  const faults = someTimes(scenario, random).flatMap((atMs): Fault[] => {
    const forMs = random.pick([500, 2000, 5000]);
    const first = anyMember(scenario, random);
    const all = Array.from({ length: scenario.members }, (_, i) => i);
    const othersOneIn = random.pick([0, 0, 2, 1]);
    const others = all.filter(() => random.oneIn(othersOneIn));
    const fill = (member: number): Fault => ({
      kind: "fullDisk",
      atMs,
      member,
      forMs,
      bytes: random.pick(scarceBytes),
    });
    return [
      ...[first, ...others].map(fill),
      ...(random.oneIn(2) ? [cut(atMs, forMs, first, random.shuffled(all).slice(random.below(2)))] : []),
    ];
  });
  return withFaults(scenario, faults);
}

function withDrains(scenario: Scenario, random: Random): Scenario {
  const faults = someTimes(scenario, random).flatMap((atMs): Fault[] => {
    const member = anyMember(scenario, random);
    return [
      { kind: "drain", atMs, member, ...mishaps(scenario, random) },
      { kind: "undrain", atMs: atMs + random.pick([0.1, 2, 10]) * scenario.electionMs, member },
    ];
  });
  return withFaults(scenario, faults);
}

/** Some writes are too large to overtake the write queue, in which they wait while the apply thread is paused. */
function withLargeWrites(scenario: Scenario, random: Random): Scenario {
  const { electionMs: forMs, members } = scenario;
  const pauses = someTimes(scenario, random).map(
    (atMs) => ({ kind: "pause", atMs, member: random.below(members), forMs, threads: "apply" }) as const,
  );
  const puts = pauses.flatMap(({ atMs, member }, i) =>
    [0, 1, 2, 3].map((j) => {
      const client = 2000 + 4 * i + j;
      const call = {
        atMs: atMs + (j * forMs) / 5,
        client,
        member,
        timeoutMs: random.pick([0.1, 5]) * forMs,
        cancels: true,
      };
      return { ...call, kind: "put", keys: [`large${i}`], value: `w${client}`, bytes: 17_000 } as const;
    }),
  );
  return { ...withFaults(scenario, pauses), mailboxBytes: 256, operations: [...scenario.operations, ...puts] };
}

/** Members compare their states. If the others remain a quorum, one member's may differ. */
function withDivergenceCheck(scenario: Scenario, random: Random): Scenario {
  const { members, faults, durationMs } = scenario;
  const hasSpare = members >= 3 && !faults.some((fault) => isCorruption(fault) || fault.kind.endsWith("Member"));
  const fault: Fault = { kind: "diverge", atMs: random.fraction() * durationMs, member: anyMember(scenario, random) };
  if (!hasSpare || random.oneIn(3)) return { ...scenario, probes: true };
  return { ...withFaults(scenario, [fault]), probes: true, recovers: scenario.tenantCalls === undefined };
}

/** At first only a quorum heals. Some faults start just before that, so that the other members are likely to have one. */
function withLastingFaults(scenario: Scenario, random: Random): Scenario {
  const { durationMs, electionMs: forMs, members } = scenario;
  const faults = Array.from({ length: random.below(3) }, (): Fault => {
    const [atMs, member] = [durationMs - forMs * random.fraction(), anyMember(scenario, random)];
    return random.pick<Fault>([
      cut(atMs, forMs, member, [random.below(members)]),
      crash(atMs, forMs, member),
      { kind: "fullDisk", atMs, member, forMs, bytes: random.pick(scarceBytes) },
      { kind: "fullDisk", atMs: atMs - forMs, member, forMs: 2 * forMs, bytes: 0 },
      { kind: "hungDisk", atMs, member, forMs },
      { kind: "pause", atMs, member, forMs, threads: random.pick(["main", "apply"]) },
    ]);
  });
  return { ...withFaults(scenario, faults), healsQuorumFirst: true };
}

/** The database reaches its quota, which no quorum can outlast, unless containment stops the growth. */
function withSmallQuota(scenario: Scenario, random: Random): Scenario {
  if (scenario.healsQuorumFirst === true) return scenario;
  const put = { client: 3000, kind: "put", bytes: 500, timeoutMs: scenario.electionMs } as const;
  const growth = Array.from({ length: 30 }, (_, i) => ({
    ...put,
    atMs: ((10 + i) * scenario.durationMs) / 40,
    member: random.below(scenario.members),
    keys: [`/events/${i}`],
    value: `e${i}`,
  }));
  const operations = [...scenario.operations, ...growth];
  return withFlags({ ...scenario, operations }, () => ({
    quotaBackendBytes: random.pick([7000, 10_000]),
    containGrowth: !random.oneIn(6),
  }));
}

/** Members bid for leadership only after ten election timeouts, so everything else happens later. */
function withPriorities(scenario: Scenario, random: Random): Scenario {
  const delayMs = 9 * scenario.electionMs;
  const delayed = <T extends { readonly atMs: number }>(items: readonly T[] = []): T[] =>
    items.map((item) => ({ ...item, atMs: item.atMs + delayMs }));
  return {
    ...withFlags(scenario, () => ({ leaderPriority: random.below(3) })),
    durationMs: scenario.durationMs + delayMs,
    faults: delayed(scenario.faults),
    operations: delayed(scenario.operations),
    leases: delayed(scenario.leases),
    watches: delayed(scenario.watches),
    compactions: delayed(scenario.compactions),
    tenantCalls: delayed(scenario.tenantCalls),
  };
}
