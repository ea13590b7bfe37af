/** Tests that members of different histories never join each other, and that a diverged member stops serving. */
import assert from "node:assert/strict";
import { cp, readFile, rename, rm, writeFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { encodeWatchRequest } from "../../../src/proto/index.js";
import { memberPaths } from "../../../src/server/index.js";
import { LmdbBackend, lmdbBackendDefaults } from "../../../src/storage/backend/index.js";
import {
  base64,
  Cluster,
  etcdTest,
  extendedTest,
  GrpcStream,
  metricBecomes,
  ourCommand,
  readMetric,
  test,
  until,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";
import { etcdutl, etcdutlError, succeed } from "../data-dir/harness.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";

type Three = [ClusterMember, ClusterMember, ClusterMember];

const ours = ourCommand();
const shortLog = ["--snapshot-count=20", "--snapshot-catchup-entries=5"];
const allKeys = { key: base64("\0"), range_end: base64("\0"), serializable: true };

async function start(
  t: TestContext,
  commands = [ours, ours, ours],
  flags: readonly string[] = [],
): Promise<[Cluster, ...Three]> {
  const cluster = await Cluster.start(commands, flags);
  t.after(() => cluster.stop());
  return [cluster, ...(cluster.members as Three)];
}

/** Overwrites one key `count` times. Returns the last revision. */
async function write(member: ClusterMember, key: string, count: number): Promise<string> {
  let response: JsonObject = {};
  for (let i = 0; i < count; i++)
    response = await member.callWithRetry("KV/Put", { key: base64(key), value: base64(`${i}`) });
  return String((response["header"] as JsonObject)["revision"]);
}

async function keysOf(member: ClusterMember): Promise<string[]> {
  const { kvs } = await member.callWithRetry("KV/Range", { ...allKeys, serializable: false });
  return (kvs as JsonObject[]).map(({ key }) => Buffer.from(String(key), "base64").toString());
}

const stop = (...members: ClusterMember[]): Promise<unknown> =>
  Promise.all(members.map(({ member }) => member!.stop()));
const restart = (...members: ClusterMember[]): Promise<unknown> =>
  Promise.all(members.map((each) => each.relaunch().ready()));
const wipe = (...members: ClusterMember[]): Promise<unknown> =>
  Promise.all(members.map(({ dataDir }) => rm(dataDir, { recursive: true })));
const quarantined = ({ member }: ClusterMember): Promise<string> => member!.waitForLog("and is quarantined");
const httpStatus = async ({ clientPort }: ClusterMember, path: string): Promise<number> =>
  (await fetch(`http://127.0.0.1:${clientPort}${path}`)).status;

async function identityOf({ clientPort }: ClusterMember): Promise<string[]> {
  const metrics = await (await fetch(`http://127.0.0.1:${clientPort}/metrics`)).text();
  return /history_info\{identity="(.+)"/.exec(metrics)?.[1]!.split(",") ?? [];
}

/** Waits until the lineage IDs of the members have a part in common with that of the first. */
const identified = (...members: ClusterMember[]): Promise<unknown> =>
  until(async () => {
    const identities = await Promise.all(members.map(identityOf));
    return identities.every((ids) => ids.some((id) => identities[0]!.includes(id)));
  }, "the members share a lineage ID");

async function convertToEtcd(...members: ClusterMember[]): Promise<void> {
  await stop(...members);
  for (const { dataDir } of members) await succeed(etcdutl, "convert", "--to=etcd", `--data-dir=${dataDir}`);
}

/** Restarts members as if they had joined with etcd, and had run it until their WAL was purged. */
async function adoptWithoutHistory(...members: ClusterMember[]): Promise<void> {
  await convertToEtcd(...members);
  for (const { dataDir } of members) await rm(memberPaths(dataDir, "").historyFile);
  await restart(...members);
  await identified(...members);
}

/** Waits until each member has compared its current state with a peer's, and asserts that none has found a difference. */
async function assertConsistent(...members: ClusterMember[]): Promise<void> {
  const index = Number((await members[0]!.status())["raftAppliedIndex"]);
  for (const { clientPort, member } of members) {
    await until(async () => {
      assert.deepEqual(
        member!.log.filter((line) => line.includes("diverged")),
        [],
      );
      return (await readMetric(clientPort, "etcd_divergence_verified_index")) >= index;
    }, "the state has been compared");
  }
}

/** Stops a member and removes one record, as a bug might. All of the member's own checksums stay valid. */
async function dropRecord(member: ClusterMember, revision: number, isTombstone = false): Promise<void> {
  await keysOf(member);
  await member.member!.stopCleanly();
  const { dbPath } = memberPaths(member.dataDir, "");
  const backend = LmdbBackend.open({ ...lmdbBackendDefaults, dbPath, onFatal: (error) => assert.fail(error) });
  backend.deleteRecord(revision, 0, isTombstone);
  await backend.close();
}

test("an intact member does not join two emptied ones, and its data can replace theirs", async (t) => {
  const [, a, b, c] = await start(t);
  await write(a, "old", 10);
  await stop(a, b, c);
  await wipe(b, c);
  await restart(b, c);
  await write(b, "new", 30);
  a.relaunch();
  assert.match(await quarantined(a), /another history/);
  await assert.rejects(a.call("KV/Range", allKeys), /has diverged/);
  const [alone, both] = [[a], [a, b]].map(
    (members) => `--endpoints=${members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join()}`,
  );
  assert.match((await runOwnEtcdctl([alone!, "put", "new", "x"])).stderr, /Error: .*has diverged/);
  assert.equal((await runOwnEtcdctl([both!, "put", "new", "x"])).stdout, "OK\n");
  assert.deepEqual(
    await Promise.all(["/health", "/readyz", "/livez"].map((path) => httpStatus(a, path))),
    [503, 503, 200],
  );
  await metricBecomes(a.clientPort, "etcd_divergence_detected", 1);
  await metricBecomes(b.clientPort, "etcd_divergence_peers", 1);
  assert.deepEqual(await keysOf(b), ["new"]);
  const { stdout } = await runOwnEtcdctl(["doctor", `--endpoints=127.0.0.1:${b.clientPort},127.0.0.1:${a.clientPort}`]);
  assert.match(stdout, new RegExp(`${a.name} .*is quarantined[^]*Delete nothing`));
  // The majority has never learned the member's client URL.
  let report = "";
  await until(
    async () => {
      ({ stdout: report } = await runOwnEtcdctl(["doctor", `--endpoints=127.0.0.1:${b.clientPort}`]));
      return report.includes(`${a.name} is quarantined`);
    },
    () => report,
  );
  assert.doesNotMatch(report, /did not respond/);

  await stop(a, b, c);
  a.relaunch();
  await quarantined(a);
  await stop(a);
  await a.launch(ours, `${a.name}=${a.peerUrl}`, "new", ["--force-new-cluster"]).ready();
  assert.deepEqual(await keysOf(a), ["old"]);
});

test("a member that was restored from another snapshot is not overwritten when it starts late", async (t) => {
  const [, a, b, c] = await start(t, undefined, shortLog);
  for (const member of [a, b, c]) {
    if (member !== b) await write(a, "key", 2);
    await runOwnEtcdctl([`--endpoints=127.0.0.1:${member.clientPort}`, "snapshot", "save", `${member.dataDir}.db`]);
  }
  await stop(a, b, c);
  await wipe(a, b, c);
  const initialCluster = `--initial-cluster=${[a, b, c].map(({ name, peerUrl }) => `${name}=${peerUrl}`).join()}`;
  for (const { name, peerUrl, dataDir } of [a, b, c]) {
    const flags = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
    await succeed(etcdutl, "snapshot", "restore", `${dataDir}.db`, initialCluster, ...flags);
  }
  await restart(a, b);
  await write(a, "new", 60);
  await assertConsistent(a, b);
  c.relaunch();
  assert.match(await quarantined(c), /another history/);
  assert.equal(((await c.status())["header"] as JsonObject)["revision"], "5");
});

test("a member that was down while its peers were converted to etcd and back rejoins them", async (t) => {
  const [, a, b, c] = await start(t, undefined, shortLog);
  await identified(a, b, c);
  await stop(a);
  await write(b, "key", 30);
  await convertToEtcd(b, c);
  await restart(b, c);
  await identified(b, c);
  await restart(a);
  assert.deepEqual(await keysOf(a), ["key"]);
  await identified(a, b, c);
  await assertConsistent(a, b, c);
});

extendedTest("a member is adopted again after its peers have formed another lineage ID", async (t) => {
  const [, a, b, c] = await start(t);
  await identified(a, b, c);
  await convertToEtcd(a);
  await write(b, "key", 1);
  await adoptWithoutHistory(b, c);
  await restart(a);
  await identified(a, b, c);
  await assertConsistent(a, b, c);
});

etcdTest(
  "a member rejoins peers that had joined with etcd, and were adopted while it was down",
  async (t, { etcd }) => {
    const [cluster, a] = await start(t, [ours], [...shortLog, "--strict-reconfig-check=false"]);
    await identified(a);
    await write(a, "key", 30);
    const peers = [await cluster.add([etcd], { isLearner: true }), await cluster.add([etcd], { isLearner: true })];
    await write(a, "key", 1);
    await Promise.all(peers.map(keysOf));
    await stop(a);
    await write(peers[0]!, "later", 1);
    await stop(...peers);
    await Promise.all(peers.map((each) => each.launch(ours, "").ready()));
    await identified(...peers);
    await restart(a);
    assert.deepEqual(await keysOf(a), ["key", "later"]);
    await identified(a, ...peers);
    await assertConsistent(a, ...peers);
  },
);

extendedTest(
  "a member that its adopted peers cannot recognize is not converted, and rejoins by the manual",
  async (t) => {
    const [, a, b, c] = await start(t);
    await identified(a, b, c);
    await stop(a);
    await write(b, "key", 1);
    await adoptWithoutHistory(b, c);
    a.relaunch();
    await quarantined(a);
    await stop(a);
    for (const flags of [[], [`--output-dir=${a.dataDir}.copy`]])
      assert.match(await etcdutlError("convert", "--to=etcd", `--data-dir=${a.dataDir}`, ...flags), /is quarantined/);
    for (const name of ["quarantine", "backup-lineage"]) await rm(`${a.dataDir}/member/${name}`);
    await restart(a);
    assert.deepEqual(await keysOf(a), ["key"]);
    await identified(a, b, c);
    await assertConsistent(a);
  },
);

test("a leader that has lost a record ends its streams and steps down, and can be replaced", async (t) => {
  const [cluster, a, , c] = await start(t);
  await write(a, "key", 5);
  await dropRecord(c, 3);
  await restart(c);
  const watch = new GrpcStream(c.clientPort, "/etcdserverpb.Watch/Watch");
  t.after(() => watch.close());
  watch.send(encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key: Buffer.from("other") } } }));
  // On a slow machine, the member may be quarantined before it becomes the leader.
  const targetID = await c.id();
  await Promise.allSettled(cluster.members.map((each) => each.call("Maintenance/MoveLeader", { targetID })));
  await until(async () => (await write(a, "key", 1), watch.end !== null), "the watch ends");
  assert.match(watch.end!.message, /diverged/);
  assert.match(await quarantined(c), /checksum is \d+ here and \d+ there/);
  await cluster.remove(c);
  assert.deepEqual(await keysOf(await cluster.add(ours)), ["key"]);
  await metricBecomes(a.clientPort, "etcd_divergence_peers", 0);
});

