/** Lease workloads: grant and keepalive throughput, memory per lease, and many leases expiring together. */
import { readFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { putResultRows, putGoal, ratioToEtcd, type WorkloadContext, type Readings, type Workload } from "./workload.js";
import { withWatchers } from "./watchers.js";

interface KeepAliveOutput {
  readonly completed: number;
  readonly failed: number;
  readonly cpuSeconds: number;
}

const measureMs = 4000;

async function grant(context: WorkloadContext, count: number, ttl: number): Promise<void> {
  const { failed } = await context.load<{ failed: Record<string, number> }>({
    call: "grant",
    total: count,
    "warmup-ms": 0,
    ttl,
    answered: context.file("granted"),
  });
  if (Object.keys(failed).length > 0) throw new Error(`grants failed: ${JSON.stringify(failed)}`);
}

const calls: Workload = {
  name: "lease-calls",
  title: "grant and keepalive, 100 × 10",
  resultRows: {
    grants: ["grants per second", 0],
    grantCpu: ["server CPU per grant, µs", 1],
    keepAlives: ["keepalives per second", 0],
    keepAliveCpu: ["server CPU per keepalive, µs", 1],
  },
  run: async (context) => {
    const grants = await context.requests({ call: "grant", measureMs: context.scaled(measureMs) });
    const kept = await context.load<KeepAliveOutput>({
      call: "keepalive",
      keys: grants.succeededMin,
      "measure-ms": context.scaled(measureMs),
    });
    if (grants.failed + kept.failed > 0) throw new Error(`${grants.failed} grants, ${kept.failed} keepalives failed`);
    return {
      grants: grants.requestsPerSecond,
      grantCpu: grants.cpuUs,
      keepAlives: (kept.completed * 1000) / context.scaled(measureMs),
      keepAliveCpu: (kept.cpuSeconds * 1e6) / kept.completed,
    };
  },
  goals: (ours, etcd) => [
    { goal: "grants per second relative to etcd (at least)", value: ratioToEtcd("grants", ours, etcd), min: 3 },
    { goal: "keepalives per second relative to etcd (at least)", value: ratioToEtcd("keepAlives", ours, etcd), min: 3 },
  ],
};

const memory: Workload = {
  name: "lease-memory",
  title: "100,000 leases",
  resultRows: {
    memory: ["resident memory, MiB", 0],
    leaseMemory: ["  per lease, bytes", 0],
  },
  run: async (context) => {
    const leases = context.scaled(100_000);
    const before = await context.settledMemory();
    await grant(context, leases, 3600);
    const after = await context.settledMemory();
    return { memory: after, leaseMemory: ((after - before) * 2 ** 20) / leases };
  },
  goals: (ours, etcd) => [
    { goal: "memory relative to etcd (at most)", value: ratioToEtcd("memory", ours, etcd), max: 0.7 },
  ],
};

/**
 * Grants leases at full speed, attaches one key to each, and lets them expire. A watcher records when each key is
 * deleted and checks that no two deletes share a revision. etcd revokes only 1,000 leases per second, so it is measured
 * only for as long as etcd-ts would need.
 */
function expiryWorkload(count: number, ttl: number, withinMs: number): Workload {
  return {
    name: `lease-end-${count / 1000}k`,
    title: `${count.toLocaleString("en-US")} leases expiring together`,
    resultRows: {
      lateP50: ["delay from lease expiry to key deletion, p50, ms", 0],
      lateMax: ["  maximum, ms", 0],
      gone: ["keys deleted while puts were measured", 0],
      ...putResultRows,
    },
    run: (context) => runExpiry(context, context.scaled(count), ttl, withinMs),
    goals: (ours, etcd) => [
      { goal: "maximum delay from lease expiry to key deletion, ms (at most)", value: ours["lateMax"]!, max: withinMs },
      putGoal(ours, etcd),
    ],
  };
}

async function runExpiry(context: WorkloadContext, leases: number, ttl: number, withinMs: number): Promise<Readings> {
  await context.warmUp();
  const calmP99 = await context.putsP99(context.scaled(8000));
  await grant(context, leases, ttl);
  const granted = Date.now();
  await context.load({ call: "put-lease", total: leases, "warmup-ms": 0, "value-bytes": 64 });
  const settings = { watched: "lease-keys", connections: 1, answered: context.file("granted"), ttl };
  const readings = await withWatchers(context, settings, async (watchers) => {
    const end = granted + ttl * 1000;
    // Start early enough for the puts' warm-up to finish before the first leases expire.
    const lead = 1000 + 500 + (granted - (await firstGranted(context)));
    if (end - lead < Date.now())
      throw new Error(`${context.server.name}: the leases expire before the setup is complete`);
    await delay(end - lead - Date.now());
    const putP99 = await context.putsP99(lead - 1000 + 2 * withinMs + 2000);
    const received = context.isEtcd ? await watchers.readEvents(leases, 1) : await watchers.wait(leases, 4 * withinMs);
    const { lateUs, events } = received;
    if (lateUs.min < -1_000_000) throw new Error(`a lease expired ${-lateUs.min} µs early`);
    return { calmP99, putP99, gone: events, lateP50: lateUs.p50 / 1000, lateMax: lateUs.max / 1000 };
  });
  context.remove("granted");
  return readings;
}

/** Returns the time at which the first lease was granted, in ms since the epoch. */
async function firstGranted(context: WorkloadContext): Promise<number> {
  return Number((await readFile(context.file("granted"))).readBigUInt64LE(0) / 1000n);
}

export const leaseWorkloads: readonly Workload[] = [
  calls,
  memory,
  expiryWorkload(10_000, 15, 500),
  expiryWorkload(100_000, 45, 5000),
];
