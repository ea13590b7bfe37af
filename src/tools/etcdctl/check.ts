/** etcdctl check perf and check datascale: test whether a cluster can sustain a load. Both write to the cluster. */
import { quoteText, shellWord } from "../../platform/base/index.js";
import { clientText, fetchMetrics, type EtcdClient, type Metrics } from "../../client/index.js";
import { command, CommandError, ExitCode, print, printError, stringFlag, boolFlag } from "../cli/index.js";
import type { Invocation, Flags } from "../cli/index.js";
import { kvRpc, maintenanceRpc } from "../../proto/index.js";
import { ProgressBar, runLoad, type LoadResult } from "./load.js";
import { keyRange } from "./range.js";
import { orFail, Session } from "./session.js";

const loadNames: Readonly<Record<string, "s" | "m" | "l" | "xl">> = {
  s: "s",
  small: "s",
  m: "m",
  medium: "m",
  l: "l",
  large: "l",
  xl: "xl",
  xLarge: "xl",
};

const perfLoads = {
  s: { rate: 150, clients: 50 },
  m: { rate: 1000, clients: 200 },
  l: { rate: 8000, clients: 500 },
  xl: { rate: 15_000, clients: 1000 },
};
const perfSeconds = 60;

const scaleLoads = {
  s: { puts: 10_000, clients: 50 },
  m: { puts: 100_000, clients: 200 },
  l: { puts: 1_000_000, clients: 500 },
  xl: { puts: 3_000_000, clients: 1000 },
};

const maintenanceTimeoutMs = 30_000;

const commonFlags = {
  "auto-compact": boolFlag("Afterwards, discard the history of all keys in the cluster, not only of the test keys"),
  "auto-defrag": boolFlag("Afterwards, defragment each member in --endpoints"),
};

function parseLoadName(name: string): "s" | "m" | "l" | "xl" {
  const load = loadNames[name];
  if (load === undefined) throw new CommandError(ExitCode.BadFeature, `unknown load option ${name}`);
  return load;
}

const prefixRange = (prefix: string): ReturnType<typeof keyRange> =>
  keyRange(prefix, undefined, { prefix: true, "from-key": false });

async function requireEmptyPrefix(client: EtcdClient, prefix: string, quote: string): Promise<void> {
  const { kvs } = await orFail(client.invoke(kvRpc.Range, { ...prefixRange(prefix), limit: 1 }));
  if (kvs.length === 0) return;
  const advice = `Delete with ${quote}etcdctl del --prefix ${shellWord(prefix)}${quote} first`;
  throw new CommandError(ExitCode.InvalidInput, `prefix ${quoteText(prefix)} has keys. ${advice}`);
}

async function deleteAll(client: EtcdClient, prefix: string): Promise<number> {
  return (await client.invoke(kvRpc.DeleteRange, prefixRange(prefix))).header?.revision ?? 0;
}

async function compactAndDefrag(
  session: Session,
  client: EtcdClient,
  revision: number,
  flags: CleanupFlags,
): Promise<void> {
  const deadline = (): { deadline: number } => ({ deadline: performance.now() + maintenanceTimeoutMs });
  if (flags["auto-compact"]) {
    print(`Compacting with revision ${revision}\n`);
    await orFail(client.invoke(kvRpc.Compact, { revision, physical: true }, deadline()));
    print(`Compacted with revision ${revision}\n`);
  }
  if (!flags["auto-defrag"]) return;
  for (const endpoint of session.endpoints) {
    print(`Defragmenting ${quoteText(endpoint)}\n`);
    const member = await session.connect([endpoint]);
    await orFail(member.invoke(maintenanceRpc.Defragment, {}, deadline()));
    print(`Defragmented ${quoteText(endpoint)}\n`);
  }
}

interface CleanupFlags {
  readonly "auto-compact": boolean;
  readonly "auto-defrag": boolean;
}

/**
 * Opens `count` connections to simulate that many clients. The first Ctrl-C aborts the returned signal, which stops the
 * load and lets the cleanup run; the second exits immediately.
 */
async function prepare(invocation: Invocation<Flags>, count: number): Promise<[Session, EtcdClient[], AbortSignal]> {
  const session = await Session.of(invocation);
  const clients = await Promise.all(Array.from({ length: count }, () => session.connect()));
  const stop = new AbortController();
  const abort = (): void => stop.abort();
  process.once("SIGINT", abort);
  invocation.cleanups.push(() => void process.off("SIGINT", abort));
  return [session, clients, stop.signal];
}

