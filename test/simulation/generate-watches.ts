/** Generates the leases, watches and compactions of a scenario. */
import { Random } from "./random.js";
import type { CompactionCall, LeaseSpec, Scenario, WatchSpec } from "./scenario.js";

type GeneratedFields = Pick<Scenario, "leases" | "watches" | "compactions" | "autoCompaction" | "watchProgressMs">;

/** Size of a large value. A few of these fill the stream of a watcher that is not reading. */
const largeValueBytes = 40_000;
/** Time allowed for the cluster to start. */
const startupMs = 1500;

/** `base` supplies the run's cluster size, duration and time scale. */
export function generateLeasesAndWatches(
  seed: number,
  isLong: boolean,
  base: Pick<Scenario, "members" | "durationMs" | "heartbeatMs">,
): GeneratedFields {
  const random = new Random(seed, 101);
  if (random.oneIn(3)) return {};
  const generator = new LeaseAndWatchGenerator(random, isLong, base, !isLong && new Random(seed, 103).oneIn(8));
  const leases = random.oneIn(3) ? [] : generator.leases();
  const watches = random.oneIn(4) ? [] : generator.watches();
  const compactions = random.oneIn(2) ? [] : generator.compactions();
  const automatic = random.pick([null, null, null, ["periodic", "2s"], ["revision", "10"]] as const);
  return {
    leases,
    watches,
    compactions,
    watchProgressMs: random.pick([0, 300, 2000]),
    ...(automatic === null ? {} : { autoCompaction: automatic }),
  };
}

class LeaseAndWatchGenerator {
  readonly #random: Random;
  readonly #isLong: boolean;
  readonly #members: number;
  readonly #durationMs: number;
  /** Factor applied to times: 1 when the election timeout is one second. */
  readonly #timeScale: number;
  /** Whether leased keys have large values and their watchers read slowly. */
  readonly #hasLargeValues: boolean;

  constructor(
    random: Random,
    isLong: boolean,
    base: Pick<Scenario, "members" | "durationMs" | "heartbeatMs">,
    hasLargeValues: boolean,
  ) {
    this.#hasLargeValues = hasLargeValues;
    this.#random = random;
    this.#isLong = isLong;
    this.#members = base.members;
    this.#durationMs = base.durationMs;
    this.#timeScale = base.heartbeatMs / 100;
  }

  #time(): number {
    const quiet = startupMs * this.#timeScale;
    return Math.floor(quiet + this.#random.fraction() * Math.max(0, this.#durationMs - quiet));
  }

  leases(): LeaseSpec[] {
    const random = this.#random;
    const count = this.#isLong ? 400 : this.#hasLargeValues ? 10 : 1 + random.below(6);
    return Array.from({ length: count }, (_, i) => {
      const ttl = random.pick([1, 2, 2, 3, 5]);
      const keepAliveMs = random.pick([ttl * 333, 300]);
      return {
        atMs: this.#time(),
        member: random.below(this.#members),
        ttl,
        chooses: random.oneIn(2),
        // A key may already be attached to another lease, in which case it moves to this one.
        keys: Array.from(
          { length: this.#hasLargeValues ? 4 : random.below(4) },
          () => `l${Math.floor(i / 4)}-${random.below(4)}`,
        ),
        value: this.#hasLargeValues ? `${i}`.padEnd(largeValueBytes, "x") : `lv${i}`,
        keepAliveMs,
        keepAliveForMs: random.pick([0, 2000, 5000, 5000]),
        revokeAfterMs: random.oneIn(4) ? random.pick([50, 500, 2500]) : null,
      };
    });
  }

  watches(): WatchSpec[] {
    const random = this.#random;
    const count = this.#isLong ? 40 : 1 + random.below(6);
    return Array.from({ length: count }, () => ({
      atMs: random.oneIn(3) ? Math.floor(random.fraction() * startupMs * this.#timeScale) : this.#time(),
      member: random.below(this.#members),
      ...(this.#hasLargeValues && random.oneIn(2) ? { key: "l", rangeEnd: "m" } : this.#range()),
      start: random.pick([null, null, -1000, -20, -3, 1, 5]),
      prevKv: random.oneIn(2),
      noPut: random.oneIn(6),
      noDelete: random.oneIn(6),
      progressNotify: random.oneIn(2),
      watchId: random.oneIn(3) ? 1 + random.below(5) : 0,
      slowMs: random.pick(this.#hasLargeValues ? [0, 100, 300] : [0, 0, 0, 20, 300]),
      cancelAfterMs: random.oneIn(6) ? random.pick([100, 1000, 3000]) : null,
      progressEveryMs: random.oneIn(3) ? random.pick([50, 400]) : null,
    }));
  }

  #range(): Pick<WatchSpec, "key" | "rangeEnd"> {
    const random = this.#random;
    return random.pick([
      { key: "\0", rangeEnd: "\0" },
      { key: "k", rangeEnd: "l" },
      { key: "l", rangeEnd: "m" },
      { key: "k0-1", rangeEnd: "\0" },
      { key: "k0-0", rangeEnd: "k0-2" },
      { key: `k0-${random.below(4)}`, rangeEnd: "" },
      { key: `l0-${random.below(4)}`, rangeEnd: "" },
    ]);
  }

  compactions(): CompactionCall[] {
    const random = this.#random;
    const count = this.#isLong ? 60 : 1 + random.below(5);
    return Array.from({ length: count }, () => ({
      atMs: this.#time(),
      member: random.below(this.#members),
      back: random.pick([0, 0, 1, 5, 20]),
      physical: random.oneIn(3),
    }));
  }
}
