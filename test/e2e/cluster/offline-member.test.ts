/** Tests that a member which has fallen behind for lack of disk space looks like one that is down, and returns by itself. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import http2 from "node:http2";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { EtcdClient, Watch } from "../../../src/client/index.js";
import {
  base64,
  Cluster,
  etcdTest,
  extendedTest,
  FaultyNetwork,
  freePorts,
  metricBecomes,
} from "../../support/index.js";
import { ourCommand, stableLeaderFlags, test, until, type ClusterMember, type SmallDisk } from "../../support/index.js";
import { offlineMessage, writeUntilOffline } from "./offline.js";

const ours = ourCommand();
const key = base64("key");

interface Site {
  readonly cluster: Cluster;
  /** The follower with the small disk. */
  readonly full: ClusterMember;
  readonly disk: SmallDisk;
  readonly metricsPort: number;
  readonly leader: ClusterMember;
}

async function start(
  t: TestContext,
  [first = [], ...others]: readonly (readonly string[])[],
  options: { network?: FaultyNetwork } = {},
): Promise<Site | null> {
  const [metricsPort = 0] = await freePorts(1);
  const commands = [[...first, `--listen-metrics-urls=http://127.0.0.1:${metricsPort}`], ...others];
  const cluster = await Cluster.start(commands, options.network ? [] : stableLeaderFlags, {
    ...options,
    hasSmallDisk: true,
  });
  t.after(() => cluster.stop());
  const [full, leader] = cluster.members as [ClusterMember, ClusterMember];
  if (full.disk === null) return (t.skip("cannot mount a disk on this machine"), null);
  await cluster.moveLeader(leader);
  return { cluster, full, disk: full.disk, metricsPort, leader };
}

async function isRefused({ clientPort }: ClusterMember): Promise<boolean> {
  const socket = connect(clientPort, "127.0.0.1");
  const failure = once(socket, "connect").then(
    () => null,
    ({ code }: NodeJS.ErrnoException) => code,
  );
  return (await failure.finally(() => socket.destroy())) === "ECONNREFUSED";
}

async function takeOffline({ full, disk, leader }: Site): Promise<void> {
  disk.fill();
  await writeUntilOffline(full, leader);
  await until(() => isRefused(full), "the client port is closed");
}

async function assertSaysWhy({ metricsPort }: Site): Promise<void> {
  await metricBecomes(metricsPort, 'etcd_server_withdrawn\\{reason="disk-full"\\}', 1);
  const probe = (path: string): Promise<Response> => fetch(`http://127.0.0.1:${metricsPort}${path}`);
  assert.equal((await probe("/livez")).status, 200);
  assert.match(await (await probe("/readyz?exclude=linearizable_read")).text(), /disk-full/);
}

/** Returns the value in the first serializable read that the member serves. */
async function firstValue(member: ClusterMember): Promise<string> {
  const { kvs } = await member.callWithRetry("KV/Range", { key, serializable: true });
  return Buffer.from((kvs as { value: string }[])[0]!.value, "base64").toString();
}

test("a member that has fallen behind disconnects its clients, says why, and returns with current data", async (t) => {
  const site = await start(t, [ours, ours, ours]);
  if (site === null) return;
  const { full, disk, metricsPort, leader } = site;
  await full.put("key", "old");
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${full.clientPort}`] });
  t.after(() => client.close());
  const watch = new Watch(client, { key: Buffer.from("key") }).responses();
  await watch.next();
  await leader.put("lock/owner", "");
  await leader.call("Lease/LeaseGrant", { ID: "7", TTL: "3600" });
  const body = JSON.stringify({ name: base64("lock"), lease: "7" });
  const lock = assert.rejects(fetch(`http://127.0.0.1:${full.clientPort}/v3/lock/lock`, { method: "POST", body }));
  await metricBecomes(metricsPort, "etcd_debugging_mvcc_watcher_total", 2);

  await takeOffline(site);
  await leader.put("key", "new");
  await lock;
  await metricBecomes(metricsPort, "etcd_debugging_mvcc_watcher_total", 0);
  await assertSaysWhy(site);

  const otherProgram = createServer((socket) => socket.destroy())
    .listen(full.clientPort, "127.0.0.1")
    .unref();
  await once(otherProgram, "listening");
  disk.resize(1000);
  await full.member!.waitForLog("failed to open a client listener again");
  otherProgram.close();
  assert.equal(await firstValue(full), "new");
  for await (const { events } of watch) if (events.length > 0) break;
  const hasLeft = async (): Promise<boolean> =>
    (await full.call("KV/Range", { key: base64("lock/7") }))["count"] === undefined;
  await until(hasLeft, "the deletion of the disconnected caller's key");
});

test("a member sends its idle clients a GOAWAY before it goes offline", async (t) => {
  const site = await start(t, [ours, ours, ours]);
  if (site === null) return;
  const session = http2.connect(`http://127.0.0.1:${site.full.clientPort}`);
  t.after(() => session.destroy());
  await once(session, "remoteSettings");
  const firstEvent = new Promise((resolve) => {
    for (const name of ["goaway", "error", "close"]) session.on(name, () => resolve(name));
  });
  await takeOffline(site);
  assert.equal(await firstEvent, "goaway");
});

etcdTest("next to etcd members, a member stays offline across a restart, until it has space", async (t, { etcd }) => {
  const site = await start(t, [ours, [etcd], [etcd]]);
  if (site === null) return;
  const { full, disk, leader } = site;
  await takeOffline(site);
  await leader.put("key", "new");
  await full.member!.kill();
  // A start can free a spare WAL segment, so the member must have missed more than that.
  for (let i = 0; i < 50; i++) await leader.put("filler", "v".repeat(1e6));
  await full.relaunch().waitForLog(offlineMessage);
  await until(() => isRefused(full), "the client port is closed again");
  await assertSaysWhy(site);
  disk.resize(1000);
  assert.equal(await firstValue(full), "new");
});

extendedTest(
  "an offline member that gets no more space survives restarts, and rejoins on its emptied volume",
  async (t) => {
    const site = await start(t, [ours, ours, ours]);
    if (site === null) return;
    const { cluster, full, leader } = site;
    await takeOffline(site);
    for (let i = 0; i < 50; i++) await leader.put("key", "v".repeat(1e6));
    await leader.call("KV/Compact", { revision: await leader.put("key", "new"), physical: true });
    const { raftTerm } = await leader.status();
    for (let i = 0; i < 2; i++) {
      await full.member!.stop();
      await full.relaunch().waitForLog(offlineMessage);
      await assertSaysWhy(site);
    }
    assert.equal((await leader.status())["raftTerm"], raftTerm);
    await full.member!.stop();
    rmSync(join(full.dataDir, "member"), { recursive: true });
    const peers = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    full.launch(ours, peers, "existing", ["--rejoin-after-loss"]);
    await full.callWithRetry("KV/Put", { key: base64("other") });
    assert.equal(await full.get("key"), "new");
  },
);

extendedTest("a full member that cannot reach a peer raises no alarm", async (t) => {
  const network = new FaultyNetwork();
  const site = await start(t, [ours, ours, ours], { network });
  if (site === null) return;
  const { cluster, full, leader } = site;
  const peer = cluster.members[2]!;
  network.cut(full.peerUrl, peer.peerUrl);
  network.cut(peer.peerUrl, full.peerUrl);
  await takeOffline(site);
  await full.member!.waitForLog("i/o timeout");
  await leader.callWithRetry("KV/Put", { key });
  assert.deepEqual(
    full.member!.log.filter((line) => line.includes("raising alarm")),
    [],
  );
});
