/**
 * Measures 200 puts per second while each member has a watcher of all keys, as in a Kubernetes control plane. Every
 * member must then learn of each commit and apply it at once, which it need not do in the plain scenario.
 */
import { once } from "node:events";
import { connect } from "node:http2";
import { base64, encodeMessage, frame, hangMs, until } from "../../../test/support/index.js";
import type { ServerCluster } from "../server-cluster.js";
import { percentileMs } from "../statistics.js";
import { ratioToEtcd, type Workload } from "./workload.js";

const valueBytes = 256;

/** A watcher of all keys that counts the bytes it receives. */
async function watchAll(address: string): Promise<{ bytes: number; close: () => void }> {
  const session = connect(`http://${address}`).on("error", () => {});
  const watcher = { bytes: 0, close: () => session.destroy() };
  const headers = { ":method": "POST", ":path": "/etcdserverpb.Watch/Watch", "content-type": "application/grpc" };
  const stream = session.request({ ...headers, te: "trailers" }).on("error", () => {});
  const request = { create_request: { key: base64("\0"), range_end: base64("\0") } };
  stream.write(frame(encodeMessage("etcdserverpb.WatchRequest", request)));
  stream.on("data", (chunk: Buffer) => (watcher.bytes += chunk.length));
  await once(stream, "data", { signal: AbortSignal.timeout(hangMs) });
  return watcher;
}

export const watchedPutsWorkload: Workload<ServerCluster> = {
  name: "put-200-watched",
  title: "200 puts/s with a watcher on each member",
  resultRows: { p50: ["put p50, ms", 2], p99: ["put p99, ms", 2], cpu: ["server CPU per put, µs", 0] },
  run: async (context) => {
    const target = await context.server.target("all");
    await context.warmUp();
    const watchers = await Promise.all(target.address.split(",").map(watchAll));
    try {
      await context.requests({ connections: 3, streams: 1, warmupMs: 0, measureMs: context.scaled(8000) }, target);
      const before = watchers.map(({ bytes }) => bytes);
      const settings = { rate: 200, isPoisson: true, connections: 9, valueBytes, measureMs: context.scaled(5500) };
      const { latency, cpuUs, completed, failed } = await context.requests(settings, target);
      if (failed > 0) throw new Error(`${context.server.name}: ${failed} puts failed`);
      const hasAllValues = (): boolean => watchers.every(({ bytes }, i) => bytes - before[i]! > completed * valueBytes);
      await until(hasAllValues, "the watchers have received the values");
      return { p50: percentileMs(latency!, 50), p99: percentileMs(latency!, 99), cpu: cpuUs };
    } finally {
      for (const watcher of watchers) watcher.close();
    }
  },
  goals: (ours, etcd) => [{ goal: "CPU relative to etcd (at most)", value: ratioToEtcd("cpu", ours, etcd), max: 0.75 }],
};
