/**
 * Measures what a feature costs, by comparing a cluster that has it with one that does not.
 *
 *   node dist/bench/load/feature-cost.js divergence-check [--members=3] [--turns=7] [--rate=2000]
 *
 * The argument names a boolean flag. The load is 1,000 puts in flight, or `--rate` puts per second. Processes differ in
 * speed, so each run starts new ones. Prints one JSON line with the ratios of each run, and their medians.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ourCommand } from "../../test/support/index.js";
import { runLoad } from "./generators.js";
import { buildPrograms } from "./programs.js";
import { relativeCosts, type Load, type RelativeCost } from "./relative-cost.js";
import { ServerCluster } from "./server-cluster.js";
import { median } from "./statistics.js";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    members: { type: "string", default: "3" },
    turns: { type: "string", default: "7" },
    rate: { type: "string", default: "0" },
  },
});
const [feature] = positionals;
if (feature === undefined) throw new Error("name a boolean flag, such as divergence-check");

/** Enough rounds to include background work that runs every few seconds. */
const rounds = 20;
const program = buildPrograms(["load"])[0]!;
const dir = mkdtempSync(join(tmpdir(), "etcd-ts-load-"));
const puts = { call: "put", connections: 100, streams: 10, keys: 100_000, valueBytes: 256, seed: 1, dir } as const;

async function withCluster<T>(isEnabled: boolean, run: (load: Load) => Promise<T>): Promise<T> {
  const settings = { members: Number(values.members), dir, flags: [`--${feature}=${isEnabled}`] };
  const cluster = await ServerCluster.start({ name: "ours", command: ourCommand() }, settings);
  try {
    return await run((duration) => runLoad(program, cluster, { ...puts, ...duration, rate: Number(values.rate) }));
  } finally {
    await cluster.discard();
  }
}

const runs: RelativeCost[] = [];
try {
  while (runs.length < Number(values.turns)) {
    runs.push(...(await withCluster(false, (off) => withCluster(true, (on) => relativeCosts(off, [on], rounds)))));
    process.stderr.write(`run ${runs.length} of ${values.turns}\n`);
  }
} finally {
  rmSync(dir, { recursive: true });
}
const throughput = median(runs.map((run) => run.throughput));
const cpuPerPut = median(runs.map((run) => run.cpuPerPut));
process.stdout.write(`${JSON.stringify({ feature, ...values, throughput, cpuPerPut, runs })}\n`);
