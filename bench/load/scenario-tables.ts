/**
 * Formats the results of the scenarios. To keep the tables narrow, a quantity has two cells: the medians as "etcd-ts /
 * etcd", and the median and range of the ratios of the runs.
 */
import { formatNumber, formatRatios, formatRuns, type Rows } from "./report.js";
import { median } from "./statistics.js";
import { p99Growth, ratiosToEtcd, titleOf, valuesOf, type Quantity, type ScenarioSummary } from "./summary.js";

const serverKinds = ["ours", "etcd"] as const;

/** Returns the tables that have at least one row, without the columns that have no value. */
export function scenarioTables(summaries: readonly ScenarioSummary[]): Rows[] {
  const isOpenLoop = ({ scenario }: ScenarioSummary): boolean => scenario.rate > 0 || scenario.generator === "none";
  const tables = [
    openLoopRows(summaries.filter(isOpenLoop)),
    closedLoopRows(summaries.filter((summary) => !isOpenLoop(summary))),
    tailRows(summaries),
  ];
  return tables.filter((rows) => rows.length > 1).map(withoutEmptyColumns);
}

function withoutEmptyColumns(rows: Rows): Rows {
  return rows.map((row) => row.filter((_, column) => rows.slice(1).some((each) => each[column] !== "")));
}

function cells(summary: ScenarioSummary, quantity: Quantity, digits: number): string[] {
  const medians = serverKinds.map((kind) => median(valuesOf(summary, kind, quantity)));
  if (medians.every((value) => Number.isNaN(value))) return ["", ""];
  return [
    medians.map((value) => formatNumber(value, digits)).join(" / "),
    formatRatios(ratiosToEtcd(summary, quantity)),
  ];
}

function cpuCells(summary: ScenarioSummary): string[] {
  return cells(summary, "cpu", summary.ours.cpuUs < 100 ? 1 : 0);
}

/** Returns the row's label. It points out failed requests, because they do not count toward latency. */
function labelOf(summary: ScenarioSummary): string {
  const { scenario, ours, etcd } = summary;
  if (scenario.generator === "none") return `${titleOf(summary)} (CPU per second)`;
  return `${titleOf(summary)}${ours.failed + etcd.failed === 0 ? "" : ` (${ours.failed} / ${etcd.failed} failed)`}`;
}

function openLoopRows(summaries: readonly ScenarioSummary[]): Rows {
  const head = ["p50, ms", "ratio", "p99, ms", "ratio", "CPU, µs/req", "ratio"];
  const row = (summary: ScenarioSummary): string[] => [
    labelOf(summary),
    ...cells(summary, "p50", 2),
    ...cells(summary, "p99", 2),
    ...cpuCells(summary),
  ];
  return [["open loop, etcd-ts / etcd", ...head], ...summaries.map(row)];
}

function closedLoopRows(summaries: readonly ScenarioSummary[]): Rows {
  const head = ["req/s", "ratio", "mean, ms", "ratio", "p99, ms", "CPU, µs/req", "ratio"];
  const row = (summary: ScenarioSummary): string[] => [
    labelOf(summary),
    ...cells(summary, "rate", 0),
    ...cells(summary, "mean", 2),
    cells(summary, "p99", 1)[0]!,
    ...cpuCells(summary),
  ];
  return [["closed loop, etcd-ts / etcd", ...head], ...summaries.map(row)];
}

/** Shows the tail latency of a cluster at 10,000 puts per second. */
function tailRows(all: readonly ScenarioSummary[]): Rows {
  const summary = all.find(({ scenario }) => scenario.goals.p99Growth !== undefined);
  if (summary === undefined) return [];
  const rows = serverKinds.map((kind) => [
    kind === "ours" ? "etcd-ts" : "etcd",
    formatRuns(valuesOf(summary, kind, "rate"), 0),
    ...(["p50", "p99", "p999"] as const).map((name) => formatRuns(valuesOf(summary, kind, name), 2)),
    formatRatios(p99Growth(summary, all, kind)),
  ]);
  return [[titleOf(summary), "completed/s", "p50, ms", "p99, ms", "p99.9, ms", "p99 relative to 200/s"], ...rows];
}