extendedTest("two members that differ both stop serving, until the third shows which is right", async (t) => {
  const [, a, b, c] = await start(t);
  await write(a, "key", 5);
  await dropRecord(c, 3);
  await stop(b);
  await restart(c);
  for (const member of [a, c]) {
    await member.member!.waitForLog("no quorum confirms its data");
    await assert.rejects(member.call("KV/Range", allKeys), /has diverged/);
  }
  await stop(a);
  await a.relaunch().waitForLog("no quorum confirms its data");
  await restart(b);
  await quarantined(c);
  assert.deepEqual(await keysOf(a), ["key"]);
});

etcdTest("an etcd member settles a dispute between two etcd-ts members", async (t, { etcd }) => {
  const [, a, , c] = await start(t, [ours, [etcd], ours]);
  await write(a, "key", 5);
  await dropRecord(c, 3);
  c.relaunch();
  assert.match(await quarantined(c), /HashKV/);
  assert.deepEqual(await keysOf(a), ["key"]);
});

extendedTest("with --divergence-check=false, a quarantined member serves its data", async (t) => {
  const [, a, , c] = await start(t);
  await write(a, "key", 5);
  await dropRecord(c, 3);
  c.relaunch();
  await quarantined(c);
  await stop(c);
  await c.launch(ours, `${c.name}=${c.peerUrl}`, "new", ["--divergence-check=false"]).ready();
  assert.deepEqual(await keysOf(c), ["key"]);
});

