/**
 * An hour of what a kube-apiserver asks for a cluster, with a compaction each minute and events that expire after three:
 * memory, open files, the data folder and latencies must stay where they are. In the last third a young server
 * has the same load beside it, and shows what latencies the machine has then. The second half of `npm run soak`.
 *
 *   node dist/bench/load/soak.js --minutes=60 --nodes=1000 --servers=ours
 *
 * Prints a JSON line a minute, and at the end what has grown; bench/results/hour.svg shows it. Fails when something has,
 * or when a call has failed or a watch has missed a change.
 */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { resultsFolder } from "./compare.js";
import { contestantsOf } from "./disturbance.js";
import { flatness, soakFigures, type SoakReading } from "./flatness.js";
import { describeMachine, residentMiB } from "./machine.js";
import { drawCurves, type Curve } from "./plot.js";
import { buildExamples } from "./programs.js";
import { table, verdictRows } from "./report.js";
import { Server } from "./server.js";
import type { Contestant } from "./subject.js";
import { Commanded } from "./trials/commanded.js";
import { kubernetesFlags, type Step } from "./trials/kubernetes-trial.js";
import { Arena } from "./trials/index.js";

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "60" },
    nodes: { type: "string", default: "1000" },
    servers: { type: "string", default: "ours" },
    folder: { type: "string", default: tmpdir() },
  },
});
/** Together with the time until a step counts, a minute. */
const steadyMs = 52_000;
const compactingMs = 5000;
const eventTtl = 120;

const folderMiB = (folder: string): number => {
  const bytes = readdirSync(folder, { recursive: true, encoding: "utf8" }).map((name) => {
    // Files of the log come and go.
    const stat = statSync(join(folder, name), { throwIfNoEntry: false });
    return stat === undefined ? 0 : stat.blocks * 512;
  });
  return bytes.reduce((sum, each) => sum + each, 0) / 2 ** 20;
};

async function measure(arena: Arena, name: string, minutes: number): Promise<SoakReading[]> {
  const { server } = arena;
  const readings: SoakReading[] = [];
  const generator = new Commanded(arena, { call: "kubernetes", "event-ttl": eventTtl });
  try {
    while (readings.length < minutes) {
      const { writes, failed, unfinished, untold } = await generator.ask<Step>(
        `step ${values.nodes} ${steadyMs} ${compactingMs}`,
      );
      const reading = {
        memory: residentMiB(server.pid).anonymous,
        files: readdirSync(`/proc/${server.pid}/fd`).length,
        disk: folderMiB(server.dataDir),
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

const [program] = buildExamples(["load"]) as [string];

/** Of a fresh server, a reading a minute. */
async function soak(contestant: Contestant, name: string, minutes: number): Promise<SoakReading[]> {
  const folder = mkdtempSync(join(values.folder, "etcd-ts-load-"));
  const server = await Server.start(contestant, values.folder, { flags: kubernetesFlags });
  let readings: SoakReading[] = [];
  const run = async (arena: Arena): Promise<Record<string, never>> => {
    readings = await measure(arena, name, minutes);
    return {};
  };
  await Arena.run({ run }, server, { program, folder, seed: 1, scale: 1, curves: [] });
  rmSync(folder, { recursive: true, force: true });
  return readings;
}

const minutes = Number(values.minutes);
const youngMinutes = Math.ceil(minutes / 3);
const curves: Curve[] = [];
for (const contestant of await contestantsOf(values.servers)) {
  const { name: side } = contestant;
  const [readings, young] = await Promise.all([
    soak(contestant, side, minutes),
    delay((minutes - youngMinutes) * 60_000).then(() => soak(contestant, `${side}, fresh`, youngMinutes)),
  ]);
  for (const [name, { title }] of Object.entries(soakFigures)) {
    const points = readings.map((reading, i) => [i + 1, reading[name as keyof SoakReading]] as const);
    curves.push({ picture: "hour", title, side, points });
  }
  const verdicts = flatness(readings, young);
  console.log(table(verdictRows(verdicts)));
  if (verdicts.some(({ met }) => !met)) process.exitCode = 1;
}
const { cpu, cores, fileSystem } = describeMachine(values.folder);
mkdirSync(resultsFolder, { recursive: true });
for (const [name, picture] of drawCurves(curves, `${cpu}, ${cores} cores, ${fileSystem}`)) {
  writeFileSync(join(resultsFolder, `${name}.svg`), picture);
}
