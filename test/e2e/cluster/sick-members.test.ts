/** Tests that a cluster of three works around one sick member, and that the member returns by itself. */
import assert from "node:assert/strict";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import {
  base64,
  clientv3Program,
  Cluster,
  etcdTest,
  extendedTest,
  FaultyNetwork,
  FreezableDisk,
  metricBecomes,
  ourCommand,
  test,
  until,
  type ClusterMember,
} from "../../support/index.js";
import { etcdutl, succeed } from "../data-dir/harness.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import type { ClientLibrary } from "./call.js";
import { Clientv3Calls } from "./clientv3-calls.js";
import { ConsistencyChecker } from "./consistency-checker.js";
import { LibraryCalls } from "./library-calls.js";
import { writeUntilOffline } from "./offline.js";

const ours = ourCommand();
const put = { key: base64("key") };
const portsOf = ({ members }: Cluster): number[] => members.map(({ clientPort }) => clientPort);
const endpointFlag = ({ clientPort }: ClusterMember): string => `--endpoints=127.0.0.1:${clientPort}`;

async function start(
  t: TestContext,
  ...args: Parameters<typeof Cluster.start>
): Promise<[Cluster, ClusterMember, ClusterMember, ClusterMember]> {
  const cluster = await Cluster.start(...args);
  t.after(() => cluster.stop());
  return [cluster, ...(cluster.members as [ClusterMember, ClusterMember, ClusterMember])];
}

const withdrawn = ({ clientPort }: ClusterMember, reason: string): Promise<void> =>
  metricBecomes(clientPort, `etcd_server_withdrawn\\{reason="${reason}"\\}`, 1);

const degraded = ({ clientPort }: ClusterMember, reason: string): Promise<void> =>
  metricBecomes(clientPort, `etcd_server_storage_degraded\\{reason="${reason}"\\}`, 1);

interface Fault {
  readonly reason: string;
  /** Whether the member keeps serving from memory. */
  readonly isDegraded?: boolean;
  readonly inject: () => void;
  readonly repair: () => void;
  readonly library: ClientLibrary;
}

/** Injects a fault into the first member under load. The client's watch must keep up before the fault is repaired. */
async function survive(
  cluster: Cluster,
  { reason, isDegraded = false, inject, repair, library }: Fault,
): Promise<void> {
  const [sick, other] = cluster.members as [ClusterMember, ClusterMember];
  const checker = new ConsistencyChecker(cluster, { seed: 1, workers: 8, pauseMsMax: 20, library });
  await checker.load.progress(20, "before the fault");
  // The first scrape creates a socket in the data directory.
  await metricBecomes(sick.clientPort, "etcd_server_has_leader", 1);
  inject();
  if (reason === "disk-full") await writeUntilOffline(sick, other);
  else await (isDegraded ? degraded : withdrawn)(sick, reason);
  // Each call that still reaches a withdrawn member occupies a worker until its timeout.
  await checker.load.progress(isDegraded ? 100 : 20, "during the fault");
  const { header } = await other.callWithRetry("KV/Range", put);
  await until(() => library.watchedRevision >= Number((header as { revision: string }).revision), "the watch keeps up");
  assert.deepEqual((await other.callWithRetry("Maintenance/Alarm"))["alarms"] ?? [], []);
  // A frozen file system also blocks LMDB's readers, which write to the lock file.
  if (reason !== "database-stalled" && reason !== "disk-full")
    await sick.call("KV/Range", { ...put, serializable: true });
  repair();
  await until(
    async () => (await fetch(`http://127.0.0.1:${sick.clientPort}/readyz`).catch(() => null))?.ok === true,
    "the member returns",
  );
  await checker.finish();
}

extendedTest("a leader with a full disk goes offline, and catches up from a snapshot when it has space", async (t) => {
  const flags = ["--snapshot-count=20", "--snapshot-catchup-entries=5"];
  const [cluster, sick] = await start(t, [ours, ours, ours], flags, { hasSmallDisk: true });
  const { disk } = sick;
  if (disk === null) return t.skip("cannot mount a disk on this machine");
  await cluster.moveLeader(sick);
  await survive(cluster, {
    reason: "disk-full",
    inject: () => disk.fill(),
    repair: () => disk.resize(1000),
    library: new LibraryCalls(portsOf(cluster)),
  });
});

