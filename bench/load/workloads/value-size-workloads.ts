/** Workloads that put large incompressible values into a cluster with Go's clientv3 (bench/load/clientv3). */
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { goProgram, packageRoot } from "../../../test/support/index.js";
import { cpuSecondsOf, diskBytesWrittenBy, residentMiB } from "../machine.js";
import { runForOutput } from "../programs.js";
import type { ServerCluster } from "../server-cluster.js";
import { ratioToEtcd, type Readings, type Workload, type WorkloadContext } from "./workload.js";

/** A phase of the load ends at whichever limit it reaches first. */
interface Phase {
  readonly ms: number;
  readonly bytes: number;
}

interface PutsOutput {
  readonly completed: number;
  readonly failed: number;
  readonly seconds: number;
  readonly p99Ms: number;
}

const inFlight = 32;
/** Long enough for V8 to optimize the code, and for the members' buffers to reach their working size. */
const warmUp: Phase = { ms: 10_000, bytes: 1000e6 };
const measurement: Phase = { ms: 4000, bytes: 1200e6 };
const graceMs = 60_000;
/** Longer than the interval between two backend commits of either server. */
const quietMs = 600;
const quietBytesMax = 1e6;

/** Waits until the members have stopped writing, so that their deferred work counts toward the phase that caused it. */
async function waitForQuietDisks(pids: readonly number[]): Promise<void> {
  for (let waitedMs = 0; waitedMs < graceMs; waitedMs += quietMs) {
    const before = diskBytesWrittenBy(pids);
    await delay(quietMs);
    if (diskBytesWrittenBy(pids) - before < quietBytesMax) return;
  }
  throw new Error(`the members are still writing ${graceMs} ms after the last put`);
}

async function runPhase(
  context: WorkloadContext<ServerCluster>,
  valueBytes: number,
  phase: Phase,
): Promise<PutsOutput> {
  const program = await goProgram("clientv3-puts", join(packageRoot, "bench", "load", "clientv3"));
  if (program === null) throw new Error("Go is missing");
  const { address, tls, pids } = await context.server.target("all");
  const ms = context.scaled(phase.ms);
  const limits = { duration: `${ms}ms`, "bytes-max": Math.max(valueBytes, context.scaled(phase.bytes)) };
  const flags = { address, ...tls, "value-bytes": valueBytes, "in-flight": inFlight, ...limits };
  const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  const before = await context.server.revision();
  const output = JSON.parse(await runForOutput(program, args, ms + graceMs)) as PutsOutput;
  await waitForQuietDisks(pids);
  await context.server.checkPutCount(before, output.completed, output.completed + output.failed);
  return output;
}

async function run(context: WorkloadContext<ServerCluster>, valueBytes: number): Promise<Readings> {
  const { pids } = context.server;
  await runPhase(context, valueBytes, warmUp);
  const [cpuBefore, writtenBefore] = [cpuSecondsOf(pids), diskBytesWrittenBy(pids)];
  const { completed, failed, seconds, p99Ms } = await runPhase(context, valueBytes, measurement);
  const cpu = ((cpuSecondsOf(pids) - cpuBefore) * 1e6) / completed;
  const written = (diskBytesWrittenBy(pids) - writtenBefore) / (pids.length * completed * valueBytes);
  const memory = Math.max(...pids.map((pid) => residentMiB(pid).anonymous));
  await context.server.check();
  return { rate: completed / seconds, p99: p99Ms, cpu, written, memory, failed };
}

const valueSize = (size: string, valueBytes: number, rateMin: number): Workload<ServerCluster> => ({
  name: `value-${size.replace(" ", "").toLowerCase()}`,
  title: `puts of ${size}, clientv3, ${inFlight} in flight`,
  supportsMutualTls: true,
  flags: ["--quota-backend-bytes=32000000000"],
  resultRows: {
    rate: ["puts per second", 0],
    p99: ["put p99, ms", 1],
    cpu: ["members' CPU per put, µs", 0],
    written: ["bytes that a member writes to disk per byte of value", 2],
    memory: ["anonymous memory of the largest member, MiB", 0],
    failed: ["failed puts", 0],
  },
  run: (context) => run(context, valueBytes),
  goals: (ours, etcd) => [
    { goal: "puts per second relative to etcd (at least)", value: ratioToEtcd("rate", ours, etcd), min: rateMin },
    { goal: "CPU per put relative to etcd (at most)", value: ratioToEtcd("cpu", ours, etcd), max: 0.7 },
  ],
});

export const valueSizeWorkloads: readonly Workload<ServerCluster>[] = [
  valueSize("10 KB", 10_000, 3),
  valueSize("100 KB", 100_000, 1.5),
  valueSize("1 MB", 1_000_000, 1.5),
];
