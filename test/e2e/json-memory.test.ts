/** Requests the largest JSON responses that the smallest memory limit allows. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, request as httpRequest } from "node:http";
import { test } from "node:test";
import { WebSocket } from "ws";
import { canMockLimits } from "../support/index.js";
import { assertWithinLimit, limitedCluster } from "./limited-cluster.js";

const keys = 33;
const clients = 8;
const value = Buffer.alloc(1_000_000, "value").toString("base64");
const range = { key: btoa("k"), range_end: btoa("l") };
const skip = !canMockLimits() && "needs mount namespaces";

type Records = readonly { readonly value: string }[];
type KvResponse = { readonly kvs?: Records; readonly prev_kvs?: Records };

async function post(address: string, method: string, request: object): Promise<KvResponse> {
  const response = await fetch(`http://${address}/v3/kv/${method}`, { method: "POST", body: JSON.stringify(request) });
  assert.equal(response.status, 200);
  return (await response.json()) as KvResponse;
}

async function fill(address: string): Promise<void> {
  for (let i = 0; i < keys; i++) await post(address, "put", { key: btoa(`k${i}`), value });
}

function assertComplete(records: Records = []): void {
  assert.equal(records.filter((record) => record.value === value).length, keys);
}

/** Runs `load` against a member that holds the keys. */
function memoryTest(name: string, load: (address: string) => Promise<void>): void {
  test(`the largest JSON responses stay within the memory limit: ${name}`, { skip }, async (t) => {
    const { cluster, peakBytes } = await limitedCluster(t, 1);
    const address = `127.0.0.1:${cluster.members[0]!.clientPort}`;
    await fill(address);
    await load(address);
    assertWithinLimit(t, peakBytes());
  });
}

function concurrentTest(name: string, read: (address: string) => Promise<KvResponse>): void {
  memoryTest(name, async (address) => {
    const client = async (): Promise<void> => {
      for (let i = 0; i < 2; i++) assertComplete((await read(address)).kvs);
    };
    await Promise.all(Array.from({ length: clients }, client));
  });
}

memoryTest("one after another", async (address) => {
  for (let round = 0; round < 3; round++) {
    for (let i = 0; i < 3; i++) assertComplete((await post(address, "range", range)).kvs);
    assertComplete((await post(address, "deleterange", { ...range, prev_kv: true })).prev_kvs);
    await fill(address);
  }
});

concurrentTest("concurrent ranges", (address) => post(address, "range", range));

concurrentTest("concurrent pages", (address) => post(address, "range", { ...range, limit: 500 }));

concurrentTest("concurrent WebSockets", async (address) => {
  const socket = new WebSocket(`ws://${address}/v3/kv/range`);
  await once(socket, "open");
  socket.send(JSON.stringify(range));
  const closed = once(socket, "close").then(() => ["{}"]);
  const [message] = await Promise.race([once(socket, "message"), closed]);
  return JSON.parse(String(message)) as KvResponse;
});

memoryTest("a client that stops before the end is disconnected before the next is served", async (address) => {
  const request = httpRequest(`http://${address}/v3/kv/range`, { method: "POST" }).end(JSON.stringify(range));
  const [stalled] = (await once(request, "response")) as [IncomingMessage];
  // This is less than the limit on unread bytes, and more than the sockets buffer.
  const unreadBytes = 14 << 20;
  let bytes = Number(stalled.headers["content-length"]);
  const pauseNearEnd = ({ length }: Buffer): void => {
    if ((bytes -= length) < unreadBytes) stalled.off("data", pauseNearEnd).pause();
  };
  await once(stalled.on("data", pauseNearEnd), "pause");
  assertComplete((await post(address, "range", range)).kvs);
  await assert.rejects(once(stalled.resume(), "end"), { code: "ECONNRESET" });
});