extendedTest("a member does not join two that were rolled back to older copies of their volumes", async (t) => {
  const [, a, b, c] = await start(t);
  await write(a, "first", 1);
  await identified(a, b, c);
  await stop(a, b, c);
  for (const { dataDir } of [b, c])
    await cp(dataDir, `${dataDir}.copy`, { recursive: true, filter: (path) => !path.includes(".sock") });
  await restart(a, b, c);
  await write(a, "lost", 30);
  await stop(a, b, c);
  await wipe(b, c);
  for (const { dataDir } of [b, c]) await rename(`${dataDir}.copy`, dataDir);
  await restart(b, c);
  a.relaunch();
  await quarantined(a);
  assert.deepEqual(await keysOf(b), ["first"]);

  // The difference must also be found once the two have overtaken the member, and have been switched to etcd and back.
  await stop(a);
  await rm(memberPaths(a.dataDir, "").quarantineMark);
  await write(b, "new", 60);
  await convertToEtcd(b, c);
  await restart(b, c);
  await identified(b, c);
  a.relaunch();
  assert.match(await quarantined(a), /another history/);
});

for (const wasAdopted of [true, false]) {
  const origin = wasAdopted ? "an adopted cluster" : "an etcd cluster";
  etcdTest(
    `a volume of ${origin} with a longer, truncated log does not overwrite a new cluster`,
    async (t, { etcd }) => {
      const [cluster, a, b, c] = await start(t, [[etcd], [etcd], [etcd]], shortLog);
      for (const member of [a, b, c]) await cluster.moveLeader(member);
      await write(a, "old", 100);
      const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
      if (wasAdopted) {
        for (const member of [a, b, c]) {
          await stop(member);
          await member.launch(ours, all).ready();
        }
        await assertConsistent(a, b, c);
      }
      await stop(a, b, c);
      await wipe(b, c);
      await Promise.all([b, c].map((member) => member.launch(ours, all).ready()));
      await write(b, "new", 1);
      if (!wasAdopted) {
        // The member must be found out without a summary of its Raft log too, as if etcd had purged its WAL.
        await succeed(etcdutl, "convert", `--data-dir=${a.dataDir}`);
        await rm(memberPaths(a.dataDir, "").historyFile);
      }
      a.launch(ours, all);
      assert.match(await quarantined(a), wasAdopted ? /another history/ : /lacks entry/);
      assert.deepEqual(await keysOf(b), ["new"]);
    },
  );
}

