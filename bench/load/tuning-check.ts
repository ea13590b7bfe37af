/**
 * Checks the advice of `etcd-bench --tune` by following it, on three members with a fast network, a round trip of 60 ms,
 * and disks that stall. Exits with 1 if a saturated cluster changes its term, or if a predicted time is off by more than
 * a factor of 1.5. It takes about ten minutes and needs an idle machine. The stalls need FUSE.
 *
 *   node dist/bench/load/tuning-check.js [--only fast,distant,stalls,restart] [--scale 1] [--etcd]
 *
 * --scale shortens the loads, and --etcd runs etcd members instead.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { defaultSettings } from "../../src/tools/tuning/index.js";
import { VolatileDisk } from "../../test/e2e/power-loss/volatile-disk.js";
import { packageRoot, type ClusterMember } from "../../test/support/index.js";
import { Metrics } from "./metrics.js";
import { numberOf } from "./options.js";
import { buildPrograms, runForOutput } from "./programs.js";
import { formatNumber, formatRuns, markdown } from "./report.js";
import type { Run } from "./running/run.js";
import { entryOverheadBytes, walReadMs, type Tuning } from "./running/tuning.js";
import { ServerCluster } from "./server-cluster.js";
import { Server } from "./server.js";
import { median } from "./statistics.js";
import { findImplementations } from "./system-under-test.js";
import { failLeaderUnderLoad, outageMs } from "./workloads/failover-workloads.js";
import { WorkloadContext } from "./workloads/index.js";

type Context = WorkloadContext<ServerCluster>;

const environments = {
  fast: { peerRttMs: 0, stallMs: 0 },
  distant: { peerRttMs: 60, stallMs: 0 },
  stalls: { peerRttMs: 0, stallMs: 1500 },
};
type Environment = keyof typeof environments;

const tolerance = 1.5;
const stallIntervalMs = 5000;
const saturatedMs = 30_000;
const benchMsMax = 300_000;

const parts = [...(Object.keys(environments) as Environment[]), "restart"] as const;
const { values } = parseArgs({
  options: { only: { type: "string" }, scale: { type: "string" }, etcd: { type: "boolean" } },
});
const only: readonly string[] = values.only?.split(",") ?? parts;
if (!only.every((name) => parts.some((part) => part === name))) throw new Error(`--only: expected ${parts.join(", ")}`);
const scale = numberOf("scale", values.scale, 1);
const repeats = Math.ceil(3 * scale);
const implementation = (await findImplementations())[values.etcd === true ? "etcd" : "ours"];
const [program] = buildPrograms(["load"]) as [string];
const dir = mkdtempSync(join(tmpdir(), "etcd-ts-bench-"));
const contextOptions = { program, dir, seed: 1, scale, curves: [] };
const rows = [["check", "predicted", "measured", "result"]];

function record(title: string, predicted: string, measured: string, isRight: boolean): void {
  rows.push([title, predicted, measured, isRight ? "ok" : "wrong"]);
  console.error(`bench: ${rows.at(-1)!.join(" | ")}`);
  if (!isRight) process.exitCode = 1;
}

function recordTimes(title: string, predictedMs: number, measuredMs: readonly number[]): void {
  const ratio = median(measuredMs) / predictedMs;
  record(
    `${title}, ms`,
    formatNumber(predictedMs, 0),
    formatRuns(measuredMs, 0),
    ratio <= tolerance && ratio >= 1 / tolerance,
  );
}

/** Stalls one disk after another. Returns a function that ends the stalls. */
function stallInTurns(disks: readonly VolatileDisk[], stallMs: number): () => Promise<unknown> {
  let turn = 0;
  let resumption: NodeJS.Timeout | undefined;
  const timer = setInterval(() => {
    const disk = disks[turn++ % disks.length];
    void disk?.configure({ stalledSyncs: /./ });
    resumption = setTimeout(() => void disk?.configure({}), stallMs);
  }, stallIntervalMs);
  return () => {
    clearInterval(timer);
    clearTimeout(resumption);
    return Promise.all(disks.map((disk) => disk.configure({})));
  };
}

async function withCluster<T>(
  name: Environment,
  flags: readonly string[],
  use: (context: Context) => Promise<T>,
): Promise<T> {
  const { peerRttMs, stallMs } = environments[name];
  const disks: VolatileDisk[] = [];
  const prepare = async ({ dataDir }: ClusterMember): Promise<void> => {
    if (stallMs > 0) disks.push(await VolatileDisk.mount(dataDir, 1, 2 ** 33));
  };
  const server = await ServerCluster.start(implementation, { members: 3, dir, flags, peerRttMs, prepare });
  const endStalls = stallInTurns(disks, stallMs);
  try {
    return await use(new WorkloadContext(server, contextOptions));
  } finally {
    await endStalls();
    for (const { member } of server.cluster.members) await member?.kill();
    for (const disk of disks) await disk.unmount();
    await server.discard();
  }
}

