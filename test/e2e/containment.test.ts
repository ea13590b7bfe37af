/** Tests --contain-growth. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { connect, type Client } from "../../src/client/library/index.js";
import {
  base64,
  Cluster,
  etcdTest,
  hangMs,
  ourCommand,
  readMetric,
  stableLeaderFlags,
  test,
  until,
  type ClusterMember,
} from "../support/index.js";

const quota = `--quota-backend-bytes=${16 << 20}`;
/** With its key, it fills four pages, so the quota holds about 1,000. */
const value = "v".repeat(16_000);
const noSpace = "etcdserver: mvcc: database space exceeded";
const containing = (prefix: string): string => `${noSpace}: keys that begin with "${prefix}" are filling the database`;
const ours = [...ourCommand(), "--contain-growth"];

async function start(t: TestContext, commands = [ours]): Promise<[Client, ClusterMember, Cluster]> {
  const cluster = await Cluster.start(commands, [quota, "--unsafe-no-fsync", ...stableLeaderFlags]);
  t.after(() => cluster.stop());
  const client = await connect({ endpoints: `127.0.0.1:${cluster.members[0]!.clientPort}`, timeoutMs: hangMs });
  t.after(() => client.close());
  return [client, cluster.members[0]!, cluster];
}

/** Puts up to `count` values, and returns the first error's message, or null. */
async function flood(client: Client, keyOf: (i: number) => string, count = 20_000): Promise<string | null> {
  try {
    for (let i = 0; i < count; i++) await client.put(keyOf(i), value);
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}

const alarmsOf = async (member: ClusterMember): Promise<unknown> =>
  (await member.call("Maintenance/Alarm"))["alarms"] ?? [];

async function compact(client: Client, member: ClusterMember): Promise<void> {
  await member.call("KV/Compact", { revision: String(await client.put("other", "")), physical: true });
}

test("only the flooded prefix is restricted, also after a restart, until there is room", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, (i) => `/large/${i}`, 500), null);
  assert.equal(await flood(client, (i) => `/flood/${i}`), containing("/flood/"));
  await member.member!.waitForLog("a prefix is filling the database");
  const metric = (name: string, prefix: string): Promise<number> =>
    readMetric(member.clientPort, `${name}\\{prefix="${prefix}"\\}`);
  assert.equal(await metric("etcd_contained_prefix", "/flood/"), 1);
  assert.equal(await metric("etcd_largest_prefix_bytes", "/large/"), 500 * (value.length + 10) - 110);
  assert.equal(await readMetric(member.clientPort, "etcd_contained_requests_total"), 1);

  assert.equal(await flood(client, (i) => `/large/${i}`, 20), null);
  const key = base64("/flood/0");
  const nested = { success: [{ request_txn: { failure: [{ request_put: { key } }] } }] };
  await assert.rejects(member.call("KV/Txn", nested), /are filling the database/);
  await member.call("KV/Txn", { success: [{ request_delete_range: { key } }], failure: [{ request_range: { key } }] });
  await member.call("Lease/LeaseGrant", { TTL: "3600" });

  await until(() => existsSync(join(member.dataDir, "member", "contained-prefixes")), "the restriction is saved");
  await member.member!.stop();
  await member.relaunch().ready();
  await assert.rejects(member.call("KV/Put", { key }), /are filling the database/);

  await member.call("KV/DeleteRange", { key, range_end: base64("/flood0") });
  await compact(client, member);
  await member.member!.waitForLog("the database has room again");
  await member.call("KV/Put", { key });
  assert.equal(await metric("etcd_contained_prefix", "/flood/"), Number.NaN);
  assert.deepEqual(await alarmsOf(member), []);
});

test("the history of one overwritten key counts, and a second flood gets only half of the reserve", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, () => "run8status"), containing("run8status"));
  assert.equal(await flood(client, (i) => `run9item${i}`), containing("run"));
  assert.equal(await flood(client, () => "other", 10), null);
  assert.deepEqual(await alarmsOf(member), []);
  assert.ok((await readMetric(member.clientPort, 'etcd_largest_prefix_bytes\\{prefix="run"\\}')) > 1e6);
});

test("floods inside two numbered directories do not restrict the rest of those directories", async (t) => {
  const [client] = await start(t);
  for (const prefix of ["/cluster1/pods/", "/cluster2/events/"])
    assert.equal(await flood(client, (i) => prefix + i), containing(prefix));
  await client.put("/cluster1/leases/node", "");
});

test("steady overwriting that compactions keep up with is not restricted in a nearly full database", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, () => randomUUID(), 830), null);
  for (let round = 0; round < 8; round++) {
    assert.equal(await flood(client, () => "/heartbeat", 30), null);
    await compact(client, member);
  }
});

test("a restriction ends when its prefix is cleaned up, even if other keys have taken the room", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, () => randomUUID(), 780), null);
  assert.equal(await flood(client, () => "/status"), containing("/status"));
  assert.equal(await flood(client, () => randomUUID(), 75), null);
  await compact(client, member);
  await member.member!.waitForLog("the database has room again");
  await client.put("/status", "");
});

test("growth without a responsible prefix raises NOSPACE, as in etcd", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, (i) => `/app/${"abc"[i % 3]}/${i}`), noSpace);
  assert.notDeepEqual(await alarmsOf(member), []);
});

etcdTest(
  "writes that an etcd member accepts under a restricted prefix are applied by all members",
  async (t, { etcd }) => {
    const [client, , cluster] = await start(t, [ours, ours, [etcd]]);
    assert.equal(await flood(client, (i) => `/flood/${i}`), containing("/flood/"));
    await cluster.members[2]!.call("KV/Put", { key: base64("/flood/etcd") });
    const { modRevision } = (await client.get("/flood/etcd"))!;
    assert.equal(new Set(await cluster.hashes(String(modRevision))).size, 1);
  },
);
