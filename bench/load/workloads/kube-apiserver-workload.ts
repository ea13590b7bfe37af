/**
 * Updates ConfigMaps through a real kube-apiserver that stores them in the cluster, and reads the latency of etcd
 * requests from the apiserver's own metrics.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { KubeApiserver } from "../../../test/support/index.js";
import { cpuSecondsOf } from "../machine.js";
import { histogramDelta, Metrics, type Histogram } from "../metrics.js";
import type { ServerCluster } from "../server-cluster.js";
import type { Target } from "../system-under-test.js";
import { ratioToEtcd, type Readings, type Workload, type WorkloadContext } from "./workload.js";

/** The flags that docs/kubernetes.md recommends. */
export const kubernetesFlags = ["--quota-backend-bytes=8589934592", "--watch-progress-notify-interval=5s"] as const;

const updatesPerSecond = 100;
const objectBytes = 6000;
const objectCount = 100;
/** A divisor of `objectCount`, so that no two clients update the same object. */
const clients = 10;
/** The warm-up sends this many updates as fast as the apiserver accepts them, so that V8 optimizes the members' code. */
const warmUpUpdates = 3000;
const measuredUpdates = 1000;
const collection = "namespaces/default/configmaps";

function startApiserver(directory: string, { address, tls }: Target): Promise<KubeApiserver> {
  const urls = address.split(",").map((each) => `${tls === undefined ? "http" : "https"}://${each}`);
  const flags =
    tls === undefined
      ? []
      : [`--etcd-cafile=${tls["cacert"]}`, `--etcd-certfile=${tls["cert"]}`, `--etcd-keyfile=${tls["key"]}`];
  return KubeApiserver.start(directory, urls, flags);
}

/** Writes new content to the ConfigMap whose turn it is. The apiserver would skip an update that changes nothing. */
async function write(apiserver: KubeApiserver, method: "POST" | "PUT", sequence: number): Promise<void> {
  const name = `bench-${sequence % objectCount}`;
  const object = { metadata: { name }, data: { content: randomBytes(objectBytes / 2).toString("hex") } };
  const stored = await apiserver.call(method, method === "PUT" ? `${collection}/${name}` : collection, object);
  if (stored === null) throw new Error(`ConfigMap ${name} does not exist`);
}

/** Sends evenly spaced updates. An update is late only if its client is still waiting for a response. */
async function sendUpdates(apiserver: KubeApiserver, updates: number, perSecond: number): Promise<void> {
  const startMs = performance.now();
  const client = async (_: unknown, first: number): Promise<void> => {
    for (let i = first; i < updates; i += clients) {
      const waitMs = startMs + (1000 * i) / perSecond - performance.now();
      if (waitMs > 0) await delay(waitMs);
      await write(apiserver, "PUT", i);
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
}

async function etcdRequests(apiserver: KubeApiserver): Promise<Histogram> {
  return new Metrics(await apiserver.metrics()).histogram("etcd_request_duration_seconds");
}

async function run(context: WorkloadContext<ServerCluster>): Promise<Readings> {
  const target = await context.server.target("all");
  const apiserver = await startApiserver(context.file("."), target);
  try {
    for (let i = 0; i < objectCount; i++) await write(apiserver, "POST", i);
    await sendUpdates(apiserver, context.scaled(warmUpUpdates), Infinity);
    // Let the work that the warm-up left behind finish.
    await sendUpdates(apiserver, context.scaled(updatesPerSecond), updatesPerSecond);
    const updates = context.scaled(measuredUpdates);
    const requestsBefore = await etcdRequests(apiserver);
    const cpuBefore = cpuSecondsOf(target.pids);
    console.error(`bench: measuring processes ${target.pids.join()} for ${updates / updatesPerSecond} s`);
    const startMs = performance.now();
    await sendUpdates(apiserver, updates, updatesPerSecond);
    const rate = (1000 * updates) / (performance.now() - startMs);
    const cpuSeconds = cpuSecondsOf(target.pids) - cpuBefore;
    const { count, sum } = histogramDelta(requestsBefore, await etcdRequests(apiserver));
    if (count < updates) throw new Error(`the apiserver counted ${count} etcd requests for ${updates} updates`);
    return { mean: (1000 * sum) / count, cpu: (1e6 * cpuSeconds) / updates, requests: count / updates, rate };
  } finally {
    await apiserver.stop();
  }
}

export const kubeApiserverWorkload: Workload<ServerCluster> = {
  name: "kube-apiserver",
  title: `a real kube-apiserver, ${updatesPerSecond} updates/s of ${objectBytes / 1000} KB`,
  supportsMutualTls: true,
  flags: kubernetesFlags,
  resultRows: {
    mean: ["mean etcd_request_duration_seconds, ms", 2],
    cpu: ["members' CPU per update, µs", 0],
    requests: ["etcd requests per update", 2],
    rate: ["completed updates per second", 0],
  },
  run,
  goals: (ours, etcd) => [
    { goal: "request duration relative to etcd (at most)", value: ratioToEtcd("mean", ours, etcd), max: 0.6 },
    { goal: "CPU relative to etcd (at most)", value: ratioToEtcd("cpu", ours, etcd), max: 0.6 },
  ],
};
