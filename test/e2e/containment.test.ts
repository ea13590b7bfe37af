/** Tests --contain-growth. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { statSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import { connect, type Client } from "../../src/client/library/index.js";
import {
  base64,
  Cluster,
  etcdTest,
  extendedTest,
  hangMs,
  ourCommand,
  readMetric,
  stableLeaderFlags,
  test,
  until,
  type ClusterMember,
} from "../support/index.js";
import { blocksOf } from "./cluster/operator.js";
import { ownEtcdctl, runOwnEtcdctl } from "./own-etcdctl.js";

const quotaBytes = 16 << 20;
/** A commit after every change keeps the size current, so that a flood stops close to the quota. */
const flags = [`--quota-backend-bytes=${quotaBytes}`, "--backend-batch-limit=1", "--unsafe-no-fsync"];
/** The key of a client that does not flood. */
const otherKey = "/other/key";
/** With its key, it fills four pages, so the quota holds about 1,000. */
const value = "v".repeat(16_000);
const noSpace = "etcdserver: mvcc: database space exceeded";
const containing = (prefix: string): string => `${noSpace}: keys that begin with "${prefix}" are filling the database`;
const ours = [...ourCommand(), "--contain-growth"];

async function start(t: TestContext, commands = [ours]): Promise<[Client, ClusterMember, Cluster]> {
  const cluster = await Cluster.start(commands, [...flags, ...stableLeaderFlags]);
  t.after(() => cluster.stop());
  const client = await connect({ endpoints: `127.0.0.1:${cluster.members[0]!.clientPort}`, timeoutMs: hangMs });
  t.after(() => client.close());
  await client.put(otherKey, "");
  return [client, cluster.members[0]!, cluster];
}

const inUseBytesOf = async (member: ClusterMember): Promise<number> => Number((await member.status())["dbSizeInUse"]);

/**
 * Makes up to `count` puts of at least the size of `value`, and returns the first error's message, or null. The size in
 * use counts only committed puts, so it waits for those: on a slow disk, more than this small quota could be uncommitted.
 */
