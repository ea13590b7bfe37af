/**
 * Features that change the membership, or make a member recover its data. Their critical moments last for a round trip,
 * so some faults are timed from an event instead of from the start of the run.
 */
import { anyMember, crash, cut, isCorruption, mishaps, withFlags } from "./generate-parts.js";
import { someTimes } from "./generate-rare-paths.js";
import type { Random } from "./random.js";
import { follower, leader, newest, type Fault, type Operation, type Scenario } from "./scenario.js";
import { installPoints, writePoints } from "./simulated-wal.js";

/** Returns a third of the scenario's faults, because most commands fail next to many of them. */
const fewFaults = ({ faults }: Scenario, random: Random): Fault[] =>
  // After the removal of a voter, the quorum could need a corrupt one.
  faults.filter((fault) => random.oneIn(3) && !isCorruption(fault));

const hasJoins = ({ faults }: Scenario): boolean => faults.some((fault) => "onJoin" in fault);
const keepsMembers = ({ kind }: Fault): boolean => !kind.endsWith("Member");
const addReplica = (atMs: number): Fault => ({ kind: "addMember", atMs, member: leader, learner: true });

/** Draws what keeps a new member from being ready to vote, if anything. */
function handicap({ electionMs }: Scenario, random: Random): Fault[] {
  const forMs = 3 * electionMs;
  return random.pick<Fault[]>([
    [],
    [{ kind: "slowApply", atMs: 0, member: newest, forMs, turnMs: electionMs }],
    [{ kind: "pause", atMs: 0, member: newest, forMs, threads: "apply" }],
    [{ kind: "hungDisk", atMs: 0, member: newest, forMs }],
    [{ ...crash(0, forMs, newest), point: "afterSync", count: 3 }],
    [cut(0, forMs, newest, [leader])],
  ]);
}

/** The operator adds read replicas, adds and promotes learners, and replaces voters. */
export function withJoins(scenario: Scenario, random: Random): Scenario {
  if (scenario.tenantCalls !== undefined) return scenario;
  const { members, durationMs } = scenario;
  const count = 3 + Math.floor(durationMs / 600_000);
  const first = random.below(1000);
  // Procedures that overlap, or that concern the same member, would mostly be rejected.
  const faults = Array.from({ length: count }, (_, i) => {
    const atMs = (0.2 + (0.7 * (i + 0.2 * random.fraction())) / count) * durationMs;
    const choices = procedures(scenario, random, { atMs, target: Math.abs(members - 1 - i) });
    return choices[(first + i) % choices.length]!;
  });
  const others = random.oneIn(2) ? [] : fewFaults(scenario, random);
  return { ...scenario, strict: random.oneIn(8), faults: [...others, ...faults.flat()] };
}

function procedures(scenario: Scenario, random: Random, { atMs, target }: { atMs: number; target: number }): Fault[][] {
  const { members, electionMs } = scenario;
  const command = { atMs, member: anyMember(scenario, random), ...mishaps(scenario, random) };
  const [onJoin, soonMs] = [handicap(scenario, random), random.around(electionMs / 5)];
  const replace = { kind: "replaceMember", atMs, member: leader, target } as const;
  const remove = { kind: "removeMember", atMs: atMs - electionMs / 4, member: leader, target } as const;
  const abandon = { kind: "abandon", atMs: 0, member: follower, target } as const;
  const replica = addReplica(atMs - electionMs / 2);
  const failure = crash(atMs - electionMs, 5 * electionMs, target);
  const all = Array.from({ length: members + 3 }, (_, i) => i);
  return [
    // The request to abandon reaches the leader around the time of the exchange.
    [
      {
        ...replace,
        onJoin: [{ kind: "lateChanges", atMs: 0, forMs: (0.5 + 2 * random.fraction()) * electionMs }, abandon],
      },
    ],
    [{ kind: "addMember", ...command, learner: true, promotes: true, onJoin, repeatAfterMs: soonMs }],
    // A follower gets the snapshot that ends the replacement while it still applies the first step.
    [
      { kind: "pause", atMs, member: follower, forMs: 3 * electionMs, threads: "apply" },
      { ...replace, onJoin: [cut(electionMs / 20, 1.5 * electionMs, follower, all)] },
    ],
    // The command names a removed member, and the URL of a read replica or of a voter.
    [replica, remove, { ...replace, urlOf: random.oneIn(4) ? random.below(members) : newest }],
    // It is repeated after the successor has failed.
    [{ ...replace, onJoin: [crash(electionMs, electionMs, newest)], repeatAfterMs: 1.3 * electionMs }],
    [replica, { ...replace, ...command, onJoin: [...onJoin, { ...abandon, atMs: random.around(electionMs) }] }],
    // It replaces a failed member in place. An earlier attempt may have got as far as the removal.
    [replica, failure, ...(random.oneIn(3) ? [] : [remove]), { ...replace, ...command, onJoin, urlOf: target }],
  ];
}

