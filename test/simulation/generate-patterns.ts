/**
 * Generates, for a fraction of the seeds, combinations of faults that independent random draws rarely produce, together
 * with clients that would detect the resulting bugs. A pattern replaces the seed's other faults and network conditions.
 */
import { Random } from "./random.js";
import { generateStatePattern } from "./generate-state-patterns.js";
import { healthyNetwork, type NetworkConditions } from "./network.js";
import { leader, type Fault, type LeaseSpec, type Operation, type OperationKind, type Scenario } from "./scenario.js";

type Pattern = Pick<Scenario, "faults" | "operations" | "weather"> & { readonly leases: readonly LeaseSpec[] };

/** Each element of `patterns` is chosen for one seed in this many. The remaining seeds get no pattern. */
const patternOneIn = 20;
const patterns = [
  "deposedLeader",
  "deposedLeader",
  "flappingMember",
  "flappingMember",
  "heirs",
  "heirs",
  "slowLeader",
  "fatWatchers",
] as const;
/** First client number used by patterns. There are `clientsPerMember` clients per operation kind and member. */
const firstClient = 1000;
const clientsPerMember = 3;
const leasesPerRound = 12;
/** Time by which a leader has almost always been elected, in election timeouts. */
const firstLeaderAt = 3.2;

/** Returns the scenario fields that the seed's pattern overrides, or null if the seed has no pattern. */
export function generatePattern(scenario: Scenario): Partial<Scenario> | null {
  const random = new Random(scenario.seed, 102);
  const which = patterns[random.below(patternOneIn)];
  if (which === undefined || scenario.members < 3) return null;
  switch (which) {
    case "deposedLeader":
      return new PatternGenerator(random, scenario).deposedLeader();
    case "flappingMember":
      return new PatternGenerator(random, scenario).flappingMember();
    default:
      return generateStatePattern(which, scenario, random);
  }
}

class PatternGenerator {
  readonly #random: Random;
  readonly #scenario: Scenario;
  readonly #operations: Operation[] = [];
  readonly #leases: LeaseSpec[] = [];

  constructor(random: Random, scenario: Scenario) {
    this.#random = random;
    this.#scenario = scenario;
  }

