/**
 * Enables a random subset of the server's optional features in a scenario, each with the flags, faults and commands that
 * make it act. A seed with a few features goes deeper than one with all of them.
 */
import { someTimes } from "./generate-rare-paths.js";
import { Random } from "./random.js";
import { leader, newest, type Fault, type MemberFlags, type Scenario } from "./scenario.js";

type Feature = (scenario: Scenario, random: Random) => Scenario;

/** Each feature is enabled for one seed in the given number. It sees what the earlier ones have added. */
const features: readonly (readonly [Feature, oneIn: number])[] = [
  [withRelays, 2],
  [withUnequalFlags, 2],
  [withAuthentication, 5],
  [withFullDisks, 5],
  [withDrains, 6],
  [withLargeWrites, 10],
  [withJoins, 6],
  [withDivergenceCheck, 5],
  [withLastingFaults, 2],
  [withSmallQuota, 8],
  [withPriorities, 10],
];

/** More flags than members, so that those that join later have their own too. */
const flagSets = 9;
/** Space with which a member stores nothing, only what ends a shortage, or only the entries of its peers. */
const scarceBytes = [0, 0, 3 << 20, 8 << 20];

export function withFeatures(scenario: Scenario): Scenario {
  return features.reduce((before, [enable, oneIn], i) => {
    const random = new Random(scenario.seed, 200 + i);
    return random.oneIn(oneIn) ? enable(before, random) : before;
  }, scenario);
}

const withFaults = (scenario: Scenario, faults: readonly Fault[]): Scenario => ({
  ...scenario,
  faults: [...scenario.faults, ...faults],
});

const withFlags = (scenario: Scenario, draw: () => MemberFlags): Scenario => ({
  ...scenario,
  flags: Array.from({ length: flagSets }, (_, i) => ({ ...scenario.flags?.[i], ...draw() })),
});

const anyMember = ({ members }: Scenario, random: Random): number => (random.oneIn(3) ? leader : random.below(members));
const isCorruption = ({ kind }: Fault): boolean => kind === "bitFlip" || kind === "dbFlip" || kind === "misdirect";

/** Cuts the links between `member` and each of `peers`. */
function cut(atMs: number, forMs: number, member: number, peers: readonly number[]): Fault {
  return {
    kind: "cut",
    atMs,
    forMs,
    links: peers.flatMap((peer) => [[member, peer] as const, [peer, member] as const]),
  };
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

/** Fills the disks of one member, of some, or of all. A full member may also lose a link. */
function withFullDisks(scenario: Scenario, random: Random): Scenario {
  const faults = someTimes(scenario, random).flatMap((atMs): Fault[] => {
    const forMs = random.pick([500, 2000, 5000]);
    const first = anyMember(scenario, random);
    const othersOneIn = random.pick([0, 0, 2, 1]);
    const others = Array.from({ length: scenario.members }, (_, i) => i).filter(() => random.oneIn(othersOneIn));
    const fill = (member: number): Fault => ({
      kind: "fullDisk",
      atMs,
      member,
      forMs,
      bytes: random.pick(scarceBytes),
    });
    return [
      ...[first, ...others].map(fill),
      ...(random.oneIn(2) ? [cut(atMs, forMs, first, [random.below(scenario.members)])] : []),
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

/** Draws whether the operator interrupts a command, and whether it runs the command again. */
function mishaps({ electionMs }: Scenario, random: Random): { interruptAfterMs?: number; repeatAfterMs?: number } {
  return {
    ...(random.oneIn(4) && { interruptAfterMs: random.pick([0.1, 2, 100]) }),
    ...(random.oneIn(2) && { repeatAfterMs: random.pick([0, 0.2, 2]) * electionMs }),
  };
}

/** The operator adds read replicas, adds and promotes learners, and replaces voters. New members may be unfit. */
function withJoins(scenario: Scenario, random: Random): Scenario {
  const { members, electionMs, tenantCalls } = scenario;
  if (tenantCalls !== undefined) return scenario;
  const forMs = 3 * electionMs;
  const handicaps: readonly Fault[][] = [
    [],
    [],
    [{ kind: "slowApply", atMs: 0, member: newest, forMs, turnMs: electionMs }],
    [{ kind: "hungDisk", atMs: 0, member: newest, forMs }],
    [{ kind: "crash", atMs: 0, member: newest, downMs: forMs, point: "afterSync", count: 3 }],
    [cut(0, forMs, newest, [leader])],
  ];
  const command = (atMs: number) => ({ atMs, member: anyMember(scenario, random), ...mishaps(scenario, random) });
  const faults = someTimes(scenario, random).flatMap((timeMs): Fault[] => {
    // A new member needs some time to become a voter.
    const atMs = 0.6 * timeMs;
    const [target, onJoin] = [random.below(members), random.pick(handicaps)];
    const replace: Fault = { kind: "replaceMember", ...command(atMs), target, onJoin };
    return random.pick<Fault[]>([
      [{ kind: "addMember", ...command(atMs), learner: true, promotes: true, onJoin }],
      [{ kind: "addMember", ...command(atMs - electionMs / 2), learner: true }, replace],
      [replace, { kind: "abandon", ...command(atMs + random.around(electionMs / 5)), target }],
      [replace, { kind: "replaceMember", ...command(atMs + 2 * electionMs), target, urlOf: random.below(members + 1) }],
      [
        { kind: "crash", atMs: atMs - 1, member: target, downMs: forMs, point: null, count: 1 },
        { ...replace, urlOf: target },
      ],
    ]);
  });
  // Most commands fail next to many other faults.
  const others = scenario.faults.filter(() => random.oneIn(3));
  // A replacement in place removes a voter, after which the quorum could need a corrupt one.
  return {
    ...scenario,
    strict: random.oneIn(4),
    faults: [...others.filter((fault) => !isCorruption(fault)), ...faults],
  };
}

/** Members compare their states. If the others remain a quorum, one member's may differ. */
function withDivergenceCheck(scenario: Scenario, random: Random): Scenario {
  const { members, faults, durationMs } = scenario;
  const hasSpare = members >= 3 && !faults.some((fault) => isCorruption(fault) || fault.kind.endsWith("Member"));
  const fault: Fault = { kind: "diverge", atMs: random.fraction() * durationMs, member: anyMember(scenario, random) };
  return { ...withFaults(scenario, hasSpare && random.oneIn(3) ? [fault] : []), probes: true };
}

/** At first only a quorum heals. Some faults start just before that, so that the other members are likely to have one. */
function withLastingFaults(scenario: Scenario, random: Random): Scenario {
  const { durationMs, electionMs: forMs, members } = scenario;
  const faults = Array.from({ length: random.below(3) }, (): Fault => {
    const [atMs, member] = [durationMs - forMs * random.fraction(), anyMember(scenario, random)];
    return random.pick<Fault>([
      cut(atMs, forMs, member, [random.below(members)]),
      { kind: "crash", atMs, member, downMs: forMs, point: null, count: 1 },
      { kind: "fullDisk", atMs, member, forMs, bytes: random.pick(scarceBytes) },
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
