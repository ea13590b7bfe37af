/** Formats the summarized results as tables, for the terminal and for docs/benchmarks.md. */
import type { ContentRun } from "./content.js";
import type { ScenarioResults, ScenarioSummary, ServerSummary, ServerKind, GoalResult, WalSummary } from "./summary.js";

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

const comparisonCells = (ours: number, etcd: number, digits: number): string[] => [
  formatNumber(ours, digits),
  formatNumber(etcd, digits),
  Number.isFinite(ours / etcd) ? `${(ours / etcd).toFixed(2)} ×` : "–",
];

export function throughputRows(summaries: readonly ScenarioSummary[]): Rows {
  const head = ["throughput", "etcd-ts req/s", "etcd req/s", "ratio", "etcd-ts CPU µs/req", "etcd CPU µs/req", "ratio"];
  const row = ({ scenario, ours, etcd }: ScenarioSummary): string[] => [
    scenario.title,
    ...comparisonCells(ours.requestsPerSecond, etcd.requestsPerSecond, 0),
    ...comparisonCells(ours.cpuUs, etcd.cpuUs, 1),
  ];
  return [head, ...summaries.map(row)];
}

export function latencyRows(summaries: readonly ScenarioSummary[]): Rows {
  const statistics = ["mean", "p50", "p99"] as const;
  const head = ["latency, ms", ...statistics.flatMap((name) => [`etcd-ts ${name}`, `etcd ${name}`, "ratio"])];
  const row = ({ scenario, ours, etcd }: ScenarioSummary): string[] => [
    scenario.title,
    ...statistics.flatMap((name) =>
      comparisonCells(ours.latency?.[name] ?? Number.NaN, etcd.latency?.[name] ?? Number.NaN, 2),
    ),
  ];
  return [head, ...summaries.map(row)];
}

export function serverRows({ ours, etcd }: Readonly<Record<ServerKind, ServerSummary>>): Rows {
  const share = ({ fastFsyncShare }: ServerSummary): string => formatNumber(fastFsyncShare * 100, 2);
  return [
    ["disk", "etcd-ts", "etcd"],
    ["WAL fsyncs within 1 ms at the offered rate, %", share(ours), share(etcd)],
  ];
}

export function contentRows({ ours, etcd }: Readonly<Record<ServerKind, ContentRun>>): Rows {
  const row = (title: string, pick: (server: ContentRun) => number): string[] => [
    title,
    ...comparisonCells(pick(ours), pick(etcd), 0),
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

export function walRows(wal: WalSummary): Rows {
  const names = {
    fio: "disk baseline (fio)",
    loop: "disk baseline (write loop)",
    rust: "WAL from Rust",
    js: "WAL from JavaScript",
  };
  const rows = Object.entries(names).map(([name, title]) => {
    const latency = wal[name as keyof WalSummary];
    return [title, formatNumber(latency?.p50 ?? Number.NaN, 0), formatNumber(latency?.p99 ?? Number.NaN, 0)];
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
