/** Runs the benchmarks that compare etcd-ts with and without a feature, and formats their JSON output as tables. */
import { fileURLToPath } from "node:url";
import type { PutLatency } from "../interference.js";
import type { BenchOptions } from "../options.js";
import { buildPrograms, runForOutput } from "../programs.js";
import { formatRatios, formatRuns, type Rows } from "../report.js";
import { ratiosOf } from "../statistics.js";

const benchmarkMsMax = 4 * 3_600_000;

async function runBenchmark<Printed>(
  name: string,
  { turns, folder }: BenchOptions,
  ...args: string[]
): Promise<Printed> {
  const [load] = buildPrograms(["load"]);
  const file = fileURLToPath(new URL(`../${name}.js`, import.meta.url));
  console.error(`bench: ${[name, ...args].join(" ")}`);
  const all = [file, `--turns=${turns}`, `--folder=${folder}`, `--load=${load}`, ...args];
  return JSON.parse(await runForOutput(process.execPath, all, benchmarkMsMax)) as Printed;
}

/** Returns a row with the results without and with a feature, and their ratios. */
function row(title: string, off: readonly number[], on: readonly number[], digits: number): string[] {
  return [title, formatRuns(off, digits), formatRuns(on, digits), formatRatios(ratiosOf(on, off))];
}

interface CompressionOutput {
  readonly readings: Readonly<Record<string, readonly (readonly [plain: number, compressed: number])[]>>;
}

export async function compressionRows(options: BenchOptions): Promise<Rows> {
  const rowOf = ({ readings }: CompressionOutput, name: string, title: string, digits = 0): string[] =>
    row(
      title,
      readings[name]!.map(([plain]) => plain),
      readings[name]!.map(([, compressed]) => compressed),
      digits,
    );
  const puts = await runBenchmark<CompressionOutput>("compression", options, "--puts");
  const rows = [
    ["measurement", "uncompressed", "compressed", "ratio"],
    rowOf(puts, "puts, /s", "pod puts per second, 20 × 10"),
  ];
  for (const size of [4000, 100_000]) {
    const nodes = Math.ceil(size * options.scale);
    const output = await runBenchmark<CompressionOutput>("compression", options, `--nodes=${nodes}`);
    rows.push(
      rowOf(output, "disk, MB", `**${nodes.toLocaleString("en-US")} nodes:** database size, MB`),
      rowOf(output, "first writes, /s", "writes per second with three watches, first quarter of the data"),
      rowOf(output, "later writes, /s", "writes per second, remaining data"),
      rowOf(output, "from the disk, ms", "list of 10,000 pods from disk, ms"),
      rowOf(output, "10000 pods, /s", "lists per second from the page cache", 1),
      rowOf(output, "500 pods, /s", "pages of 500 per second from the page cache"),
    );
  }
  return rows;
}

type BackupPhase = "undisturbed" | "log" | "snapshot";

interface BackupOutput {
  readonly results: readonly Readonly<Record<BackupPhase, { readonly p99Ms: number }>>[];
}

interface TenantsOutput {
  readonly readings: Readonly<Record<string, readonly { readonly value: number }[]>>;
}

/** Returns the table for backups, quotas, rate limits and the audit log. */
export async function featureRows(options: BenchOptions): Promise<Rows> {
  const { scale } = options;
  const keys = Math.ceil(500_000 * scale);
  const backupArgs = [`--revisions=${keys}`, `--keys=${keys}`, "--bytes=1000", `--seconds=${20 * scale}`];
  const { results } = await runBenchmark<BackupOutput>("backup", options, ...backupArgs);
  const { readings } = await runBenchmark<TenantsOutput>("tenants", options, `--seconds=${Math.ceil(11 * scale)}`);
  const p99 = (phase: BackupPhase): number[] => results.map((run) => run[phase].p99Ms);
  const values = (name: string): number[] => readings[name]!.map(({ value }) => value);
  const cpuRow = (title: string, name: string): string[] => [
    title,
    "",
    "",
    formatRatios(values(`CPU a put, times plain, ${name}`)),
  ];
  const alone = values("p99 ms of 100 puts/s");
  return [
    ["measurement", "without", "with", "ratio"],
    row("put p99 while a backup stores log entries on the same disk, ms", p99("undisturbed"), p99("log"), 1),
    row("put p99 while a backup writes and verifies a snapshot, ms", p99("undisturbed"), p99("snapshot"), 1),
    cpuRow("CPU per put with 1,000 prefix quotas", "1,000 quotas"),
    cpuRow("CPU per put with an audit log", "audit log"),
    row(
      "p99 of 100 puts/s next to a tenant with 500 requests in flight, ms",
      alone,
      values("next to a greedy tenant"),
      1,
    ),
    row("the same, with that tenant limited to 1,000 requests/s, ms", alone, values("next to one with a rate"), 1),
  ];
}

export async function autoMaintenanceRows(options: BenchOptions): Promise<Rows> {
  type Run = { undisturbed: PutLatency; disturbed: PutLatency; defragMs: number };
  // The sizes are not scaled, because a member does not defragment a smaller database.
  const args = ["--revisions=450000", "--keys=150000", "--bytes=1000", "--servers=ours"];
  const { results } = await runBenchmark<{ results: Run[] }>("auto-maintenance", options, ...args);
  const latencyRow = (title: string, name: "p50Ms" | "p99Ms" | "maxMs"): string[] =>
    row(
      title,
      results.map((run) => run.undisturbed[name]),
      results.map((run) => run.disturbed[name]),
      2,
    );
  const seconds = results.map(({ defragMs }) => defragMs / 1000);
  return [
    ["2,000 puts per second", "before", "during the defragmentation", "ratio"],
    latencyRow("put p50, ms", "p50Ms"),
    latencyRow("put p99, ms", "p99Ms"),
    latencyRow("slowest put, ms", "maxMs"),
    ["duration, s", "", formatRuns(seconds, 1), ""],
  ];
}
