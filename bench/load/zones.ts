/**
 * Measures the latencies of docs/zones.md: three voters and a learner, with the same round-trip time between any two,
 * and one client that sends one request at a time to the leader, a follower or the learner.
 *
 *   node dist/bench/load/zones.js --round-trips=1,10,60 --seconds=2
 *
 * Prints the machine, and then a Markdown table of median latencies in milliseconds. With --tail, the client instead
 * sends 200 requests per second at random times, and the table has their 99th percentiles.
 */
import { tmpdir } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { EtcdClient } from "../../src/client/index.js";
import { kvRpc } from "../../src/proto/index.js";
import { Cluster, type ClusterMember } from "../../test/support/index.js";
import { DelayedNetwork } from "./delayed-network.js";
import { describeMachine, machineText } from "./machine.js";
import { median, newHistogram, percentileMs, recordMs } from "./statistics.js";
import { findImplementations, type Implementation } from "./system-under-test.js";

const { values } = parseArgs({
  options: {
    "round-trips": { type: "string", default: "1,10,60" },
    seconds: { type: "string", default: "2" },
    tail: { type: "boolean" },
  },
});
const durationMs = 1000 * Number(values.seconds);
const tailRate = 200;
const samplesMax = 2000;
const warmUp = { rounds: 5, requests: 400 };
const [key, value] = [Buffer.from("key"), Buffer.alloc(256, "v")];
const positions = ["leader", "follower", "learner"];

type Request = (client: EtcdClient) => Promise<unknown>;
const serializableGet: Request = (client) => client.invoke(kvRpc.Range, { key, serializable: true });
const requests: readonly Request[] = [
  (client) => client.invoke(kvRpc.Put, { key, value }),
  (client) => client.invoke(kvRpc.Range, { key }),
  serializableGet,
];

async function openLoopP99Ms(send: () => Promise<unknown>): Promise<number> {
  const latencies = newHistogram();
  const sendOne = async (): Promise<void> => {
    await delay(Math.random() * durationMs);
    const startMs = performance.now();
    await send();
    recordMs(latencies, performance.now() - startMs);
  };
  await Promise.all(Array.from({ length: (tailRate * durationMs) / 1000 }, sendOne));
  return percentileMs(latencies, 99);
}

async function latencyMs({ clientPort }: ClusterMember, request: Request): Promise<string> {
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${clientPort}`] });
  try {
    for (let i = 0; i < warmUp.rounds; i++)
      await Promise.all(Array.from({ length: warmUp.requests }, () => request(client)));
    if (values.tail === true) return (await openLoopP99Ms(() => request(client))).toFixed(1);
    const samples: number[] = [];
    for (const endMs = performance.now() + durationMs; performance.now() < endMs && samples.length < samplesMax;) {
      const startMs = performance.now();
      await request(client);
      samples.push(performance.now() - startMs);
    }
    return median(samples).toFixed(1);
  } finally {
    client.close();
  }
}

/** Returns a row for each position, with a cell for each request. */
async function measure({ name, command }: Implementation, roundTripMs: number): Promise<string[][]> {
  const network = new DelayedNetwork(roundTripMs);
  // The strict check would delay the addition of the learner by five seconds.
  const cluster = await Cluster.start([command, command, command], ["--strict-reconfig-check=false"], { network });
  try {
    const learner = await cluster.addLearner(name === "ours" ? [...command, "--serve-as-learner"] : command);
    const leader = await cluster.leader();
    const rows: string[][] = [];
    for (const member of [leader, cluster.members.find((each) => each !== leader)!, learner]) {
      const cells: string[] = [];
      for (const request of requests) {
        const isServed = name === "ours" || member !== learner || request === serializableGet;
        cells.push(isServed ? await latencyMs(member, request) : "rejected");
      }
      rows.push(cells);
    }
    if ((await cluster.leader()) !== leader) throw new Error(`${name}: the leader has changed during the run`);
    return rows;
  } finally {
    await cluster.stop();
  }
}

const implementations = await findImplementations();
console.log(`${machineText(describeMachine(tmpdir()))}\n`);
console.log("| Round trip | Client next to | Put | etcd | Linearizable get | etcd | Serializable get | etcd |");
console.log("|---|---|---|---|---|---|---|---|");
for (const roundTripMs of values["round-trips"].split(",").map(Number)) {
  const ours = await measure(implementations.ours, roundTripMs);
  const etcd = await measure(implementations.etcd, roundTripMs);
  for (const [row, position] of positions.entries()) {
    const cells = ours[row]!.flatMap((cell, column) => [cell, etcd[row]![column]]);
    console.log(`| ${roundTripMs} ms | ${position} | ${cells.join(" | ")} |`);
  }
}
