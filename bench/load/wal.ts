/**
 * Measures the WAL alone: the latency from append to durable for one record at a time, from Rust and from JavaScript.
 * It is compared with the same disk's baseline, a 4 KiB O_DIRECT write plus fdatasync on a zero-filled file. The
 * baseline is measured twice: by fio, whose percentiles are the sums of its write and sync percentiles, and by
 * wal_bench's own loop, which times both calls together.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { BenchOptions } from "./options.js";
import { runForOutput, toolVersion } from "./programs.js";
import { median } from "./statistics.js";

/** Latency percentiles in microseconds. */
export interface DiskLatency {
  readonly p50: number;
  readonly p99: number;
}

export interface WalRun {
  /** Null if fio is not installed. */
  readonly fio: DiskLatency | null;
  readonly loop: DiskLatency;
  readonly rust: DiskLatency;
  readonly js: DiskLatency;
}

const baselineFileBytes = 64 << 20;
const graceMs = 20_000;

/** Performs one run: measures fio, Rust and JavaScript in immediate succession. */
export async function measureWal(walBench: string, options: BenchOptions): Promise<WalRun> {
  const dir = mkdtempSync(join(options.folder, "etcd-ts-bench-wal-"));
  const seconds = Math.max(1, Math.round(options.measureMs / 2000));
  try {
    const fio = toolVersion("fio") === null ? null : await runFio(dir, seconds);
    const { log, floor } = JSON.parse(
      await runForOutput(walBench, [dir, String(2 * seconds)], 2000 * seconds + graceMs),
    ) as { log: RustLatency; floor: RustLatency };
    const child = fileURLToPath(new URL("wal-append.js", import.meta.url));
    const args = [child, join(dir, "js"), String(1000 * seconds)];
    const js = JSON.parse(await runForOutput(process.execPath, args, 1000 * seconds + graceMs)) as DiskLatency;
    return { fio, loop: fromRustLatency(floor), rust: fromRustLatency(log), js };
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

interface RustLatency {
  readonly p50Us: number;
  readonly p99Us: number;
}

const fromRustLatency = ({ p50Us, p99Us }: RustLatency): DiskLatency => ({ p50: p50Us, p99: p99Us });

type FioPercentiles = { readonly percentile: Readonly<Record<string, number>> };

async function runFio(dir: string, seconds: number): Promise<DiskLatency> {
  const file = join(dir, "floor");
  writeFileSync(file, new Uint8Array(baselineFileBytes), { flush: true });
  const shape = ["--name=floor", `--filename=${file}`, `--size=${baselineFileBytes}`, "--overwrite=1", "--bs=4k"];
  const calls = ["--rw=write", "--ioengine=sync", "--direct=1", "--fdatasync=1"];
  const how = ["--time_based", `--runtime=${seconds}`, "--output-format=json"];
  const text = await runForOutput("fio", [...shape, ...calls, ...how], 1000 * seconds + graceMs);
  rmSync(file);
  const { jobs } = JSON.parse(text.slice(text.indexOf("{"))) as {
    jobs: [{ write: { clat_ns: FioPercentiles }; sync: { lat_ns: FioPercentiles } }];
  };
  const [{ write, sync }] = jobs;
  const sum = (name: string): number =>
    ((write.clat_ns.percentile[name] ?? Number.NaN) + (sync.lat_ns.percentile[name] ?? Number.NaN)) / 1000;
  return { p50: sum("50.000000"), p99: sum("99.000000") };
}

/** WAL latency relative to the disk baseline, as medians of the ratios of the runs. */
interface WalRatios {
  readonly p50: number;
  readonly p99: number;
}

export function walRatios(runs: readonly WalRun[], source: "rust" | "js", baseline: "fio" | "loop"): WalRatios | null {
  if (runs.some((run) => run[baseline] === null)) return null;
  const ratio = (name: keyof DiskLatency): number =>
    median(runs.map((run) => run[source][name] / run[baseline]![name]));
  return { p50: ratio("p50"), p99: ratio("p99") };
}

/** Returns the medians of one measurement over the runs, or null if it was never taken. */
export function medianWal(runs: readonly WalRun[], source: keyof WalRun): DiskLatency | null {
  const values = runs.map((run) => run[source]).filter((value) => value !== null);
  if (values.length === 0) return null;
  return { p50: median(values.map(({ p50 }) => p50)), p99: median(values.map(({ p99 }) => p99)) };
}
