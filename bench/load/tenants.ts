/**
 * Measures the overhead and the benefit of the multi-tenancy features.
 *
 *   node dist/bench/load/tenants.js --turns=5          # or only `… tenants.js cost`, `… tenants.js neighbours`
 *
 * - cost: puts (100 × 10) on a plain server, on one with 1,000 prefix quotas (one of which covers the keys being put),
 *   and on one with an audit log. Throughput and CPU are reported relative to the plain server. Processes differ in
 *   speed, so each run starts new ones.
 * - neighbours: the latency of one tenant that sends 100 puts per second: alone, next to a tenant that always has 500
 *   puts in flight, and next to that tenant limited to 1,000 puts per second.
 *
 * Each run does both parts. Prints one JSON line with all readings and their medians. Latencies are only meaningful on
 * an idle machine, so each reading includes the CPU usage of other processes.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { encodeTenantChangeRequest, type TenantSettingInit } from "../../src/proto/index.js";
import { GrpcClient, ourCommand, packageRoot } from "../../test/support/index.js";
import { runLoad, type LoadResult, type LoadSettings } from "./generators.js";
import { relativeCosts, type Load } from "./relative-cost.js";
import { Server } from "./server.js";
import { median, percentileMs } from "./statistics.js";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    turns: { type: "string", default: "5" },
    seconds: { type: "string", default: "4" },
    load: { type: "string", default: join(packageRoot, "native", "target", "release", "load") },
    folder: { type: "string", default: tmpdir() },
  },
});
const measureMs = Number(values.seconds) * 1000;
const rounds = 10;
const quotas = 1000;
const greedyRate = 1000;

type Readings = Record<string, { readonly value: number; readonly foreignCpu?: number }[]>;

async function changeSetting(server: Server, setting: TenantSettingInit, remove = false): Promise<void> {
  const client = new GrpcClient(server.port);
  const reply = await client.unary("/tenantspb.Tenants/Change", encodeTenantChangeRequest({ setting, remove }));
  client.close();
  if (reply.status !== 0) throw new Error(reply.message);
}

async function load(server: Server, settings: Partial<LoadSettings>): Promise<LoadResult> {
  const dir = mkdtempSync(join(values.folder, "etcd-ts-load-"));
  const common = { call: "put", warmupMs: 1000, measureMs, keys: 100_000, valueBytes: 256, seed: 1, dir } as const;
  try {
    return await runLoad(values.load, server, { ...common, connections: 100, streams: 10, rate: 0, ...settings });
  } finally {
    rmSync(dir, { recursive: true });
  }
}

const prefixes = ["key/", ...Array.from({ length: quotas - 1 }, (_, i) => `tenant-${i}/`)].map((name) =>
  Buffer.from(name),
);

/** Calls `run` with a newly started server. */
async function withServer(flags: readonly string[], run: (server: Server) => Promise<void>): Promise<void> {
  const server = await Server.start({ name: "ours", command: ourCommand() }, values.folder, { flags });
  try {
    await run(server);
  } finally {
    await server.stop();
  }
}

/** Measures each server's cost relative to `plain`. `servers` is keyed by feature name. */
async function compareCosts(plain: Server, servers: Readonly<Record<string, Server>>, into: Readings): Promise<void> {
  const loadOf =
    (server: Server): Load =>
    (duration) =>
      load(server, duration);
  const costs = await relativeCosts(loadOf(plain), Object.values(servers).map(loadOf), rounds);
  for (const [i, name] of Object.keys(servers).entries()) {
    (into[`puts a second, times plain, ${name}`] ??= []).push({ value: costs[i]!.throughput });
    (into[`CPU a put, times plain, ${name}`] ??= []).push({ value: costs[i]!.cpuPerPut });
  }
}

async function cost(into: Readings): Promise<void> {
  const dir = mkdtempSync(join(values.folder, "etcd-ts-audit-"));
  await withServer([], (plain) =>
    withServer([], async (withQuotas) => {
      for (const prefix of prefixes) await changeSetting(withQuotas, { quota: { prefix, keys: 1e9, bytes: 1e12 } });
      await withServer([`--audit-log=${join(dir, "audit.log")}`], (audited) =>
        compareCosts(plain, { "1,000 quotas": withQuotas, "audit log": audited }, into),
      );
    }),
  ).finally(() => rmSync(dir, { recursive: true }));
}

async function noisyNeighbor(server: Server, into: Readings): Promise<void> {
  const rate = { prefix: Buffer.from("greedy/"), perSecond: greedyRate };
  const measureP99 = async (name: string, isAlone: boolean): Promise<void> => {
    const modest = load(server, { prefix: "modest/", rate: 100, connections: 10, streams: 1 });
    const greedy = isAlone ? null : load(server, { prefix: "greedy/", connections: 50 });
    const [{ latency, foreignCpu }] = await Promise.all([modest, greedy]);
    (into[name] ??= []).push({ value: percentileMs(latency!, 99), foreignCpu });
  };
  // Warm up the JIT compiler.
  await load(server, { measureMs: 1000 });
  await measureP99("p99 ms of 100 puts/s", true);
  await measureP99("next to a greedy tenant", false);
  await changeSetting(server, { rate });
  await measureP99("next to one with a rate", false);
  await changeSetting(server, { rate }, true);
}

const wants = (part: string): boolean => positionals.length === 0 || positionals.includes(part);
const readings: Readings = {};
for (let runIndex = 0; runIndex < Number(values.turns); runIndex++) {
  if (wants("cost")) await cost(readings);
  if (wants("neighbours")) await withServer([], (server) => noisyNeighbor(server, readings));
  process.stderr.write(`run ${runIndex + 1} of ${values.turns}\n`);
}
const medians = Object.entries(readings).map(([name, all]) => [name, median(all.map(({ value }) => value))]);
process.stdout.write(`${JSON.stringify({ medians: Object.fromEntries(medians) as object, readings })}\n`);