function printErrors({ errors }: LoadResult): void {
  if (errors.size === 0) return;
  print("FAIL: too many errors\n");
  for (const [error, count] of errors) print(`FAIL: ERROR(${error}) -> ${count}\n`);
}

/**
 * Returns the first endpoint's metrics, or undefined if they are unavailable. They only serve to explain the result, so
 * the check runs without them.
 */
async function tryReadMetrics(session: Session): Promise<Metrics | undefined> {
  try {
    return await fetchMetrics(session.endpoints[0]!, session.security.tls);
  } catch {
    return undefined;
  }
}

/**
 * Describes the bottleneck: the component that accounts for most of the write latency, as far as the member's metrics
 * show.
 */
export function bottleneckText(
  result: LoadResult,
  before: Metrics | undefined,
  after: Metrics | undefined,
  roundTripS: number,
): string {
  const { meanS, clientCpu } = result;
  const ms = (seconds: number): string => `${(seconds * 1000).toFixed(1)}ms`;
  if (clientCpu > 0.9) return "etcdctl itself: it ran out of CPU, so the cluster may sustain more";
  if (roundTripS > meanS / 2) return `the network: ${ms(roundTripS)} of ${ms(meanS)} per write is round-trip time`;
  const increase = (name: string): number => (after?.get(name) ?? 0) - (before?.get(name) ?? 0);
  const flushes = increase("etcd_disk_wal_fsync_duration_seconds_count");
  const flushS = flushes > 0 ? increase("etcd_disk_wal_fsync_duration_seconds_sum") / flushes : 0;
  if (flushS > meanS / 3) return `the disk: a WAL fsync takes ${ms(flushS)} of ${ms(meanS)} per write`;
  if (after === undefined) return "unknown: the member's metrics could not be read";
  return `the CPU: neither the disk (${ms(flushS)} per fsync) nor the network (${ms(roundTripS)}) accounts for most of ${ms(meanS)} per write`;
}

/** Measures the round-trip time to a member with serializable reads, which involve neither the disk nor a quorum. */
async function measureRoundTripSeconds(client: EtcdClient): Promise<number> {
  let best = Infinity;
  for (let i = 0; i < 5; i++) {
    const startMs = performance.now();
    await orFail(client.invoke(kvRpc.Range, { key: Buffer.from("health"), serializable: true }));
    best = Math.min(best, (performance.now() - startMs) / 1000);
  }
  return best;
}

const perfCommand = command({
  use: "perf",
  short: "Writes at a fixed rate for 60 seconds, and reports whether the cluster keeps up",
  long: `Writes at a fixed rate for 60 seconds, and reports whether the cluster keeps up.

The test passes if no put fails, the cluster reaches 90% of the rate, no put takes over 500 ms, and the standard
deviation of the latency is at most 100 ms.`,
  flags: {
    load: stringFlag(
      "Target rate: s (150 puts/s from 50 clients), m (1,000 from 200), l (8,000 from 500) or xl (15,000 from 1,000)",
      "s",
      { choices: ["small", "medium", "large", "xLarge"] },
    ),
    prefix: stringFlag(
      "Prefix for the test keys. It must be empty, and is emptied again at the end",
      "/etcdctl-check-perf/",
    ),
    ...commonFlags,
  },
  run: async (invocation) => {
    const { rate, clients: count } = perfLoads[parseLoadName(invocation.flags.load)];
    const { prefix } = invocation.flags;
    const [session, clients, signal] = await prepare(invocation, count);
    const client = clients[0]!;
    await requireEmptyPrefix(client, prefix, "'");
    const roundTripS = await measureRoundTripSeconds(client);
    const before = await tryReadMetrics(session);
    const bar = new ProgressBar(perfSeconds);
    const timer = setInterval(() => bar.add(), 1000);
    invocation.cleanups.push(() => clearInterval(timer));
    const sizes = { keyBytes: 256, valueBytes: 1024 };
    const result = await runLoad({ clients, prefix, rate, seconds: perfSeconds, signal, ...sizes });
    clearInterval(timer);
    if (!signal.aborted) bar.add(perfSeconds);
    bar.finish();
    const after = await tryReadMetrics(session);
    try {
      await compactAndDefrag(session, client, await deleteAll(client, prefix), invocation.flags);
    } catch (error) {
      if (error instanceof CommandError) throw error;
      print(`FAIL: Cleanup failed during key deletion: ERROR(${clientText(error)})\n`);
    }
    const isPassed = showVerdict(result, rate);
    printError(`The write bottleneck is ${bottleneckText(result, before, after, roundTripS)}.\n`);
    print(isPassed ? "PASS\n" : "FAIL\n");
    if (!isPassed) throw new CommandError(ExitCode.Error);
  },
});

