/**
 * Tests the failures described in docs/troubleshooting.md and docs/maintenance.md. Clients must see what the pages
 * say, and no acknowledged write may be lost.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { promisify } from "node:util";
import {
  base64,
  callAt,
  Cluster,
  etcdBinaries,
  FaultyNetwork,
  hasStrace,
  ourCommand,
  putWithLease,
  readMetric,
  FreezableDisk,
  stableLeaderFlags,
  temporaryDirOf,
  until,
  type ClusterMember,
  type JsonObject,
  isLongRun,
} from "../../support/index.js";
import { underStrace } from "./faults.js";
import { ConsistencyChecker } from "./consistency-checker.js";

const ours = ourCommand();
const run = promisify(execFile);
const load = { seed: 1, workers: 6, pauseMsMax: 50 };

const startThree = async (t: TestContext, flags: readonly string[] = [], network?: FaultyNetwork): Promise<Cluster> => {
  const cluster = await Cluster.start([ours, ours, ours], flags, network === undefined ? {} : { network });
  t.after(() => cluster.stop());
  return cluster;
};
const killMember = async (member: ClusterMember): Promise<void> => {
  const running = member.member!;
  member.member = null;
  await running.kill();
};
const follower = async (cluster: Cluster): Promise<ClusterMember> => {
  const leader = await cluster.leader();
  return cluster.members.find((each) => each !== leader)!;
};

/** Starts a cluster whose first member is the leader. Returns the reason instead if no such disk can be mounted. */
async function startWithFreezableLeader(
  t: TestContext,
  commands: (typeof ours)[],
  flags: readonly string[] = [],
): Promise<{ cluster: Cluster; disk: FreezableDisk } | string> {
  const disks: (FreezableDisk | string)[] = [];
  const prepare = async ({ dataDir }: ClusterMember): Promise<void> => {
    if (disks.length > 0) return;
    await mkdir(dataDir);
    disks.push(FreezableDisk.mount(dataDir, `${dataDir}.image`, 400));
  };
  const cluster = await Cluster.start(commands, flags, { prepare });
  const [disk] = disks;
  cluster.onStop(() => typeof disk === "object" && disk.unmount());
  t.after(() => cluster.stop());
  if (typeof disk !== "object") return disk!;
  const [member] = cluster.members as [ClusterMember];
  await cluster.moveLeader(member);
  return { cluster, disk };
}

