/**
 * Soak test: an hour of a kube-apiserver's load, with a compaction every minute and events that expire after a few
 * minutes. Memory, open files, the size of the data directory and latencies must not grow. During the last third, a
 * fresh server runs the same load concurrently, to show what latencies the machine has at that time. This is the second
 * half of `npm run soak`.
 *
 *   node dist/bench/load/soak.js --minutes=60 --nodes=1000 --servers=ours
 *
 * Prints one JSON line per minute and a final table of growth, and plots it in bench/results/hour.svg. Fails if a value
 * grew too much, a call failed, or a watch missed a change.
 */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { resultsDir } from "./compare.js";
import { parseImplementations } from "./interference.js";
import { flatness, soakMetrics, type SoakReading } from "./flatness.js";
import { describeMachine, residentMiB } from "./machine.js";
import { drawCurves, type Curve } from "./plot.js";
import { buildPrograms } from "./programs.js";
import { table, goalRows } from "./report.js";
import { Server } from "./server.js";
import type { Implementation } from "./system-under-test.js";
import { InteractiveGenerator } from "./workloads/interactive-generator.js";
import { kubernetesFlags } from "./workloads/kube-apiserver-workload.js";
import { WorkloadContext } from "./workloads/index.js";

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "60" },
    nodes: { type: "string", default: "1000" },
    servers: { type: "string", default: "ours" },
    folder: { type: "string", default: tmpdir() },
  },
});
/** Together with `compactingMs` and the generator's lead-in, one step takes a minute. */
const steadyMs = 52_000;
const compactingMs = 5000;
const eventTtl = 120;

/** The generator's results for one minute. Latencies are in ms. */
interface Step {
  readonly writes: { readonly p50: number; readonly p99: number };
  readonly failed: number;
  readonly unfinished: number;
  /** Number of changes that no watch delivered. */
  readonly untold: number;
}

const dirMiB = (dir: string): number => {
  const bytes = readdirSync(dir, { recursive: true, encoding: "utf8" }).map((name) => {
    // A WAL segment may be removed between listing and stat.
    const stat = statSync(join(dir, name), { throwIfNoEntry: false });
    return stat === undefined ? 0 : stat.blocks * 512;
  });
  return bytes.reduce((sum, each) => sum + each, 0) / 2 ** 20;
};

async function measure(context: WorkloadContext, name: string, minutes: number): Promise<SoakReading[]> {
  const { server } = context;
  const readings: SoakReading[] = [];
  const generator = new InteractiveGenerator(context, { call: "kubernetes", "event-ttl": eventTtl });
  try {
    while (readings.length < minutes) {
      const { writes, failed, unfinished, untold } = await generator.sendCommand<Step>(
        `step ${values.nodes} ${steadyMs} ${compactingMs}`,
      );
      const reading = {
        memory: residentMiB(server.pid).anonymous,
        files: readdirSync(`/proc/${server.pid}/fd`).length,
        disk: dirMiB(server.dataDir),
        p50: writes.p50,
        p99: writes.p99,
      };
      readings.push(reading);
      if (failed + unfinished + untold > 0) process.exitCode = 1;
      console.log(JSON.stringify({ server: name, minute: readings.length, ...reading, failed, unfinished, untold }));
    }
  } finally {
    generator.close();
  }
  return readings;
}

const [program] = buildPrograms(["load"]) as [string];

/** Runs the load on a newly started server and returns one reading per minute. */
async function soak(implementation: Implementation, name: string, minutes: number): Promise<SoakReading[]> {
  const dir = mkdtempSync(join(values.folder, "etcd-ts-load-"));
  const server = await Server.start(implementation, values.folder, { flags: kubernetesFlags });
  let readings: SoakReading[] = [];
  const run = async (context: WorkloadContext): Promise<Record<string, never>> => {
    readings = await measure(context, name, minutes);
    return {};
  };
  await WorkloadContext.run({ run }, server, { program, dir, seed: 1, scale: 1, curves: [] });
  rmSync(dir, { recursive: true, force: true });
  return readings;
}

const minutes = Number(values.minutes);
const freshMinutes = Math.ceil(minutes / 3);
const curves: Curve[] = [];
for (const implementation of await parseImplementations(values.servers)) {
  const { name: serverKind } = implementation;
  const [readings, fresh] = await Promise.all([
    soak(implementation, serverKind, minutes),
    delay((minutes - freshMinutes) * 60_000).then(() => soak(implementation, `${serverKind}, fresh`, freshMinutes)),
  ]);
  for (const [name, { title }] of Object.entries(soakMetrics)) {
    const points = readings.map((reading, i) => [i + 1, reading[name as keyof SoakReading]] as const);
    curves.push({ plot: "hour", title, serverKind, points });
  }
  const goals = flatness(readings, fresh);
  console.log(table(goalRows(goals)));
  if (goals.some(({ met }) => !met)) process.exitCode = 1;
}
const { cpu, cores, fileSystem } = describeMachine(values.folder);
mkdirSync(resultsDir, { recursive: true });
for (const [name, svg] of drawCurves(curves, `${cpu}, ${cores} cores, ${fileSystem}`)) {
  writeFileSync(join(resultsDir, `${name}.svg`), svg);
}
