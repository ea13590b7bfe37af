/** Formats the summarized results as tables, in plain text or Markdown. */
import type { ContentRun } from "./content.js";
import { median, ratiosOf } from "./statistics.js";
import type { ScenarioResults, ScenarioSummary, ServerSummary, ServerKind, GoalResult } from "./summary.js";
import type { WalRun } from "./wal.js";

/** A table. The first row is the header, and the first column holds the labels. */
export type Rows = readonly (readonly string[])[];

/** Formats a table as plain text with aligned columns. */
export function table(rows: Rows): string {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  const cell = (text: string, column: number): string =>
    column === 0 ? text.padEnd(widths[0]!) : text.padStart(widths[column]!);
  return rows.map((row) => row.map(cell).join("  ").trimEnd()).join("\n");
}

/** Formats a table as Markdown. */
export function markdown([head, ...rows]: Rows): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`.replace(/ {2,}/g, " ");
  const rule = head!.map((_, column) => (column === 0 ? "---" : "--:"));
  return [line(head!), `|${rule.join("|")}|`, ...rows.map(line)].join("\n");
}

export function formatNumber(value: number, digits: number): string {
  return Number.isFinite(value) ? value.toLocaleString("en-US", { minimumFractionDigits: digits, maximumFractionDigits: digits }) : "–"; // prettier-ignore
}

/** Formats the results of several runs as their median and range, such as "0.52 (0.48–0.61)". Ignores missing ones. */
export function formatRuns(runs: readonly number[], digits: number, unit = ""): string {
  const values = runs.filter((value) => Number.isFinite(value));
  if (values.length === 0) return "–";
  const [low, high] = [Math.min(...values), Math.max(...values)].map((value) => formatNumber(value, digits));
  return `${formatNumber(median(values), digits)}${unit}${low === high ? "" : ` (${low}–${high})`}`;
}

export const formatRatios = (ratios: readonly number[]): string => formatRuns(ratios, 2, " ×");

/** Returns three cells: the first results, the second, and their ratios run by run. */
export function comparisonCells(ours: readonly number[], etcd: readonly number[], digits: number): string[] {
  return [formatRuns(ours, digits), formatRuns(etcd, digits), formatRatios(ratiosOf(ours, etcd))];
}

export function serverRows({ ours, etcd }: Readonly<Record<ServerKind, ServerSummary>>): Rows {
  const share = ({ fastFsyncShare }: ServerSummary): string => formatNumber(fastFsyncShare * 100, 2);
  return [
    ["disk", "etcd-ts", "etcd"],
    ["WAL fsyncs within 1 ms at 10,000 puts/s on one member, %", share(ours), share(etcd)],
  ];
}

export function contentRows({ ours, etcd }: Readonly<Record<ServerKind, readonly ContentRun[]>>): Rows {
  const row = (title: string, pick: (server: ContentRun) => number): string[] => [
    title,
    ...comparisonCells(ours.map(pick), etcd.map(pick), 0),
  ];
  return [
    ["startup time and memory with identical content", "etcd-ts", "etcd", "ratio"],
    row("startup with an empty data directory, ms", (server) => server.startMs),
    row("  resident memory, MiB", (server) => server.fresh.total),
    row("  anonymous memory, MiB", (server) => server.fresh.anonymous),
    row("revision after the puts", (server) => server.revision),
    row("  resident memory, MiB", (server) => server.loaded.total),
    row("  anonymous memory, MiB", (server) => server.loaded.anonymous),
    row("restart with that content, ms", (server) => server.restartMs),
    row("  resident memory, MiB", (server) => server.restarted.total),
    row("  anonymous memory, MiB", (server) => server.restarted.anonymous),
  ];
}

export function walRows(runs: readonly WalRun[]): Rows {
  const names = {
    fio: "disk baseline (fio)",
    loop: "disk baseline (write loop)",
    rust: "WAL from Rust",
    js: "WAL from JavaScript",
  };
  const rows = Object.entries(names).map(([name, title]) => {
    const cell = (percentile: "p50" | "p99"): string =>
      formatRuns(
        runs.map((run) => run[name as keyof WalRun]?.[percentile] ?? Number.NaN),
        0,
      );
    return [title, cell("p50"), cell("p99")];
  });
  return [["append → durable, 4 KiB, µs", "p50", "p99"], ...rows];
}

export function goalRows(goals: readonly GoalResult[]): Rows {
  const rows = goals.map(({ goal, value, limit, aim, met }) => [
    goal,
    value.toFixed(2),
    String(limit),
    aim === null ? "" : String(aim),
    met ? "met" : "not met",
  ]);
  return [["goal", "measured", "limit", "target", "status"], ...rows];
}

/** Returns a warning if other processes used enough CPU to make the results unreliable, otherwise null. */
export function noiseWarningOf(summaries: readonly ScenarioSummary[], cores: number): string | null {
  const shares = summaries
    .flatMap(({ ours, etcd }) => [ours, etcd])
    .map((results: ScenarioResults) => results.foreignCpu);
  const worst = Math.max(0, ...shares.filter((share) => Number.isFinite(share)));
  const share = (100 * worst) / cores;
  return share < 8
    ? null
    : `other processes used up to ${share.toFixed(0)} % of the CPU during a scenario; repeat the measurement`;
}