for (const [directory, reason] of [
  ["wal", "wal-stalled"],
  ["snap", "database-stalled"],
] as const) {
  etcdTest(`clients keep working while a member is ${reason} next to an etcd member`, async (t, { etcd }) => {
    const disks: (FreezableDisk | string)[] = [];
    const prepare = async ({ dataDir }: ClusterMember): Promise<void> => {
      if (disks.length > 0) return;
      const path = directory === "wal" ? `${dataDir}-wal` : dataDir;
      await mkdir(path);
      disks.push(FreezableDisk.mount(path, `${dataDir}.image`, 400));
    };
    const founderFlags = ({ dataDir }: ClusterMember): string[] => [`--wal-dir=${join(`${dataDir}-wal`, "wal")}`];
    const [cluster] = await start(t, [ours, ours, [etcd]], [], { prepare, founderFlags });
    const [disk] = disks;
    if (typeof disk !== "object") return t.skip(disk);
    cluster.onStop(() => disk.unmount());
    const library = new Clientv3Calls((await clientv3Program())!, portsOf(cluster));
    // A frozen file system also blocks the apply thread, if it holds the database.
    const isDegraded = reason === "wal-stalled";
    await survive(cluster, { reason, isDegraded, inject: () => disk.freeze(), repair: () => disk.thaw(), library });
  });
}

etcdTest(
  "a member that cannot reach the leader learns from an etcd member that it should withdraw",
  async (t, { etcd }) => {
    const network = new FaultyNetwork();
    const [cluster, sick, , leader] = await start(t, [ours, [etcd], ours], ["--election-timeout=2000"], { network });
    await cluster.moveLeader(leader);
    const inject = (): void => {
      network.cut(sick.peerUrl, leader.peerUrl);
      network.cut(leader.peerUrl, sick.peerUrl);
    };
    await survive(cluster, {
      reason: "cut-off",
      inject,
      repair: () => network.heal(),
      library: new LibraryCalls(portsOf(cluster)),
    });
  },
);

test("doctor names the reason for a withdrawal", async (t) => {
  const [, sick, other] = await start(t, [ours, ours, ours], [], { hasSmallDisk: true });
  if (sick.disk === null) return t.skip("cannot mount a disk on this machine");
  sick.disk.fill();
  await writeUntilOffline(sick, other);
  await metricBecomes(other.clientPort, "etcd_network_peer_offline\\{.*\\}", 1);
  const { stdout } = await runOwnEtcdctl(["doctor", endpointFlag(other)]);
  assert.match(stdout, new RegExp(`${sick.name}: disk-full\\s+Fix: Free space`));
});

test("a NOSPACE alarm ends with its member's removal, with --force-new-cluster, and with a restore", async (t) => {
  const [cluster, a, b, c] = await start(t, [ours, ours, ours], ["--strict-reconfig-check=false"]);
  const raise = async (member: ClusterMember): Promise<void> => {
    await a.callWithRetry("Maintenance/Alarm", { action: 1, alarm: 1, memberID: await member.id() });
    await assert.rejects(a.call("KV/Put", put), /space exceeded/);
  };
  await raise(c);
  await cluster.remove(c);
  await a.callWithRetry("KV/Put", put);

  await raise(b);
  for (const { member } of [a, b]) await member!.stop();
  const alone = `${a.name}=${a.peerUrl}`;
  await a.launch(ours, alone, "new", ["--force-new-cluster"]).ready();
  await a.callWithRetry("KV/Put", put);

  await raise(a);
  const file = `${a.dataDir}.db`;
  await runOwnEtcdctl([endpointFlag(a), "snapshot", "save", file]);
  await a.member!.stop();
  await rm(a.dataDir, { recursive: true });
  await succeed(
    etcdutl,
    "snapshot",
    "restore",
    file,
    `--data-dir=${a.dataDir}`,
    `--name=${a.name}`,
    `--initial-cluster=${alone}`,
    `--initial-advertise-peer-urls=${a.peerUrl}`,
  );
  await a.relaunch().ready();
  await a.callWithRetry("KV/Put", put);
});
