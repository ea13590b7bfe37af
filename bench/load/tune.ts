/**
 * `npm run bench -- --tune`: measures etcd-ts clusters over a grid of --heartbeat-interval, --election-timeout and
 * --snapshot-count. docs/internals/benchmarking.md explains how to read the table.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { ourCommand } from "../../test/support/index.js";
import { describeMachine } from "./machine.js";
import type { BenchOptions, Grid } from "./options.js";
import { buildPrograms } from "./programs.js";
import { formatNumber, table } from "./report.js";
import { ServerCluster } from "./server-cluster.js";
import { WorkloadContext, type Readings } from "./workloads/index.js";
import { outageMs, failLeaderUnderLoad } from "./workloads/failover-workloads.js";

/** One combination of values in the grid. */
interface Setting {
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly snapshotCount: number;
}

/** Minimum election timeout, in heartbeat intervals. etcd rejects a shorter one. */
const heartbeatsMin = 5;
const members = 3;
/** The same number of puts for every setting, so that WAL sizes are comparable. */
const puts = 100_000;

/** Returns all combinations that a member accepts. */
export function settingsOf({ heartbeats, elections, snapshotCounts }: Grid): Setting[] {
  return heartbeats.flatMap((heartbeatMs) =>
    elections
      .filter((electionMs) => electionMs >= heartbeatsMin * heartbeatMs)
      .flatMap((electionMs) => snapshotCounts.map((snapshotCount) => ({ heartbeatMs, electionMs, snapshotCount }))),
  );
}

async function measure(context: WorkloadContext<ServerCluster>, { electionMs }: Setting): Promise<Readings> {
  await context.warmUp();
  const { seconds } = await context.load<{ seconds: number }>({
    call: "put",
    total: context.scaled(puts),
    "warmup-ms": 0,
  });
  const log = context.server.walMiB();
  const p99 = await context.putsP99(context.scaled(3000));
  const outage = async (signal: NodeJS.Signals): Promise<number> => {
    // After a split vote, the election is repeated after another timeout.
    const afterMs = 1000 + 4 * electionMs;
    const { timeline, failureUs } = await failLeaderUnderLoad(context, { signal, beforeMs: 500, afterMs });
    return outageMs(timeline, failureUs, failureUs + 1000 * afterMs);
  };
  return {
    rate: context.scaled(puts) / seconds,
    p99,
    kill: await outage("SIGKILL"),
    pause: await outage("SIGSTOP"),
    log,
  };
}

export async function tune(options: BenchOptions): Promise<void> {
  const settings = settingsOf(options.grid);
  if (settings.length === 0)
    throw new Error(`the election timeout must be at least ${heartbeatsMin} times the heartbeat interval`);
  const [program] = buildPrograms(["load"]) as [string];
  const { cpu, cores, fileSystem } = describeMachine(options.folder);
  console.log(`${members} members on one machine: ${cpu}, ${cores} cores, ${fileSystem}\n`);
  const dir = mkdtempSync(join(options.folder, "etcd-ts-bench-"));
  const { seed, scale, peerRttMs } = options;
  const measured: (Setting & Readings)[] = [];
  try {
    for (const setting of settings) {
      const { heartbeatMs, electionMs, snapshotCount } = setting;
      const flags = [
        `--heartbeat-interval=${heartbeatMs}`,
        `--election-timeout=${electionMs}`,
        `--snapshot-count=${snapshotCount}`,
      ];
      const implementation = { name: "ours", command: ourCommand() } as const;
      const cluster = await ServerCluster.start(implementation, { members, dir: options.folder, flags, peerRttMs });
      const workload = { run: (context: WorkloadContext<ServerCluster>) => measure(context, setting) };
      const readings = await WorkloadContext.run(workload, cluster, { program, dir, seed, scale, curves: [] });
      measured.push({ ...setting, ...readings });
      // Print each result right away, in case the user interrupts a long benchmark.
      const formatted = Object.entries(readings).map(([name, value]) => `${name} ${formatNumber(value, 1)}`);
      console.error(`bench: ${flags.join(" ")}: ${formatted.join(", ")}`);
    }
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
  console.log(`${tuneTable(measured)}\n\n${JSON.stringify({ bench: "tune", measured })}`);
}

function tuneTable(measured: readonly (Setting & Readings)[]): string {
  const head = [
    "heartbeat, election ms",
    "snapshot-count",
    "puts/s",
    "p99 ms",
    "outage after kill, ms",
    "outage after pause, ms",
    "WAL MiB",
  ];
  const row = (each: Setting & Readings): string[] => [
    `${each.heartbeatMs}, ${each.electionMs}`,
    String(each.snapshotCount),
    formatNumber(each["rate"]!, 0),
    formatNumber(each["p99"]!, 1),
    formatNumber(each["kill"]!, 0),
    formatNumber(each["pause"]!, 0),
    formatNumber(each["log"]!, 0),
  ];
  return table([head, ...measured.map(row)]);
}
