/** Tests the quota for data that moves between etcd and etcd-ts, which need different numbers of pages for it. */
import assert from "node:assert/strict";
import { rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { base64, callAt, Cluster, etcdTest, test, until, type JsonObject } from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { asMember, etcdctl, etcdutl, etcdutlError, ours, Site, succeed } from "./harness.js";

const quotaBytes = 4_000_000;
const flags = [`--quota-backend-bytes=${quotaBytes}`];

/** Writes values that take 6,144 bytes each in bbolt and 8,192 in LMDB: 80% and 107% of the quota. */
async function fill(port: number): Promise<void> {
  const value = base64("v".repeat(4200));
  for (let i = 0; i < 520; i += 20) {
    const success = Array.from({ length: 20 }, (_, j) => ({ request_put: { key: base64(`k${i + j}`), value } }));
    await callAt(port, "KV/Txn", { success });
  }
}

async function assertWritable(port: number): Promise<void> {
  // Hash commits the database before it responds.
  await callAt(port, "Maintenance/Hash", {});
  await callAt(port, "KV/Put", { key: base64("more") });
  const { dbSize, errors } = await callAt(port, "Maintenance/Status", {});
  assert.ok(Number(dbSize) < 0.8 * quotaBytes && errors === undefined, JSON.stringify({ dbSize, errors }));
}

test("large values fit after a restore, a defragmentation, a compaction and a restart", async (t) => {
  const site = await Site.create(t);
  const first = await site.start(ours, ...flags);
  await fill(first.port);
  await assertWritable(first.port);
  const saved = join(site.root, "saved");
  await succeed(etcdctl, `--endpoints=127.0.0.1:${first.port}`, "snapshot", "save", saved);
  await first.kill();
  site.wipe();
  await succeed(etcdutl, "snapshot", "restore", saved, ...site.flags, ...asMember);
  const restored = await site.start(ours, ...flags);
  await assertWritable(restored.port);
  await callAt(restored.port, "Maintenance/Defragment", {});
  await assertWritable(restored.port);
  const { header } = await callAt(restored.port, "KV/DeleteRange", { key: base64("k"), range_end: base64("l") });
  await callAt(restored.port, "KV/Compact", { revision: (header as JsonObject)["revision"]!, physical: true });
  await assertWritable(restored.port);
  await restored.kill();
  assert.ok(statSync(site.paths.dbPath).size > quotaBytes);
  await assertWritable((await site.start(ours, ...flags)).port);
});

test("large values still raise NOSPACE at the quota, and the manual's steps end it after a restart", async (t) => {
  const cluster = await Cluster.start([ours], [...flags, "--backend-batch-limit=1"]);
  t.after(() => cluster.stop());
  const member = cluster.members[0]!;
  const port = member.clientPort;
  await fill(port);
  await assertWritable(port);
  await assert.rejects(
    until(() => fill(port).then(() => false), "the quota is reached"),
    /database space exceeded/,
  );
  await member.member!.kill();
  await member.relaunch().ready();
  await assert.rejects(fill(port), /database space exceeded/);
  const [steps] = await blocksOf("maintenance.md", "sh", "Database quota exceeded");
  const command = `unset ETCDCTL_COMMAND_TIMEOUT; etcdctl() { "$0" --endpoints=127.0.0.1:${port} "$@"; }`;
  await succeed("sh", "-ec", `${command}\netcdctl del --prefix k\n${steps}`, etcdctl);
  await assertWritable(port);
});

etcdTest("large values fit after replication, snapshots from either server, and a conversion", async (t, { etcd }) => {
  const shortLog = ["--snapshot-count=5", "--snapshot-catchup-entries=2"];
  const cluster = await Cluster.start([[etcd], [etcd], [etcd]], [...flags, ...shortLog]);
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  const [a, b] = cluster.members.filter((each) => each !== leader);
  const switchMember = async (each: typeof leader): Promise<void> => {
    await each.member!.stop();
    await each.launch(ours, "", "new").ready();
  };
  await switchMember(a!);
  await b!.member!.stop();
  await fill(leader.clientPort);
  await assertWritable(a!.clientPort);
  await switchMember(b!);
  await b!.member!.waitForLog("applied snapshot");
  await assertWritable(b!.clientPort);
  await leader.member!.stop();
  await succeed(etcdutl, "convert", `--data-dir=${leader.dataDir}`);
  await leader.launch(ours, "", "new").ready();
  await assertWritable(leader.clientPort);
  const lagging = (await cluster.leader()) === b ? a! : b!;
  await lagging.member!.stop();
  for (let i = 0; i < 30; i++) await assertWritable(leader.clientPort);
  await lagging.relaunch().waitForLog("applied snapshot");
  await lagging.member!.ready();
  await assertWritable(lagging.clientPort);
});

test("a snapshot and a conversion name the quota that etcd needs, if it is higher", async (t) => {
  const site = await Site.create(t);
  const member = await site.start(ours, "--quota-backend-bytes=2500000", "--backend-compression");
  await fill(member.port);
  await succeed(etcdctl, `--endpoints=127.0.0.1:${member.port}`, "snapshot", "save", join(site.root, "saved"));
  await member.waitForLog("needed-quota-bytes");
  await member.stop();
  const convert = ["convert", "--to=etcd", ...site.flags];
  const [, needed] = /at least (\d+) bytes for this data, not 2500000/.exec(await etcdutlError(...convert))!;
  await succeed(etcdutl, ...convert, `--quota-backend-bytes=${needed}`, `--output-dir=${join(site.root, "output")}`);
  rmSync(site.paths.quotaNote);
  assert.match((await succeed(etcdutl, ...convert)).stderr, new RegExp(`quota is unknown.*${needed}`));
});

etcdTest("etcd accepts writes with the quota that a conversion names, also after a crash", async (t, { etcd }) => {
  const site = await Site.create(t);
  const member = await site.start(ours, "--backend-batch-interval=1h");
  await fill(member.port);
  await callAt(member.port, "Maintenance/Hash", {});
  await fill(member.port);
  await member.kill();
  const convert = ["convert", "--to=etcd", ...site.flags];
  const [, needed] = /at least (\d+) bytes/.exec(await etcdutlError(...convert, ...flags))!;
  await succeed(etcdutl, ...convert);
  const { port } = await site.start([etcd], `--quota-backend-bytes=${needed}`, "--backend-batch-limit=1");
  for (let i = 0; i < 5; i++) await callAt(port, "KV/Put", { key: base64("more") });
});
