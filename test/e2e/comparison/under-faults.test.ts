/** Runs the same schedules of faults against etcd and etcd-ts, and fails where a client does worse on etcd-ts. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, test } from "node:test";
import { etcdBinaries, failInCi, isLongRun } from "../../support/index.js";
import { volatileDiskSkip } from "../power-loss/volatile-disk.js";
import { measures } from "./outcome.js";
import { adapterOf, type Command, type Programs } from "./programs.js";
import { higherRates, needsMoreRuns, sampleOf, type Sample } from "./rates.js";
import { runSchedule } from "./run.js";
import { clientName, cycleLength, scheduleOf, scheduleText, type Schedule } from "./schedule.js";
import { differencesOf, exceptionNames, verdictOf, type Difference, type Run, type Verdict } from "./verdict.js";

/** A partial partition with passwords, and two stalls. Both are without jetcd and kube-apiserver. */
const shortSeeds = "2,26";
const disturbedStartsMax = 5;

const { SEEDS, REPORT } = process.env;
const seeds = (SEEDS ?? (isLongRun() ? `1-${cycleLength}` : shortSeeds)).split(",").flatMap((range) => {
  assert.match(range, /^\d+(-\d+)?$/, "SEEDS must be a list such as 3,17-20");
  const [first = 0, last = first] = range.split("-").map(Number);
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
});

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : await volatileDiskSkip();
const usedExceptions: string[] = [];
const allSamples: Sample[] = [];

const differenceText = ({ subject, ours, etcd, exception }: Difference): string =>
  `${subject} is ${ours}, against ${etcd} on etcd${exception === undefined ? "" : ` (allowed: ${exception})`}`;

/** Lists each client's figures that are not zero on both servers, as etcd-ts/etcd, and its errors on etcd-ts. */
function runText({ clients }: Schedule, run: Run): string {
  const lines = clients.map((client, i) => {
    const [ours, etcd] = [run.ours.outcomes[i]!, run.etcd.outcomes[i]!];
    const figures = measures.filter((each) => ours[each] + etcd[each] > 0).map((m) => `${m} ${ours[m]}/${etcd[m]}`);
    const errors = [...ours.watchEnds.map(({ reason }) => reason), ...ours.errors].slice(0, 4);
    return [`${clientName(client)}: ${figures.join(", ")}`, ...errors.map((each) => each.slice(0, 200))].join("\n    ");
  });
  return lines.join("\n");
}

async function runUndisturbed(schedule: Schedule, programs: Programs, earlierRuns: number): Promise<Run> {
  const name = `seed-${schedule.seed}-run-${earlierRuns + 1}`;
  const directory = REPORT === undefined ? undefined : join(REPORT, name);
  for (let start = 0; start < disturbedStartsMax; start++) {
    const run = await runSchedule({ schedule, programs, earlierRuns, logDirectory: directory });
    if (typeof run === "string") {
      console.log(`${name} starts again, after a disturbance: ${run}`);
      continue;
    }
    const report = { schedule, differences: differencesOf(schedule, run), ...run };
    if (directory !== undefined) await writeFile(join(directory, "outcomes.json"), JSON.stringify(report));
    return run;
  }
  throw new Error(`${disturbedStartsMax} runs were disturbed`);
}

for (const schedule of seeds.map(scheduleOf)) {
  test(`seed ${schedule.seed}: ${scheduleText(schedule)}`, { skip }, async (t) => {
    assert.ok(cache.kind === "ready");
    const adapters: Command[] = [];
    for (const client of schedule.clients) {
      const command = await adapterOf(client);
      if (command === null) {
        const reason = `the tools to install the client "${clientName(client)}" are missing`;
        failInCi(reason);
        return t.skip(reason);
      }
      adapters.push(command);
    }
    const programs = { etcd: cache.binaries.etcd, adapters };
    const runs: Difference[][] = [];
    const samples: Sample[] = [];
    let verdict: Verdict = { kind: "undecided" };
    while (verdict.kind === "undecided" || needsMoreRuns(samples)) {
      const run = await runUndisturbed(schedule, programs, runs.length);
      const differences = differencesOf(schedule, run);
      runs.push(differences);
      samples.push(sampleOf(schedule, run));
      for (const difference of differences) t.diagnostic(`run ${runs.length}: ${differenceText(difference)}`);
      usedExceptions.push(...differences.flatMap(({ exception }) => exception ?? []));
      verdict = verdictOf(runs);
      if (verdict.kind === "failed")
        assert.fail(`${verdict.differences.map(differenceText).join("\n")}\n\n${runText(schedule, run)}`);
    }
    allSamples.push(...samples);
    assert.deepEqual(higherRates(samples), []);
  });
}

test("over all schedules, etcd-ts does not do worse more often than etcd", { skip }, () => {
  assert.deepEqual(higherRates(allSamples), []);
});

after(() => {
  for (const name of exceptionNames)
    console.log(`exception used ${usedExceptions.filter((used) => used === name).length} times: ${name}`);
});