async function flood(
  client: Client,
  member: ClusterMember,
  keyOf: (i: number) => string,
  count = 20_000,
  data = value,
): Promise<string | null> {
  const putsAhead = 50;
  const startBytes = await inUseBytesOf(member);
  try {
    for (let i = 0; i < count; i++) {
      const bytesMin = startBytes + (i - putsAhead) * value.length;
      if (i % putsAhead === 0)
        await until(async () => (await inUseBytesOf(member)) >= bytesMin, "the puts are committed");
      await client.put(keyOf(i), data);
    }
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}

const alarmsOf = async (member: ClusterMember): Promise<unknown> =>
  (await member.call("Maintenance/Alarm"))["alarms"] ?? [];

async function compact(client: Client, member: ClusterMember): Promise<void> {
  await member.call("KV/Compact", { revision: String(await client.put(otherKey, "")), physical: true });
}

const metricOf = (member: ClusterMember, name: string, prefix: string): Promise<number> =>
  readMetric(member.clientPort, `${name}\\{prefix="${prefix}"\\}`);

const ctl = async ({ clientPort }: ClusterMember, ...args: string[]): Promise<string> =>
  (await runOwnEtcdctl([`--endpoints=127.0.0.1:${clientPort}`, ...args])).stdout;

test("without --metrics-key-names, /metrics names no key, and doctor names the restricted prefix", async (t) => {
  const [client, member] = await start(t, [[...ours, "--prefix-rates=/secret/=1000000"]]);
  await ctl(member, "quota", "set", "/secret/", "--keys=100000");
  assert.equal(await flood(client, member, (i) => `/secret/${i}`), containing("/secret/"));
  const text = await (await fetch(`http://127.0.0.1:${member.clientPort}/metrics`)).text();
  assert.doesNotMatch(text, /secret|\/other/);
  for (const series of ['etcd_contained_prefix{prefix=""} 1', 'prefix="#1"', 'limit="prefix"'])
    assert.ok(text.includes(series), series);
  assert.match(await ctl(member, "doctor"), /rejects puts under "\/secret\/"/);
});

extendedTest(
  "a workload that fits the quota is warned about but not restricted, although its file is larger",
  async (t) => {
    const [client, member] = await start(t);
    // Each value takes two pages here, and about 4,300 bytes in etcd.
    for (let i = 0; i < (0.97 * quotaBytes) / 4300; i++) await client.put(`/import/${i}`, value.slice(0, 4200));
    assert.ok(statSync(join(member.dataDir, "member", "snap", "db")).size > 1.5 * quotaBytes);
    await member.member!.waitForLog("the database is near its quota");
    assert.equal(await metricOf(member, "etcd_growing_prefix", ""), 1);
    assert.match(await ctl(member, "doctor"), /most of the newest data is under "\/import\/"/);
  },
);

test("the flooded prefix is restricted at the quota, until the database is just below it again", async (t) => {
  const [client, member] = await start(t, [[...ours, "--metrics-key-names"]]);
  assert.equal(await flood(client, member, (i) => `/large/${i}`, 700), null);
  assert.equal(await flood(client, member, (i) => `/flood/${i}`), containing("/flood/"));
  assert.ok((await inUseBytesOf(member)) >= quotaBytes);
  await member.member!.waitForLog("a prefix is filling the database");
  assert.equal(await metricOf(member, "etcd_contained_prefix", "/flood/"), 1);
  assert.equal(await metricOf(member, "etcd_largest_prefix_bytes", "/large/"), 700 * (value.length + 10) - 110);
  assert.equal(await readMetric(member.clientPort, "etcd_contained_requests_total"), 1);

  assert.equal(await flood(client, member, (i) => `/large/${i}`, 50), null);
  const key = base64("/flood/0");
  const nested = { success: [{ request_txn: { failure: [{ request_put: { key } }] } }] };
  await assert.rejects(member.call("KV/Txn", nested), /are filling the database/);
  await member.call("KV/Txn", { success: [{ request_delete_range: { key } }], failure: [{ request_range: { key } }] });
  await member.call("Lease/LeaseGrant", { TTL: "3600" });

  await compact(client, member);
  const excess = ((await inUseBytesOf(member)) - 0.97 * quotaBytes) / value.length;
  for (let i = 0; i < excess; i++) await member.call("KV/DeleteRange", { key: base64(`/large/${i}`) });
  await assert.rejects(member.call("KV/Put", { key }), /are filling the database/);
  await compact(client, member);
  assert.ok((await inUseBytesOf(member)) > 0.95 * quotaBytes);
  await member.call("KV/Put", { key });
  await member.member!.waitForLog("the database has room again");
  assert.equal(await metricOf(member, "etcd_contained_prefix", "/flood/"), Number.NaN);
  assert.deepEqual(await alarmsOf(member), []);
});

extendedTest(
  "a key's old revisions count, and a restart neither lifts the restriction nor renews the reserve",
  async (t) => {
    const [client, member] = await start(t);
    assert.equal(await flood(client, member, () => "run8status"), containing("run8status"));
    assert.equal(await flood(client, member, (i) => `second${i}`, 80), null);
    await member.member!.stop();
    await member.relaunch().ready();
    await member.member!.waitForLog("a prefix is filling the database");
    await assert.rejects(member.put("run8status", ""), /are filling the database/);
    await flood(client, member, (i) => `second${i}`, 40);
    await member.member!.waitForLog("containment cannot keep it writable");
    assert.equal(await flood(client, member, () => otherKey, 1), noSpace);
    assert.notDeepEqual(await alarmsOf(member), []);

    await member.member!.stop();
    await member.relaunch().ready();
    const { header } = await member.call("KV/DeleteRange", { key: base64("second"), range_end: base64("secone") });
    await member.call("KV/Compact", { revision: (header as { revision: string }).revision, physical: true });
    await member.call("Maintenance/Defragment");
    await member.call("Maintenance/Alarm", { action: 2, memberID: await member.id(), alarm: 1 });
    await member.callWithRetry("KV/Put", { key: base64("run8status") });
  },
);

extendedTest("deleting a flood of long keys at once does not use the reserve", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, member, (i) => `/flood/${i}/${value}`, 2000, ""), containing("/flood/"));
  await member.call("KV/DeleteRange", { key: base64("/flood/"), range_end: base64("/flood0") });
  assert.equal(await flood(client, member, (i) => `/others/${i}`, 50), null);
  await until(async () => (await inUseBytesOf(member)) > 1.9 * quotaBytes, "the size has doubled");
  assert.equal(await flood(client, member, (i) => `/others/${i}`, 20), null);
  await compact(client, member);
  await client.put("/flood/0", "");
  assert.deepEqual(await alarmsOf(member), []);
});

