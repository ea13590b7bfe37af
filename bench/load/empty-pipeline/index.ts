/**
 * Compares a single member and etcd with servers that only log requests (see server.ts), at 200 puts per second. The
 * difference from those is the most that faster Raft and MVCC code, or one thread fewer, could save.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { BenchOptions } from "../options.js";
import { buildPrograms } from "../programs.js";
import { formatRatios, formatRuns, type Rows } from "../report.js";
import { measure, scenariosFor, warmUp, type Tools } from "../scenarios.js";
import { Server } from "../server.js";
import { latencyOf, ratiosOf, type Latency } from "../statistics.js";
import { findImplementations, type Implementation } from "../system-under-test.js";

const phases = { cold: "first seconds after a start", warm: "after a warm-up" };
type Phase = keyof typeof phases;
type Run = Record<Phase, Latency>;

interface Candidate extends Implementation {
  readonly title: string;
  readonly runs: Run[];
}

async function measureRun(implementation: Implementation, options: BenchOptions, tools: Tools): Promise<Run> {
  const scenario = scenariosFor(1).find(({ name }) => name === "put-200")!;
  const server = await Server.start(implementation, options.folder);
  const puts = async (warmupMs: number): Promise<Latency> => {
    const { failed, latency } = await measure(server, scenario, { ...options, warmupMs }, tools);
    if (failed > 0) throw new Error(`${implementation.command.join(" ")}: ${failed} puts failed`);
    return latencyOf(latency!);
  };
  try {
    const cold = await puts(0);
    await warmUp(server, options, tools);
    return { cold, warm: await puts(options.warmupMs) };
  } finally {
    await server.discard();
  }
}

function rowsOf(phase: Phase, candidates: readonly Candidate[], etcd: Candidate): Rows {
  const cells = (candidate: Candidate, percentile: "p50" | "p99"): string[] => {
    const valuesOf = ({ runs }: Candidate): number[] => runs.map((run) => run[phase][percentile]);
    return [formatRuns(valuesOf(candidate), 2), formatRatios(ratiosOf(valuesOf(candidate), valuesOf(etcd)))];
  };
  return [
    [`1 member, 200 puts/s, ${phases[phase]}`, "p50, ms", "ratio", "p99, ms", "ratio"],
    ...candidates.map((each) => [each.title, ...cells(each, "p50"), ...cells(each, "p99")]),
  ];
}

export async function emptyPipelineTables(options: BenchOptions): Promise<Rows[]> {
  const implementations = await findImplementations();
  const empty = [process.execPath, fileURLToPath(new URL("server.js", import.meta.url))];
  const etcd: Candidate = { title: "etcd", ...implementations.etcd, runs: [] };
  const candidates: Candidate[] = [
    etcd,
    { title: "etcd-ts", ...implementations.ours, runs: [] },
    { title: "empty pipeline", name: "ours", command: empty, runs: [] },
    { title: "empty pipeline, no apply thread", name: "ours", command: [...empty, "--one-thread"], runs: [] },
  ];
  const [load] = buildPrograms(["load"]) as [string];
  const tools = { load, h2load: false, dir: mkdtempSync(join(options.folder, "etcd-ts-bench-")) };
  try {
    for (let runIndex = 0; runIndex < options.turns; runIndex++) {
      for (const each of runIndex % 2 === 0 ? candidates : candidates.toReversed()) {
        console.error(`bench: run ${runIndex + 1}, ${each.title}`);
        each.runs.push(await measureRun(each, { ...options, seed: options.seed + runIndex }, tools));
      }
    }
  } finally {
    rmSync(tools.dir, { recursive: true, force: true });
  }
  return [rowsOf("warm", candidates, etcd), rowsOf("cold", candidates, etcd)];
}
