/**
 * Tests tenant settings on real members. They are made with etcdctl, are enforced on all members, and cannot coexist
 * with a member that runs etcd.
 */
import assert from "node:assert/strict";
import { after } from "node:test";
import { EtcdClient, renewals, Watch } from "../../src/client/index.js";
import { decodeLeaseGrantResponse, encodeLeaseGrantRequest, encodePutRequest } from "../../src/proto/index.js";
import {
  base64,
  Cluster,
  etcdTest,
  ourBinaries,
  ourCommand,
  readMetric,
  stableLeaderFlags,
  test,
  until,
  type ClusterMember,
} from "../support/index.js";
import { runProgram } from "./pair.js";

const { etcdctl } = ourBinaries;
const ours = ourCommand();
const cluster = await Cluster.start([ours], stableLeaderFlags);
after(() => cluster.stop());
await cluster.add(ours);
const [first, second] = cluster.members as [ClusterMember, ClusterMember];

async function ctl(member: ClusterMember, ...args: string[]): Promise<string> {
  const { stdout, stderr } = await runProgram(etcdctl, [`--endpoints=127.0.0.1:${member.clientPort}`, ...args]);
  return stdout + stderr;
}
const put = (member: ClusterMember, key: string): Promise<unknown> => member.call("KV/Put", { key: base64(key) });

test("a quota and a rate set through one member are enforced on all, also after a restart", async () => {
  assert.equal(await ctl(first, "quota", "set", "a/", "--keys=3"), "Quota of a/ set: 3 keys, unlimited bytes\n");
  assert.equal(await ctl(first, "rate", "set", "slow/", "1"), "Rate of slow/ set\n");
  for (const [i, member] of [first, second, first].entries()) await put(member, `a/${i}`);
  for (const member of [first, second])
    await assert.rejects(put(member, "a/3"), /begin with "a\/" have a quota of 3 keys/);
  await second.member!.kill();
  await second.relaunch().ready();
  for (const member of [first, second]) {
    assert.equal(await ctl(member, "quota", "list"), '"a/", 3 of 3 keys, 9 bytes\n');
    assert.equal(await ctl(member, "rate", "list"), 'prefix, "slow/", 1 per second\n');
  }
  const delayed = 'etcd_rate_limited_requests_total\\{limit="prefix",outcome="delayed"\\}';
  await until(async () => {
    await Promise.allSettled([1, 2, 3].map(() => put(second, "slow/k")));
    return (await readMetric(second.clientPort, delayed)) > 0;
  }, "three puts arrive within one second");
  assert.equal(await ctl(second, "rate", "delete", "slow/"), "Rate of slow/ deleted\n");
  await assert.rejects(put(second, "a/3"), /have a quota of 3 keys/);
  await second.call("KV/DeleteRange", { key: base64("a/0") });
  await put(second, "a/3");
  await second.call("KV/DeleteRange", { key: base64("a/3") });
});

test("a greedy tenant does not disrupt another tenant's leases and watches", async (t) => {
  await ctl(first, "rate", "set", "greedy/", "500");
  const endpoints = [first, second].map(({ clientPort }) => `127.0.0.1:${clientPort}`);
  const client = new EtcdClient({ endpoints });
  const [key, rangeEnd] = [Buffer.from("modest/"), Buffer.from("modest0")];
  const watch = new Watch(client, { key, rangeEnd });
  const seen: string[] = [];
  const responses = watch.responses();
  assert.equal((await responses.next()).value?.created, true);
  const watched = (async () => {
    for await (const { events } of responses) {
      for (const { kv } of events) seen.push(Buffer.from(kv!.key).toString());
      if (seen.length >= 25) return;
    }
  })();
  let isOver = false;
  t.after(() => {
    isOver = true;
    client.close();
  });
  const greedy = Array.from({ length: 50 }, async (_, i) => {
    const request = encodePutRequest({ key: Buffer.from(`greedy/${i}`) });
    while (!isOver) await client.call("/etcdserverpb.KV/Put", request).catch(() => {});
  });
  const { ID: lease } = decodeLeaseGrantResponse(
    await client.call("/etcdserverpb.Lease/LeaseGrant", encodeLeaseGrantRequest({ TTL: 600 })),
  );
  const keys = Array.from({ length: 25 }, (_, i) => `modest/${i}`);
  for (const each of keys) {
    await client.call("/etcdserverpb.KV/Put", encodePutRequest({ key: Buffer.from(each), lease }));
    const renewed: number[] = [];
    for await (const { TTL } of renewals(client, lease, { isOnce: true })) renewed.push(Number(TTL));
    assert.deepEqual(renewed, [600]);
  }
  await watched;
  isOver = true;
  await Promise.all(greedy);
  assert.deepEqual(seen, keys);
  await ctl(first, "rate", "delete", "greedy/");
});

test("a client without credentials has the anonymous role and the roles that it includes", async () => {
  await ctl(first, "put", "pub/x", "1");
  for (const role of ["root", "reader", "guest"]) await ctl(first, "role", "add", role);
  await ctl(first, "role", "grant-permission", "reader", "read", "pub/", "--prefix");
  assert.equal(await ctl(first, "role", "include", "guest", "reader"), "Role guest includes role reader\n");
  assert.match(await ctl(first, "role", "anonymous", "guest"), /have role guest/);
  await ctl(first, "user", "add", "root:pw");
  await ctl(first, "user", "grant-role", "root", "root");
  assert.match(await ctl(first, "auth", "enable"), /Enabled/);
  assert.equal(await ctl(second, "get", "pub/x"), "pub/x\n1\n");
  assert.match(await ctl(second, "get", "a/0"), /permission denied/);
  for (const call of [["list"], ["set", "a/"]]) assert.match(await ctl(second, "quota", ...call), /user name is empty/);
  assert.match(await ctl(second, "--user=root:pw", "role", "delete", "reader"), /deleted/);
  assert.match(await ctl(second, "get", "pub/x"), /permission denied/);
  assert.equal(await ctl(first, "--user=root:pw", "role", "inclusions"), "(anonymous), guest\n");
  assert.match(await ctl(first, "--user=root:pw", "role", "anonymous"), /have no role/);
  assert.match(await ctl(first, "get", "pub/x"), /user name is empty/);
  assert.match(await ctl(first, "--user=root:pw", "auth", "disable"), /Disabled/);
});

etcdTest(
  "an etcd member cannot join while tenant settings exist, and prevents new ones once it has joined",
  async (_, { etcd }) => {
    assert.equal(await ctl(first, "quota", "set", "a/", "--keys=3"), "Quota of a/ set: 3 keys, unlimited bytes\n");
    for (const key of ["a/0", "a/1", "a/2"]) await put(first, key);
    await assert.rejects(put(first, "a/3"), /quota of 3 keys/);
    const joining = cluster.add([etcd], { isLearner: true });
    await Promise.race([
      joining,
      first.member!.waitForLog("rejected a peer that does not support this cluster's tenant settings"),
    ]);
    await put(first, "b");
    assert.equal(await ctl(first, "quota", "delete", "a/"), "Quota of a/ deleted\n");
    const joined = await joining;
    await put(second, "a/3");
    const { header } = (await first.call("KV/Range", { key: base64("b") })) as { header: { revision: string } };
    assert.equal(new Set(await cluster.hashes(header.revision)).size, 1);
    assert.match(
      await ctl(second, "quota", "set", "a/"),
      new RegExp(`member ${joined.name} .* has not confirmed support`),
    );
  },
);
