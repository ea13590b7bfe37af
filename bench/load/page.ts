/**
 * `npm run bench -- --page`: measures all results of docs/benchmarks.md in one invocation and writes them to that page.
 * The sizes are chosen so that this takes about 25 minutes on an idle machine.
 */
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { etcdVersion, packageRoot } from "../../test/support/index.js";
import { compare, resultsDir, type Report } from "./compare.js";
import type { BenchOptions } from "./options.js";
import { markdown } from "./report.js";

interface Part {
  readonly title: string;
  readonly members: number;
  /** Names of the scenarios and workloads in this part. */
  readonly only: readonly string[];
  /** Number of runs of each server. Results that the README quotes need at least three. */
  readonly runs: number;
  /** A chart that this part draws in bench/results/, to be copied to docs/. */
  readonly chart?: string;
}

const parts: readonly Part[] = [
  {
    title: "One member",
    members: 1,
    runs: 3,
    only: ["put-100x10", "put-10x10", "put-1x1", "put-200", "put-10k", "get-linearizable"],
  },
  {
    title: "Three members",
    members: 3,
    runs: 3,
    only: ["put-100x10", "put-1x1", "follower-100x10", "follower-1x1", "put-200", "put-2k", "get-linearizable"],
  },
  {
    title: "Leader failover",
    members: 3,
    runs: 1,
    only: ["failover-kill", "failover-pause", "failover-stop"],
    chart: "failover.svg",
  },
  { title: "Startup time, memory and WAL latency", members: 1, runs: 1, only: ["content", "wal"] },
  {
    title: "TLS and authentication",
    members: 1,
    runs: 1,
    only: ["tls-puts", "tls-connect", "auth-calls", "auth-logins"],
  },
  {
    title: "Watches, leases and maintenance",
    members: 1,
    runs: 1,
    only: ["watch-fanout", "lease-calls", "hash", "compaction", "snapshot"],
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
    `${machineText}. Each scenario is measured for ${options.measureMs / 1000} s, ` +
    `with values of ${options.valueBytes} bytes.${noiseWarning === null ? "" : ` The machine was busy: ${noiseWarning}.`}`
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
export async function writePage(options: BenchOptions): Promise<boolean> {
  const written: string[] = [];
  const reports: Report[] = [];
  for (const { title, members, runs, only, chart } of parts) {
    try {
      const report = await compare({ ...options, all: false, members, turns: runs, only });
      reports.push(report);
      written.push(
        `### ${title}`,
        runs === 1 ? "One run." : `Medians of ${runs} runs.`,
        ...report.tables.map(markdown),
      );
      if (chart !== undefined) {
        copyFileSync(join(resultsDir, chart), join(docs, chart));
        written.push(`![${title}](${chart})`);
      }
    } catch (error) {
      console.error(`bench: ${title}:`, error);
      continue;
    }
    const results = [introductionOf(reports, options), ...written].join("\n\n");
    writeFileSync(path, replaceResults(readFileSync(path, "utf8"), results));
  }
  console.error(`bench: wrote ${path}`);
  return reports.length === parts.length;
}
