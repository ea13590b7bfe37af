/**
 * `npm run bench -- --page`: measures all results of docs/benchmarks.md in one invocation and writes them to that page.
 * The sizes are chosen so that this takes about 15 minutes on an idle machine.
 */
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { etcdVersion, packageRoot } from "../../test/support/index.js";
import { compare, resultsDir, type Report } from "./compare.js";
import type { BenchOptions } from "./options.js";
import { markdown, goalRows } from "./report.js";

interface Part {
  readonly title: string;
  readonly members: number;
  /** Names of the scenarios and workloads in this part. */
  readonly only: readonly string[];
}

const parts: readonly Part[] = [
  { title: "One server", members: 1, only: ["put-100x10", "put-10x10", "put-1x1", "put-10k", "get-linearizable"] },
  {
    title: "Three members",
    members: 3,
    only: ["put-100x10", "put-1x1", "follower-100x10", "follower-1x1", "put-2k", "get-linearizable"],
  },
  {
    title: "Leader failover with three members",
    members: 3,
    only: ["failover-kill", "failover-pause", "failover-stop"],
  },
  { title: "Adding a fourth member", members: 3, only: ["join"] },
  { title: "Startup time, memory and WAL latency", members: 1, only: ["content", "wal"] },
  {
    title: "Watches, leases, compaction and snapshot",
    members: 1,
    only: ["watch-fanout", "lease-calls", "compaction", "snapshot"],
  },
];

const docs = join(packageRoot, "docs");
const path = join(docs, "benchmarks.md");
const endMark = "<!-- end of figures -->";

/** Replaces the text between the markers that delimit the results of `command`. Throws if the markers are missing. */
export function replaceResults(text: string, results: string, command = "npm run bench -- --page"): string {
  const mark = `<!-- figures: ${command} -->`;
  const begin = text.indexOf(mark);
  const end = text.indexOf(endMark, begin);
  if (begin < 0 || end < begin) throw new Error(`${path} has no markers for the results`);
  return `${text.slice(0, begin + mark.length)}\n\n${results}\n\n${text.slice(end)}`;
}

function introductionOf(reports: readonly Report[], options: BenchOptions): string {
  const { machine } = reports[0]!;
  const noiseWarning = reports.find((report) => report.noiseWarning !== null)?.noiseWarning ?? null;
  const { cpu, cores, memoryGiB, kernel, node, fileSystem } = machine;
  const day = new Date().toISOString().slice(0, 10);
  const machineText =
    `Measured on ${day} against etcd ${etcdVersion}: ${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, ` +
    `Node ${node}, ${fileSystem}`;
  if (options.kubernetes) return `${machineText}.`;
  return (
    `${machineText}; one run of ${options.measureMs / 1000} s per scenario, ` +
    `values of ${options.valueBytes} bytes.${noiseWarning === null ? "" : ` The machine was busy: ${noiseWarning}.`}`
  );
}

/** Runs the Kubernetes workload and writes its results and plot to the docs. */
export async function writeKubernetes(options: BenchOptions): Promise<void> {
  const report = await compare(options);
  const results = [introductionOf([report], options), ...report.tables.map(markdown)].join("\n\n");
  writeFileSync(path, replaceResults(readFileSync(path, "utf8"), results, "npm run bench -- --kubernetes --page"));
  copyFileSync(join(resultsDir, "kubernetes.svg"), join(docs, "kubernetes-load.svg"));
}

/**
 * Updates the page after each part, so that an interrupted invocation keeps its results. Returns false if a part
 * failed.
 */
export async function writePage(given: BenchOptions): Promise<boolean> {
  const options = { ...given, turns: 1, all: false };
  const written: string[] = [];
  const reports: Report[] = [];
  for (const { title, members, only } of parts) {
    try {
      const report = await compare({ ...options, members, only });
      reports.push(report);
      written.push(`### ${title}`, ...report.tables.map(markdown));
    } catch (error) {
      console.error(`bench: ${title}:`, error);
      continue;
    }
    const goals = goalRows(reports.flatMap((report) => report.goals));
    const results = [introductionOf(reports, options), ...written, "### Goals", markdown(goals)].join("\n\n");
    writeFileSync(path, replaceResults(readFileSync(path, "utf8"), results));
  }
  console.error(`bench: wrote ${path}`);
  return reports.length === parts.length;
}