etcdTest(
  "compactions, snapshots, defragmentation, compression and etcd members raise no false alarm",
  async (t, { etcd }) => {
    const slow = [...ours, "--compaction-batch-limit=1", "--compaction-sleep-interval=100ms", "--backend-compression"];
    const [cluster, a, b, c] = await start(t, [ours, slow, [etcd]], shortLog);
    await a.callWithRetry("Lease/LeaseGrant", { ID: "7", TTL: "3600" });
    await a.callWithRetry("KV/Put", { key: base64("leased"), lease: "7" });
    await a.call("KV/Compact", { revision: await write(a, "key", 80) });
    await assertConsistent(a, b);

    await cluster.moveLeader(c);
    await b.member!.kill();
    await write(a, "key", 80);
    const { header } = await a.call("KV/DeleteRange", { key: base64("key") });
    const revision = String((header as JsonObject)["revision"]);
    await a.call("KV/Compact", { revision, physical: true });
    await restart(b);
    await b.member!.waitForLog("received and saved database snapshot");
    await b.call("Maintenance/Defragment");
    // Older releases of etcd drop a tombstone at the compaction revision.
    await dropRecord(a, Number(revision), true);
    await restart(a);
    await write(a, "key", 1);
    await assertConsistent(a, b);
  },
);

extendedTest("a corrupt database is not repaired from peers of another history", async (t) => {
  const [, a, b, c] = await start(t);
  await write(a, "original", 1);
  await a.member!.stopCleanly();
  await stop(b, c);
  await wipe(b, c);
  await restart(b, c);
  await write(b, "new", 30);
  const { dbPath } = memberPaths(a.dataDir, "");
  const corrupt = (await readFile(dbPath, "latin1")).replaceAll("original", "0riginal");
  await writeFile(dbPath, corrupt, "latin1");
  await a.relaunch().waitForLog("a peer belongs to another history");
  assert.ok((await readFile(dbPath, "latin1")) === corrupt);
});

extendedTest("a disputed leader does not send its database to the member that could settle the dispute", async (t) => {
  const [cluster, a, b, c] = await start(t, undefined, shortLog);
  await stop(b);
  b.member = null;
  await write(a, "key", 100);
  await dropRecord(c, 3);
  await restart(c);
  for (const { member } of [a, c]) await member!.waitForLog("no quorum confirms its data");
  const leader = await cluster.leader();
  b.relaunch();
  assert.match(await leader.member!.waitForLog("the members have diverged"), /snapshot|MsgSnap/);
});

etcdTest("members that were adopted with different auth revisions stay in service", async (t, { etcd }) => {
  const [, a, b, c] = await start(t, [[etcd], [etcd], [etcd]]);
  await a.callWithRetry("Auth/RoleAdd", { name: "role" });
  await write(a, "key", 1);
  await keysOf(c);
  await stop(c);
  // Old etcd releases applied auth entries again after a restart, and each raised the revision on that member.
  const { dbPath } = memberPaths(c.dataDir, "");
  const stored = (revision: string): string => `authRevision${"\0".repeat(7)}${revision}`;
  await writeFile(dbPath, (await readFile(dbPath, "latin1")).replaceAll(stored("\x02"), stored("\x09")), "latin1");
  // One at a time, because a member that lags would receive a snapshot, with the leader's auth revision.
  for (const each of [c, a, b]) {
    await stop(each);
    await each.launch(ours, "", "new").ready();
  }
  const revisions = [a, c].map(async (each) => (await each.callWithRetry("Auth/AuthStatus", {}))["authRevision"]);
  assert.deepEqual(await Promise.all(revisions), ["2", "9"]);
  await write(c, "key", 1);
  await assertConsistent(a, b, c);
});