async function askBench({ server }: Context): Promise<Tuning> {
  const { address } = await server.target("all");
  const main = join(packageRoot, "dist", "bench", "load", "main.js");
  const args = [main, `--endpoints=${address}`, "--tune", "--only=put-2k", `--seconds=${4 * scale}`];
  const lines = (await runForOutput(process.execPath, args, benchMsMax)).trim().split("\n");
  console.error(lines.slice(0, -1).join("\n"));
  return (JSON.parse(lines.at(-1)!) as Run).tuning!;
}

/** Suspends the leader repeatedly, and returns the duration of each outage. */
async function measureFailovers(context: Context, predictedMs: number): Promise<number[]> {
  const afterMs = Math.round(tolerance * predictedMs) + 300;
  const outages: number[] = [];
  for (let i = 0; i < repeats; i++) {
    const { timeline, failureUs } = await failLeaderUnderLoad(context, { signal: "SIGSTOP", beforeMs: 700, afterMs });
    outages.push(outageMs(timeline, failureUs, failureUs + 1000 * afterMs));
  }
  return outages;
}

async function countElectionsAtFullLoad(context: Context): Promise<number> {
  const term = async (): Promise<number> => Number((await (await context.server.leader()).status())["raftTerm"]);
  const before = await term();
  await context.requests({ warmupMs: 0, measureMs: context.scaled(saturatedMs) }, await context.server.target("all"));
  return (await term()) - before;
}

/** Returns whether a follower needs a snapshot after it has been down during this many writes. */
async function needsSnapshot(context: Context, writes: number): Promise<boolean> {
  const { server } = context;
  const leader = await server.leader();
  const follower = server.cluster.members.find((each) => each !== leader)!;
  // A linearizable read waits until the follower is up to date.
  await follower.callWithRetry("KV/Range", { key: "AA==" });
  await follower.member!.kill();
  await context.load({ call: "put", total: Math.round(writes), "warmup-ms": 0, pid: 0 });
  await follower.relaunch().ready();
  const metrics = await Metrics.read(`http://127.0.0.1:${follower.clientPort}`);
  return metrics.value("etcd_network_snapshot_receive_success") > 0;
}

async function checkEnvironment(name: Environment): Promise<void> {
  const { settings, predicted, evidence } = await withCluster(name, [], async (context) => {
    const tuning = await askBench(context);
    const { failoverMs } = tuning.predicted.before;
    recordTimes(`${name}: failover with the defaults`, failoverMs, await measureFailovers(context, failoverMs));
    return tuning;
  });
  const flags = Object.entries(settings).map(([flag, { value }]) => `--${flag}=${value}`);
  const { failoverMs, missedWrites } = predicted.after;
  await withCluster(name, flags, async (context) => {
    // The predicted absence is a minimum, so the follower first stays just below it.
    for (const factor of [0.99, tolerance]) {
      const seconds = formatNumber((factor * missedWrites) / evidence.writesPerSecond, 1);
      const [expected, found] = [factor > 1, await needsSnapshot(context, factor * missedWrites)];
      record(
        `${name}: snapshot after missing the writes of ${seconds} s`,
        String(expected),
        String(found),
        expected === found,
      );
    }
    const elections = await countElectionsAtFullLoad(context);
    record(`${name}: elections at full load`, "0", String(elections), elections === 0);
    recordTimes(`${name}: failover with the advice`, failoverMs, await measureFailovers(context, failoverMs));
  });
}

async function measureRestarts(puts: number, snapshotCount: number): Promise<number[]> {
  const server = await Server.start(implementation, dir, { flags: [`--snapshot-count=${snapshotCount}`] });
  try {
    await new WorkloadContext(server, contextOptions).load({ call: "put", total: puts, keys: 1000, "warmup-ms": 0 });
    const times: number[] = [];
    for (let i = 0; i < repeats; i++) times.push(await server.restart());
    return times;
  } finally {
    await server.discard();
  }
}

/** The effect of an advised --snapshot-count is below the noise of a restart, so this uses a far higher one. */
async function checkRestart(): Promise<void> {
  const puts = Math.round(500_000 * scale);
  const truncatedMs = median(await measureRestarts(puts, defaultSettings["snapshot-count"]));
  const addedMs = (await measureRestarts(puts, 2 * puts)).map((ms) => ms - truncatedMs);
  const predictedMs = walReadMs(puts * (256 + entryOverheadBytes), implementation.name === "etcd");
  recordTimes(`restart: time for ${formatNumber(puts, 0)} entries in the WAL`, predictedMs, addedMs);
}

try {
  for (const part of parts.filter((name) => only.includes(name)))
    await (part === "restart" ? checkRestart() : checkEnvironment(part));
} finally {
  rmSync(dir, { recursive: true, force: true });
  console.log(markdown(rows));
}
