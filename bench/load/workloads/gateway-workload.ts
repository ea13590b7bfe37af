/**
 * Loads the JSON gateway with autocannon. etcd-ts is measured with each of its two HTTP servers. etcd has only one, so
 * its results appear in the rows of both.
 */
import { runAutocannon } from "../generators.js";
import { rangeKey } from "../system-under-test.js";
import type { Readings, Workload, WorkloadContext } from "./workload.js";

const connections = 100;
const valueBytes = 256;

type HttpServer = "uws" | "node";

/** Returns the results under names such as "uws put cpu", once for each of `servers`. */
async function measure(context: WorkloadContext, servers: readonly HttpServer[]): Promise<Readings> {
  const { server } = context;
  const readings: Record<string, number> = {};
  for (const call of ["range", "put"] as const) {
    const before = await server.revision();
    const durations = { warmupMs: context.scaled(2000), measureMs: context.scaled(3000) };
    const result = await runAutocannon(server, { call, connections, valueBytes, ...durations });
    if (result.failed > 0) throw new Error(`${server.name}: ${result.failed} requests failed`);
    if (call === "put") await server.checkPutCount(before, result.succeededMin, result.succeededMax);
    for (const name of servers) {
      readings[`${name} ${call} rate`] = result.requestsPerSecond;
      readings[`${name} ${call} cpu`] = result.cpuUs;
    }
  }
  return readings;
}

async function run(context: WorkloadContext): Promise<Readings> {
  const { server } = context;
  await server.put(rangeKey, new Uint8Array(valueBytes).fill(97));
  if (context.isEtcd) return await measure(context, ["uws", "node"]);
  const withUws = await measure(context, ["uws"]);
  const hasUws = !server.hasLogged("failed to load uWebSockets.js");
  if (!hasUws) console.error("bench: uWebSockets.js does not load on this machine, so its results are omitted");
  await server.restart(["--node-http-server"]);
  return { ...(hasUws && withUws), ...(await measure(context, ["node"])) };
}

const resultRows = (server: HttpServer, title: string): Workload["resultRows"] => ({
  [`${server} range rate`]: [`gets per second with ${title}`, 0],
  [`${server} range cpu`]: ["  server CPU per get, µs", 0],
  [`${server} put rate`]: [`puts per second with ${title}`, 0],
  [`${server} put cpu`]: ["  server CPU per put, µs", 0],
});

export const gatewayWorkload: Workload = {
  name: "gateway",
  title: `JSON gateway, ${connections} × 1, autocannon`,
  resultRows: { ...resultRows("uws", "uWebSockets.js"), ...resultRows("node", "Node's server") },
  run,
  goals: () => [],
};
