/**
 * Shrinks a failing scenario to the smallest one that still fails in the same way: fewer faults, operations, leases,
 * watches, compactions and members, a shorter duration, and a healthy network. Uses delta debugging (Zeller and
 * Hildebrandt, 2002) on the scenario's lists.
 */
import { healthyNetwork } from "./network.js";
import type { Scenario } from "./scenario.js";

/** The scenario's lists from which items are removed. Membership changes are part of `faults`. */
const lists = ["faults", "operations", "leases", "watches", "compactions", "tenantCalls"] as const;
type List = (typeof lists)[number];

const optionalSettings = [
  "autoCompaction",
  "strict",
  "leaseCheckpointMs",
  "noticeMs",
  "unreachableOneIn",
  "flags",
  "authenticates",
  "fetchMs",
  "relays",
  "probes",
  "healsQuorumFirst",
] as const;

const itemsOf = (scenario: Scenario, list: List): readonly { readonly atMs: number }[] => scenario[list] ?? [];

/** The simplest value of each lease and watch field. */
const simplestFields = [
  { list: "leases", fields: { keys: [], keepAliveForMs: 0, revokeAfterMs: null, value: "v", chooses: false } },
  {
    list: "watches",
    fields: {
      start: null,
      prevKv: false,
      noPut: false,
      noDelete: false,
      progressNotify: false,
      watchId: 0,
      slowMs: 0,
      cancelAfterMs: null,
      progressEveryMs: null,
      needsLeader: false,
    },
  },
] as const;

/** Returns whether a scenario still fails in the way under investigation. */
type StillFails = (scenario: Scenario) => Promise<boolean>;

interface ShrinkLimits {
  /** Maximum number of candidate scenarios to run. */
  readonly runsMax: number;
  readonly progress?: (scenario: Scenario, runs: number) => void;
}

class Shrinker {
  #best: Scenario;
  readonly #stillFails: StillFails;
  readonly #limits: ShrinkLimits;
  #runs = 0;

  constructor(scenario: Scenario, stillFails: StillFails, limits: ShrinkLimits) {
    this.#best = scenario;
    this.#stillFails = stillFails;
    this.#limits = limits;
  }

  async run(): Promise<Scenario> {
    for (let before = ""; before !== JSON.stringify(this.#best) && this.#hasRunsLeft;) {
      before = JSON.stringify(this.#best);
      await this.#shorten();
      for (const list of lists) await this.#drop(list);
      await this.#simplify();
    }
    return this.#best;
  }

  get #hasRunsLeft(): boolean {
    return this.#runs < this.#limits.runsMax;
  }

  /** Runs the candidate and adopts it if it still fails. */
  async #try(candidate: Scenario): Promise<boolean> {
    if (!this.#hasRunsLeft) return false;
    this.#runs++;
    if (!(await this.#stillFails(candidate))) return false;
    this.#best = candidate;
    this.#limits.progress?.(candidate, this.#runs);
    return true;
  }

  async #shorten(): Promise<void> {
    for (const part of [0.25, 0.5, 0.75, 0.9]) {
      const durationMs = Math.ceil(this.#best.durationMs * part);
      const early = Object.fromEntries(
        lists.map((list) => [list, itemsOf(this.#best, list).filter(({ atMs }) => atMs < durationMs)]),
      );
      if (await this.#try({ ...this.#best, ...early, durationMs })) return;
    }
  }

  /** Tries removing chunks of a list, largest first. */
  async #drop(list: List): Promise<void> {
    const count = (): number => itemsOf(this.#best, list).length;
    for (let size = Math.ceil(count() / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
      for (let at = 0; at < count() && this.#hasRunsLeft;) {
        const items = itemsOf(this.#best, list);
        const left = [...items.slice(0, at), ...items.slice(at + size)];
        // The cast is safe because items are only removed.
        if (!(await this.#try({ ...this.#best, [list]: left } as Scenario))) at += size;
      }
    }
  }

  async #simplify(): Promise<void> {
    const best = this.#best;
    await this.#try({ ...best, weather: healthyNetwork });
    await this.#try({ ...this.#best, watchProgressMs: 0 });
    for (const name of optionalSettings) await this.#without(name);
    for (let members = 1; members < best.members; members++) if (await this.#try({ ...this.#best, members })) break;
    await this.#try({ ...this.#best, operations: this.#best.operations.map((each) => ({ ...each, client: 0 })) });
    for (const change of simplestFields) await this.#simplifyFields(change);
  }

  async #without(name: (typeof optionalSettings)[number]): Promise<void> {
    const { [name]: _left, ...rest } = this.#best;
    if (this.#best[name] !== undefined) await this.#try(rest);
  }

  /** Tries resetting each field of each lease or watch to its simplest value. */
  async #simplifyFields({ list, fields }: (typeof simplestFields)[number]): Promise<void> {
    for (let i = 0; i < itemsOf(this.#best, list).length; i++) {
      for (const [name, value] of Object.entries(fields)) {
        const items = [...itemsOf(this.#best, list)];
        const item = items[i]! as unknown as Record<string, unknown>;
        if (JSON.stringify(item[name]) === JSON.stringify(value)) continue;
        items[i] = { ...items[i]!, [name]: value };
        // The cast is safe because the fields belong to this list's item type.
        await this.#try({ ...this.#best, [list]: items } as Scenario);
      }
    }
  }
}

/** Returns the smallest scenario found that satisfies `stillFails`. `scenario` itself must satisfy it. */
export function shrink(scenario: Scenario, stillFails: StillFails, limits: ShrinkLimits): Promise<Scenario> {
  return new Shrinker(scenario, stillFails, limits).run();
}