  #pattern(weather: Partial<NetworkConditions>, faults: Fault[]): Pattern {
    const operations = [...this.#scenario.operations, ...this.#operations].sort((a, b) => a.atMs - b.atMs);
    return { faults, operations, leases: this.#leases, weather: { ...healthyNetwork, ...weather } };
  }

  /**
   * Partitions the leader while acknowledgments are still in flight to it, so that it commits and responds to writes
   * that no other member knows are committed. It still considers itself leader after a new one is elected. Clients read
   * and write on all members.
   */
  deposedLeader(): Pattern {
    const random = this.#random;
    const { electionMs, durationMs, members } = this.#scenario;
    const delayMs = random.pick([0.001, 0.02, 0.05]) * electionMs;
    const faults: Fault[] = [];
    const rounds = 1 + random.below(2);
    for (let round = 0; round < rounds; round++) {
      const atMs = Math.floor(electionMs * (firstLeaderAt + 3 * round + random.fraction()));
      if (atMs >= durationMs) break;
      if (random.oneIn(2))
        faults.push({ kind: "clockRate", atMs: atMs - 1, member: leader, rate: random.pick([0.8, 0.95]) });
      faults.push(...this.#slowDisks(atMs), this.#partitionLeader(atMs, 3 * electionMs));
      const [fromMs, toMs] = [atMs - 0.3 * electionMs, atMs + 2.5 * electionMs] as const;
      this.#addOperations("put", fromMs, toMs, 0.06 * electionMs, (i) => i % members);
      this.#addOperations("get", atMs, toMs, 0.02 * electionMs, (i) => i % members);
      this.#addLeases(atMs);
    }
    return this.#pattern({ delayMs, ordered: random.oneIn(2) }, faults);
  }

  /**
   * Adds leases that are granted just before `atMs` and renewed on both leaders, until the deposed leader steps down or
   * somewhat longer.
   */
  #addLeases(atMs: number): void {
    const random = this.#random;
    const { electionMs, members } = this.#scenario;
    for (let i = 0; i < leasesPerRound; i++) {
      this.#leases.push({
        atMs: Math.floor(atMs - 0.2 * electionMs * random.fraction()),
        member: i % members,
        ttl: 2,
        chooses: false,
        keys: [],
        value: "",
        keepAliveMs: 0.1 * electionMs,
        keepAliveForMs: Math.floor(electionMs * (random.oneIn(4) ? 3 : 1.2 + random.fraction())),
        revokeAfterMs: null,
      });
    }
  }

  #slowDisks(atMs: number): Fault[] {
    const random = this.#random;
    if (random.oneIn(2)) return [];
    const { electionMs, members } = this.#scenario;
    const behavior = { syncMs: random.pick([0.005, 0.05]) * electionMs, flushMs: 100, forMs: 3 * electionMs };
    return Array.from({ length: members }, (_, member) => ({ kind: "slowDisk", atMs, member, ...behavior }));
  }

  /** Partitions the leader from all peers, either in both directions or only for the messages it sends. */
  #partitionLeader(atMs: number, forMs: number): Fault {
    const all = Array.from({ length: this.#scenario.members }, (_, i) => i);
    const isMute = this.#random.oneIn(4);
    const links = all.flatMap((other) =>
      isMute ? [[leader, other] as const] : [[leader, other] as const, [other, leader] as const],
    );
    return { kind: "cut", atMs, forMs, links };
  }

  /**
   * Crashes one member repeatedly while responses to its previous processes are still in flight, possibly after setting
   * its wall clock back. Clients read and write on that member, and write on the others.
   */
  flappingMember(): Pattern {
    const random = this.#random;
    const { electionMs, members } = this.#scenario;
    const member = random.below(members);
    const fromMs = firstLeaderAt * electionMs;
    const everyMs = random.pick([0.05, 0.1, 0.2]) * electionMs;
    const faults: Fault[] = [];
    if (random.oneIn(2)) faults.push({ kind: "clockJump", atMs: fromMs, member, forwardMs: 0, wallMs: -3_600_000 });
    let atMs = fromMs;
    for (let i = 5 + random.below(8); i > 0; i--) {
      atMs = Math.floor(atMs + random.around(everyMs));
      faults.push({ kind: "crash", atMs, member, downMs: 1 + random.below(10), point: null, count: 1 });
    }
    const intervalMs = 0.01 * electionMs;
    this.#addOperations("put", fromMs - 20 * intervalMs, atMs, 2 * intervalMs, () => member);
    this.#addOperations("get", fromMs, atMs + 10 * intervalMs, intervalMs, () => member);
    this.#addOperations("put", fromMs, atMs, intervalMs, (i) => (member + 1 + (i % (members - 1))) % members);
    const delayMs = random.pick([0.02, 0.05]) * electionMs;
    return this.#pattern({ delayMs, ordered: random.oneIn(2), duplicateOneIn: random.pick([0, 5]) }, faults);
  }

  /**
   * Adds one operation every `everyMs`, on the member that `memberOf` returns. Each writer has its own key, which keeps
   * the linearizability search short when many calls have no response.
   */
  #addOperations(
    kind: OperationKind,
    fromMs: number,
    toMs: number,
    everyMs: number,
    memberOf: (i: number) => number,
  ): void {
    const { electionMs } = this.#scenario;
    for (let i = 0; fromMs + i * everyMs < toMs; i++) {
      const member = memberOf(i);
      const number = member * clientsPerMember + this.#random.below(clientsPerMember);
      this.#operations.push({
        atMs: Math.floor(fromMs + i * everyMs),
        client: firstClient + 2 * number + (kind === "put" ? 1 : 0),
        member,
        kind,
        keys: [`k0-w${number}`],
        value: `p${this.#operations.length}`,
        timeoutMs: 0.3 * electionMs,
      });
    }
  }
}