describe("a cluster", () => {
  test("without a quorum rejects writes, serves serializable reads, and resumes when the quorum returns", async (t) => {
    const cluster = await startThree(t);
    const checker = new ConsistencyChecker(cluster, load);
    await checker.load.progress(30, "before");
    const [survivor, ...others] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    await Promise.all(others.map(killMember));
    const unavailable = /etcdserver: (request timed out|no leader)|context deadline exceeded/;
    await assert.rejects(survivor.call("Lease/LeaseGrant", { TTL: "60" }), unavailable);
    await assert.rejects(survivor.call("KV/Range", { key: base64("a") }), unavailable);
    await survivor.call("KV/Range", { key: base64("a"), serializable: true });
    await Promise.all(others.map((each) => each.relaunch().ready()));
    await checker.load.progress(30, "with a quorum again");
    t.diagnostic(JSON.stringify(await checker.finish()));
  });

  test("stays available while its leader's WAL fsync stalls", { skip: !hasStrace && "no strace" }, async (t) => {
    const cluster = await startThree(t);
    const slow = await follower(cluster);
    await killMember(slow);
    // The first fsyncs are fast, so that the member can start and become leader.
    const command = underStrace(ours, "-e", "inject=fdatasync:delay_enter=4000000:when=30+");
    await slow.launch(command, "").ready();
    await cluster.moveLeader(slow);
    const checker = new ConsistencyChecker(cluster, load);
    await checker.load.progress(100, "with one slow disk");
    await slow.member!.waitForLog("transferring leadership");
    await until(async () => (await cluster.leader()) !== slow, "another member becomes leader");
    await checker.load.progress(50, "under the new leader");
    await killMember(slow);
    await slow.launch(ours, "").ready();
    t.diagnostic(JSON.stringify(await checker.finish()));
  });

  test("stays available while its leader's whole disk is frozen, and that member recovers afterwards", async (t) => {
    const started = await startWithFreezableLeader(t, [ours, ours, ours]);
    if (typeof started === "string") return t.skip(started);
    const { cluster, disk } = started;
    const checker = new ConsistencyChecker(cluster, load);
    await checker.load.progress(30, "before");
    disk.freeze();
    const others = cluster.members.slice(1);
    await until(async () => {
      const statuses = await Promise.all(others.map((each) => each.status().catch(() => null)));
      const ids = statuses.map((status) => (status?.["header"] as JsonObject | undefined)?.["member_id"]);
      return statuses.every((status) => status !== null && ids.includes(status["leader"]!));
    }, "another member becomes leader");
    await checker.load.progress(50, "under the new leader");
    disk.thaw();
    await checker.load.progress(30, "after the disk is thawed");
    t.diagnostic(JSON.stringify(await checker.finish()));
  });

  test("of two keeps its leader and serves reads while that leader's disk is frozen", async (t) => {
    const started = await startWithFreezableLeader(t, [ours, ours], stableLeaderFlags);
    if (typeof started === "string") return t.skip(started);
    const { cluster, disk } = started;
    const [leader, other] = cluster.members as [ClusterMember, ClusterMember];
    const key = base64("key");
    await other.callWithRetry("KV/Put", { key, value: base64("before") });
    const campaigns = (): number => other.member!.log.filter((line) => line.includes("became pre-candidate")).length;
    const campaignsBefore = campaigns();
    disk.freeze();
    // The request timeout exceeds two election timeouts, so the follower would campaign without heartbeats.
    await assert.rejects(leader.call("KV/Put", { key, value: base64("after") }), /timed out|deadline exceeded/);
    assert.equal(campaigns(), campaignsBefore);
    // The leader confirms this read. A read of its own database may block, because LMDB writes to its lock file.
    assert.match(JSON.stringify(await other.call("KV/Range", { key })), new RegExp(base64("before")));
    disk.thaw();
    await other.callWithRetry("KV/Put", { key });
  });

  test("of two rejects writes while a member's disk is full, and resumes when there is space again", async (t) => {
    const cluster = await Cluster.start([ours, ours], [], { hasSmallDisk: true });
    t.after(() => cluster.stop());
    const [member, other] = cluster.members as [ClusterMember, ClusterMember];
    if (member.disk === null) return t.skip("cannot mount a disk on this machine");
    // With this much free space the member still accepts writes, until the load uses it up.
    member.disk.fill({ freeMegabytes: 12 });
    const checker = new ConsistencyChecker(cluster, { ...load, pauseMsMax: 0, largeBytesMax: 500_000 });
    await checker.load.progress(20, "before");
    const id = await member.id();
    const alarms = async (): Promise<string> =>
      JSON.stringify((await other.callWithRetry("Maintenance/Alarm"))["alarms"] ?? []);
    const noSpaceAlarm = JSON.stringify([{ memberID: id, alarm: 1 }]);
    let raised = "";
    await until(
      async () => (raised = await alarms()) === noSpaceAlarm,
      () => `the full disk is noticed; alarms: ${raised}; log output:\n${member.member!.log.slice(-15).join("\n")}`,
    );
    await assert.rejects(other.call("KV/Put", { key: base64("a") }), /database space exceeded/);
    // The member must remember the cause of its alarm across a restart.
    await killMember(member);
    member.disk.resize(1_000);
    await member.relaunch().ready();
    await checker.load.progress(50, "with free space again");
    assert.equal(await alarms(), "[]");
    t.diagnostic(JSON.stringify(await checker.finish()));
  });

  test("accepts writes while a new member receives a snapshot", async (t) => {
    const network = new FaultyNetwork();
    const cluster = await startThree(t, ["--snapshot-count=100", "--snapshot-catchup-entries=10"], network);
    const value = base64(Buffer.alloc(1_000_000, "x"));
    const megabytes = !isLongRun() ? 25 : 1_000;
    for (let i = 0; i < megabytes; i++)
      await cluster.members[0]!.callWithRetry("KV/Put", { key: base64(`large/${i}`), value });
    // These writes truncate the Raft log, so that a new member needs a snapshot.
    for (let i = 0; i < 300; i++) await cluster.members[0]!.callWithRetry("KV/Put", { key: base64(`medium/${i}`) });
    const existing = cluster.members[0]!;
    let writes = 0;
    let isJoining = true;
    const writing = (async () => {
      for (; isJoining; writes++) await existing.callWithRetry("KV/Put", { key: base64(`small/${writes}`) });
    })();
    // At most a megabyte is in flight at a time, so the snapshot takes 5 s (several election timeouts) whatever its
    // size.
    network.delayMs = 5_000 / megabytes;
    const added = await cluster.add(ours, { isLearner: true });
    network.heal();
    isJoining = false;
    await writing;
    assert.ok(writes > 0);
    await added.member!.waitForLog("received and saved database snapshot");
    const received = "etcd_network_snapshot_receive_total_duration_seconds_sum\\{.*\\}";
    assert.ok((await readMetric(added.clientPort, received)) > 3);
    const { header } = await added.callWithRetry("KV/Range", { key: base64("a") });
    const hashes = await cluster.hashes(String((header as JsonObject)["revision"]));
    assert.equal(new Set(hashes).size, 1);
  });

  test("expires the lease of a vanished client, even if the leader dies at the same time", async (t) => {
    const cluster = await startThree(t);
    const [first] = cluster.members as [ClusterMember];
    await putWithLease(first.clientPort, "lock", 4);
    const leader = await cluster.leader();
    await killMember(leader);
    const survivor = cluster.members.find(({ member }) => member !== null)!;
    const isHeld = async (): Promise<boolean> => {
      const { kvs } = await callAt(survivor.clientPort, "KV/Range", { key: base64("lock") });
      return kvs !== undefined;
    };
    await until(
      () =>
        isHeld().then(
          (held) => !held,
          () => false,
        ),
      "the lease has expired",
    );
  });

  test("whose election timeout is too short for its network changes leaders but loses nothing", async (t) => {
    const network = new FaultyNetwork();
    const cluster = await startThree(t, ["--heartbeat-interval=10", "--election-timeout=100"], network);
    const checker = new ConsistencyChecker(cluster, load);
    await checker.load.progress(20, "with a fast network");
    const changes = (): Promise<number> =>
      readMetric(cluster.members[0]!.clientPort, "etcd_server_leader_changes_seen_total");
    const before = await changes();
    const jitter = setInterval(() => (network.delayMs = network.delayMs === 0 ? 400 : 0), 700);
    t.after(() => clearInterval(jitter));
    await until(async () => (await changes()) > before + 1, "the leader changes");
    clearInterval(jitter);
    network.heal();
    await checker.load.progress(20, "with a fast network again");
    t.diagnostic(JSON.stringify(await checker.finish()));
  });

  test("with a long election timeout takes that long to elect a new leader, and loses nothing", async (t) => {
    const cluster = await startThree(t, ["--heartbeat-interval=1000", "--election-timeout=8000"]);
    const checker = new ConsistencyChecker(cluster, load);
    await checker.load.progress(20, "before");
    const leader = await cluster.leader();
    leader.member!.signal("SIGSTOP");
    const others = cluster.members.filter((each) => each !== leader);
    const before = String((await others[0]!.status())["raftTerm"]);
    await until(
      async () => String((await others[0]!.status())["raftTerm"]) !== before,
      "another member becomes leader",
    );
    leader.member!.signal("SIGCONT");
    await checker.load.progress(20, "after");
    t.diagnostic(JSON.stringify(await checker.finish()));
  });

  test("can be snapshotted under load, and the restored copy is a consistent point in time", async (t) => {
    const cache = await etcdBinaries();
    if (cache.kind !== "ready") return t.skip("needs Go to build etcd");
    const { etcd, etcdctl, etcdutl } = cache.binaries;
    const cluster = await startThree(t);
    const dir = temporaryDirOf(t);
    const checker = new ConsistencyChecker(cluster, load);
    await checker.load.progress(50, "before");
    const file = join(dir, "backup.db");
    const from = await follower(cluster);
    await run(etcdctl, ["--endpoints", `http://127.0.0.1:${from.clientPort}`, "snapshot", "save", file]);
    await checker.load.progress(20, "after");
    const prepare = ({ name, peerUrl, dataDir }: ClusterMember): Promise<unknown> =>
      run(etcdutl, [
        ...["snapshot", "restore", file, "--data-dir", dataDir, "--name", name],
        ...["--initial-cluster", `${name}=${peerUrl}`, "--initial-advertise-peer-urls", peerUrl],
      ]);
    const restored = await Cluster.start([[etcd]], [], { prepare });
    t.after(() => restored.stop());
    const [member] = restored.members as [ClusterMember];
    const { header } = await member.callWithRetry("KV/Range", { key: base64("a") });
    const revision = Number((header as JsonObject)["revision"]);
    const [hash] = await restored.hashes(String(revision));
    checker.expectHash(revision, Number(hash));
    // The restored cluster can grow by etcd-ts members.
    await restored.add(ours);
    assert.equal(new Set(await restored.hashes(String(revision))).size, 1);
    t.diagnostic(JSON.stringify(await checker.finish()));
  });
});