test("growth without a responsible prefix raises NOSPACE, as in etcd", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, member, () => randomUUID(), 2000), noSpace);
  assert.notDeepEqual(await alarmsOf(member), []);
});

test("the only application gets etcd's error and alarm", async (t) => {
  const [client, member] = await start(t);
  await member.call("KV/DeleteRange", { key: base64(otherKey) });
  assert.equal(await flood(client, member, (i) => `/app/${i}`, 2000), noSpace);
  assert.notDeepEqual(await alarmsOf(member), []);
});

test("every member restricts the prefix: a follower, a new leader, and one that has not seen the flood", async (t) => {
  const [client, member, cluster] = await start(t, [ours, ours, ours]);
  assert.equal(await flood(client, member, (i) => `/large/${i}`, 600), null);
  assert.equal(await flood(client, member, (i) => `/flood/${i % 5}`), containing("/flood/"));
  assert.equal(await flood(client, member, (i) => `/large/${i}`, 20), null);
  const leader = await cluster.leader();
  const [follower, forgetful] = cluster.members.filter((each) => each !== leader) as [ClusterMember, ClusterMember];
  await forgetful.member!.stop();
  await forgetful.relaunch().ready();
  await leader.call("Maintenance/MoveLeader", { targetID: await follower.id() });
  for (const each of cluster.members) {
    await each.member!.waitForLog("a prefix is filling the database");
    await each.callWithRetry("KV/Put", { key: base64(otherKey) });
    await assert.rejects(each.put("/flood/0", ""), /are filling the database/);
  }
  assert.deepEqual(await alarmsOf(leader), []);
});

test("the commands of docs/maintenance.md print what the page shows", async (t) => {
  const [client, member] = await start(t);
  assert.equal(await flood(client, member, (i) => `/config/${i}`, 300), null);
  await member.call("KV/DeleteRange", { key: base64(otherKey) });
  await member.call("KV/Compact", { revision: String(await client.put("/config/last", "")), physical: true });
  assert.equal(await flood(client, member, (i) => `/jobs/${i}`), containing("/jobs/"));
  const lines = (await blocksOf("maintenance.md", "console")).join("").split("\n");
  const script = lines.flatMap((line) => (line.startsWith("$ ") ? line.slice(2) : [])).join("\n");
  const env = {
    PATH: `${dirname(ownEtcdctl)}:${process.env["PATH"]}`,
    ETCDCTL_ENDPOINTS: `127.0.0.1:${member.clientPort}`,
  };
  const { stdout } = await promisify(execFile)("bash", ["-c", `exec 2>&1\n${script}`], { env });
  const shapeOf = (output: readonly string[]): string[] =>
    output.filter((line) => !/^(\$ |\{"level")/.test(line)).map((line) => line.replaceAll(/ *[\d.]+| +/g, " "));
  assert.deepEqual(shapeOf(stdout.split("\n")), shapeOf(lines), stdout);
});

/** Checks that a member without containment stops the cluster at its quota, and that no member's data differs. */
async function checkMixedCluster(t: TestContext, other: readonly string[]): Promise<void> {
  const [client, member, cluster] = await start(t, [ours, ours, [...other]]);
  assert.match((await flood(client, member, (i) => `/flood/${i}`))!, /database space exceeded/);
  assert.equal(await flood(client, member, () => otherKey, 1000), noSpace);
  const otherId = await cluster.members[2]!.id();
  await until(async () => JSON.stringify(await alarmsOf(member)).includes(otherId), "that member raises the alarm");
  const { header } = await member.call("KV/Range", { key: base64(otherKey) });
  assert.equal(new Set(await cluster.hashes((header as { revision: string }).revision)).size, 1);
}

extendedTest("a member without the flag raises NOSPACE", (t) => checkMixedCluster(t, ourCommand()));

etcdTest("an etcd member raises NOSPACE", (t, { etcd }) => checkMixedCluster(t, [etcd]));
