/**
 * The seeded model test of continuous backup, and mutations that show what it detects. `SEED=n` replays one seed, and
 * `LONG=1` runs many.
 */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { packageRoot } from "../platform/base/index.js";
import { chooseSeeds } from "../platform/base/seed.test-support.js";
import { runModel } from "./model-run.test-support.js";
import { isLongRun } from "../platform/base/test-tier.test-support.js";

const seedCount = isLongRun() ? 2000 : 32;
const regressionSeeds = [
  // The clock goes back within a log file that no head records.
  1570,
  // The oldest snapshot that retention keeps disappears while the head is rewritten.
  226615022,
  // A copy of a cluster continues a directory under another name.
  1658018674,
  // A cluster stores a log file, but not its head file, after a copy of it has listed the location.
  363838621,
];
const seeds = chooseSeeds(seedCount, regressionSeeds);

test("every restore equals the source or fails, and retention keeps the window", async () => {
  const totals = { restored: 0, rejected: 0, deleted: 0, conflicts: 0 };
  for (const seed of seeds) {
    const counts = await runModel(seed).catch((error: Error) => {
      throw new Error(`SEED=${seed}: ${error.message}`, { cause: error });
    });
    for (const name of Object.keys(totals) as (keyof typeof totals)[]) totals[name] += counts[name];
  }
  if (seeds.length > 1) for (const [name, count] of Object.entries(totals)) assert.ok(count > 0, `none ${name}`);
});

/** Replaces text that occurs exactly once in a compiled module of this directory. */
type Edit = readonly [module: string, find: string, replace: string];

interface Mutation {
  readonly bug: string;
  readonly edits: readonly Edit[];
  readonly detectedAs: RegExp;
  /** The first seed that detected it. The search starts there, to save time. */
  readonly firstSeed: number;
}

const mutations: readonly Mutation[] = [
  {
    bug: "retention prunes every history in the location",
    edits: [
      ["ownership", "isBlocked: isTaken &&", "isBlocked: false &&"],
      [
        "backup-job",
        "const baseName = ages.base;",
        `const baseName = ages.base;
         for (const other of await readHistories(this.#options.store))
           if (other.id !== id) await this.#delete(other.snapshots.map(({ name }) => name));`,
      ],
    ],
    detectedAs: /changed the backup of another history/,
    firstSeed: 1,
  },
  {
    bug: "the history with the latest start time hides the others",
    edits: [
      ["ownership", "isBlocked: isTaken &&", "isBlocked: false &&"],
      [
        "restore",
        "if (matches.length === 1)",
        "if (matches.length > 1) return matches.at(-1); if (matches.length === 1)",
      ],
    ],
    detectedAs: /one history hides another/,
    firstSeed: 1,
  },
  {
    bug: "cluster ID and index are accepted as proof of the same history",
    edits: [["ownership", "|| own.contradicts(tail.lineage))", ') return "foreign"; else return "own"; if (false)']],
    detectedAs: /changed the backup of another history/,
    firstSeed: 1,
  },
  {
    bug: "a restore stops at a gap",
    edits: [["restore", "const end = endOf(history);", "const end = reachOf(history, history.snapshots.at(-1));"]],
    detectedAs: /returned an older one/,
    firstSeed: 5,
  },
  {
    bug: "files missing at the end go unnoticed",
    edits: [["catalog", "return isTailMissing(history) ?", "return false ?"]],
    detectedAs: /returned an older one/,
    firstSeed: 5,
  },
  {
    bug: "a corrupt snapshot has no fallback",
    edits: [["restore", "return usable.toReversed();", "return usable.slice(-1);"]],
    detectedAs: /failed although intact files/,
    firstSeed: 5,
  },
  {
    bug: "a snapshot's name is trusted",
    edits: [
      ["snapshot-check", "if (problem !== null)", "if (false)"],
      ["snapshot-check", "if (recorded !== undefined &&", "if (false &&"],
    ],
    detectedAs: /differs from the source|misreports its state|failed although intact files/,
    firstSeed: 1,
  },
  {
    bug: "retention follows the wall clock",
    edits: [
      [
        "backup-job",
        "new SnapshotAges(history, retentionMs, monotonicMs)",
        "new SnapshotAges(history, retentionMs, wallMs)",
      ],
    ],
    detectedAs: /retention removed a restorable state/,
    firstSeed: 10,
  },
  {
    bug: "retention relies on a corrupt snapshot",
    edits: [["backup-job", "await checkSnapshot(history, base, this.#writer.read(base.name));", ""]],
    detectedAs: /retention removed a restorable state/,
    firstSeed: 35,
  },
  {
    bug: "a restore by time ignores that the clock went back",
    edits: [["restore", "if (step === undefined)", "if (true)"]],
    detectedAs: /omitted a write from before its time/,
    firstSeed: 32,
  },
  {
    bug: "a merge is repeated after a failed delete",
    edits: [
      ["backup-job", "const filesMergedMax = 60;", "const filesMergedMax = 5;"],
      [
        "backup-job",
        "await this.#delete(recent.map(({ name }) => name));",
        "this.#recent = recent; await this.#delete(recent.map(({ name }) => name)); this.#recent = [];",
      ],
    ],
    detectedAs: /uploaded more than twice/,
    firstSeed: 7,
  },
];

/** Loads the model from a mutated copy of this directory. */
async function mutatedModel(directory: string, edits: readonly Edit[]): Promise<typeof runModel> {
  const here = new URL(".", import.meta.url);
  mkdirSync(directory, { recursive: true });
  for (const file of readdirSync(here).filter((name) => name.endsWith(".js") && !name.endsWith(".test.js"))) {
    let code = readFileSync(new URL(file, here), "utf8").replaceAll('from "../', `from "${here.href}../`);
    for (const [, find, replace] of edits.filter(([module]) => file === `${module}.js`)) {
      assert.equal(code.split(find).length, 2, `${file} must contain exactly once: ${find}`);
      code = code.replace(find, () => replace);
    }
    writeFileSync(join(directory, file), code);
  }
  const model = pathToFileURL(join(directory, "model-run.test-support.js"));
  return ((await import(model.href)) as { readonly runModel: typeof runModel }).runModel;
}

const mutationSeedsMax = 200;

for (const [i, { bug, edits, detectedAs, firstSeed }] of mutations.entries()) {
  test(`the model detects that ${bug}`, async (t) => {
    const directory = join(packageRoot(), ".build", `backup-mutant-${process.pid}-${i}`);
    t.after(() => rmSync(directory, { recursive: true, force: true }));
    const run = await mutatedModel(directory, edits);
    for (let seed = firstSeed; seed < firstSeed + mutationSeedsMax; seed++) {
      const failure = await run(seed).then(
        () => "",
        (error: Error) => error.message,
      );
      if (detectedAs.test(failure)) return t.diagnostic(`seed ${seed}`);
    }
    assert.fail(`not detected in ${mutationSeedsMax} seeds`);
  });
}