function showVerdict(result: LoadResult, rate: number): boolean {
  const { putsPerSecond, slowestS, deviationS, errors } = result;
  printErrors(result);
  const puts = Math.floor(putsPerSecond) + 1;
  const isFast = putsPerSecond / rate > 0.9;
  print(isFast ? `PASS: Throughput is ${puts} writes/s\n` : `FAIL: Throughput too low: ${puts} writes/s\n`);
  const slowest = `${slowestS.toFixed(6)}s\n`;
  print(slowestS > 0.5 ? `Slowest request took too long: ${slowest}` : `PASS: Slowest request took ${slowest}`);
  const deviation = `${deviationS.toFixed(6)}s\n`;
  print(deviationS > 0.1 ? `Stddev too high: ${deviation}` : `PASS: Stddev is ${deviation}`);
  return errors.size === 0 && isFast && slowestS <= 0.5 && deviationS <= 0.1;
}

/** Returns the member's metrics. Fails the command unless they include its resident memory. */
async function requireMemoryMetrics(session: Session, when: string): Promise<Metrics> {
  const metrics = await tryReadMetrics(session);
  if (metrics !== undefined && memoryOf(metrics) > 0) return metrics;
  print(`FAIL: Could not read process_resident_memory_bytes ${when} the put operations.\n`);
  throw new CommandError(ExitCode.Error);
}

const memoryOf = (metrics: Metrics): number => metrics.get("process_resident_memory_bytes") ?? 0;

const datascaleCommand = command({
  use: "datascale",
  short: "Writes many keys, and reports how much a member's memory grows",
  long: `Writes many keys, and reports how much a member's memory grows.

It reads the resident memory from the /metrics page of the first endpoint, before and after the writes.`,
  flags: {
    load: stringFlag("Number of 1 KiB key-value pairs: s (10,000), m (100,000), l (1 million) or xl (3 million)", "s", {
      choices: ["small", "medium", "large", "xLarge"],
    }),
    prefix: stringFlag(
      "Prefix for the test keys. It must be empty, and is emptied again at the end",
      "/etcdctl-check-datascale/",
    ),
    ...commonFlags,
  },
  run: async (invocation) => {
    const { puts, clients: count } = scaleLoads[parseLoadName(invocation.flags.load)];
    const { prefix } = invocation.flags;
    const [session, clients, signal] = await prepare(invocation, count);
    const client = clients[0]!;
    await requireEmptyPrefix(client, prefix, "");
    const roundTripS = await measureRoundTripSeconds(client);
    const before = await requireMemoryMetrics(session, "before");
    const description = `${puts} key-value pairs, 1024 bytes per key-value, ${count} concurrent clients`;
    print(`Start data scale check for work load [${description}].\n`);
    const bar = new ProgressBar(puts);
    const sizes = { keyBytes: 512, valueBytes: 512 };
    const result = await runLoad({ clients, prefix, puts, signal, onPut: () => bar.add(), ...sizes });
    bar.finish();
    const after = await requireMemoryMetrics(session, "after");
    await compactAndDefrag(session, client, await orFail(deleteAll(client, prefix)), invocation.flags);
    if (signal.aborted) throw new CommandError(ExitCode.Interrupted, "interrupted");
    printErrors(result);
    if (result.errors.size > 0) throw new CommandError(ExitCode.Error);
    printError(`The write bottleneck is ${bottleneckText(result, before, after, roundTripS)}.\n`);
    const increaseMb = (memoryOf(after) - memoryOf(before)) / (1 << 20);
    print(`PASS: Approximate system memory used : ${increaseMb.toFixed(2)} MB.\n`);
  },
});

export const checkCommand = command({
  use: "check <subcommand>",
  short: "Runs a write load against the cluster to test its speed or memory use",
  group: "utility",
  commands: [perfCommand, datascaleCommand],
});