/**
 * A small cluster becomes one of two voters, and promotes a third. During that, the leader's connections to the other two
 * fail in different ways, so that they know different things when it crashes.
 */
export function withThirdVoter(scenario: Scenario, random: Random): Scenario {
  const { members, electionMs, durationMs, tenantCalls } = scenario;
  if (members > 2 || hasJoins(scenario) || tenantCalls !== undefined) return scenario;
  const [atMs, forMs] = [(3 + random.fraction()) * electionMs, 8 * electionMs];
  const commitMs = (0.2 + 0.2 * random.fraction()) * electionMs;
  const [congested, cutOff] = random.shuffled([follower, newest]) as [number, number];
  const during: Fault[] = [
    { kind: "hungDisk", atMs: 0, member: follower, forMs: commitMs },
    { kind: "congestion", atMs: 0, member: leader, peers: [congested], forMs, appendsMax: 0, dropsOthers: false },
    { kind: "cut", atMs: (0.5 + 0.6 * random.fraction()) * commitMs, forMs, links: [[leader, cutOff]] },
    crash(commitMs + 0.5 * electionMs * random.fraction(), forMs, leader),
  ];
  const put = { kind: "put", timeoutMs: electionMs, cancels: true } as const;
  const puts = Array.from({ length: 20 }, (_, i): Operation => {
    return {
      ...put,
      atMs: atMs + (i * electionMs) / 15,
      client: 4000 + i,
      member: i % 2,
      keys: [`t${i}`],
      value: `t${i}`,
    };
  });
  return {
    ...scenario,
    members: 2,
    strict: false,
    healsQuorumFirst: true,
    operations: [...scenario.operations, ...puts],
    faults: [
      // In a long run, the other faults follow.
      ...(durationMs > forMs ? scenario.faults : fewFaults(scenario, random).filter(keepsMembers)),
      { kind: "addMember", atMs, member: leader, learner: true, promotes: true },
      { kind: "after", atMs, trigger: "promotion proposed", faults: during },
    ],
  };
}

/** One host loses its database, its WAL or its volume, possibly again while it recovers. The others stay intact. */
export function withRecoveries(scenario: Scenario, random: Random): Scenario {
  const { members, electionMs, tenantCalls } = scenario;
  if (members < 3 || hasJoins(scenario)) return scenario;
  const member = random.below(members);
  const downMs = random.pick([0.01, 0.5]) * electionMs;
  const repair = (atMs: number): Fault[] => {
    const point = random.pick([...installPoints, ...writePoints]);
    const during = random.pick<Fault>([
      { kind: "blackout", atMs: random.around(20), downMs },
      crash(0, downMs, member === 0 ? 1 : 0),
      { ...crash(0, downMs, member), point },
    ]);
    return [
      { kind: "dbFlip", atMs, member, downMs, place: random.below(1 << 16) },
      { kind: "after", atMs, trigger: "download started", faults: [during] },
    ];
  };
  const rejoin = (atMs: number): Fault[] => {
    const loss = { kind: random.pick(["bitFlip", "emptyVolume"] as const), atMs, member, downMs };
    const again: Fault[] = [
      cut(0, electionMs, member, [leader]),
      { ...loss, kind: "bitFlip", atMs: random.around(electionMs) },
    ];
    const interruption = crash(random.around(2), downMs, anyMember(scenario, random));
    return [
      loss,
      { kind: "after", atMs, trigger: "removal proposed", faults: random.oneIn(3) ? [interruption] : [] },
      { kind: "after", atMs, trigger: "member rejoined", faults: random.oneIn(2) ? again : handicap(scenario, random) },
    ];
  };
  const mayChange = tenantCalls === undefined;
  const losses = someTimes(scenario, random).flatMap((atMs) =>
    (mayChange && random.oneIn(2) ? rejoin : repair)(0.8 * atMs),
  );
  const others = scenario.faults.filter((fault) => keepsMembers(fault) && !isCorruption(fault));
  return {
    ...withFlags(scenario, () => ({ waitForPeers: random.oneIn(3) })),
    recovers: true,
    probes: true,
    strict: random.oneIn(4),
    faults: [...others, ...(mayChange && !random.oneIn(3) ? [addReplica(2 * electionMs)] : []), ...losses],
  };
}
