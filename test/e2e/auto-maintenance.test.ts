/** Automatic maintenance on clusters of real processes. The thresholds are tested in maintenance-policy.test.ts. */
import assert from "node:assert/strict";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import {
  base64,
  Cluster,
  etcdTest,
  extendedTest,
  metricBecomes,
  ourCommand,
  readMetric,
  stableLeaderFlags,
  test,
  until,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";
import { runOwnEtcdctl } from "./own-etcdctl.js";

const quotaBytes = 8_000_000;
const flags = [`--quota-backend-bytes=${quotaBytes}`, "--unsafe-no-fsync", "--bcrypt-cost=4"];
const successes = 'etcd_auto_maintenance_defragmentations_total\\{result="success"\\}';
const failures = 'etcd_auto_maintenance_defragmentations_total\\{result="failure"\\}';

const alarmsOf = async (member: ClusterMember): Promise<readonly JsonObject[]> =>
  ((await member.callWithRetry("Maintenance/Alarm"))["alarms"] ?? []) as JsonObject[];

async function fillToQuota(member: ClusterMember): Promise<void> {
  const value = base64("v".repeat(100_000));
  for (let i = 0; (await alarmsOf(member)).length === 0; i++)
    await member.call("KV/Put", { key: base64(`/fill/${i}`), value }).catch((error: Error) => {
      assert.match(error.message, /space exceeded|timed out|leader/);
    });
}

async function ctl({ clientPort }: ClusterMember, ...args: readonly string[]): Promise<string> {
  const { stdout, stderr, code } = await runOwnEtcdctl([`--endpoints=127.0.0.1:${clientPort}`, ...args]);
  assert.equal(code, 0, stderr);
  return stdout;
}

async function deleteAndCompact(member: ClusterMember, ...credentials: readonly string[]): Promise<void> {
  const deleted = await ctl(member, ...credentials, "del", "--prefix", "/fill/", "-w", "json");
  await ctl(member, ...credentials, "compact", "--physical", /"revision":(\d+)/.exec(deleted)![1]!);
}

/** Returns the time of the first log line that contains `text`, once there is one. */
async function loggedAt({ member }: ClusterMember, text: string): Promise<number> {
  return Date.parse((JSON.parse(await member!.waitForLog(text)) as { ts: string }).ts);
}

test("a full cluster with a learner and authentication recovers, one member at a time", async (t) => {
  const cluster = await Cluster.start([ourCommand(), ourCommand(), ourCommand()], [...flags, "--auto-maintenance"]);
  t.after(() => cluster.stop());
  const first = cluster.members[0]!;
  await cluster.addLearner(ourCommand());
  await ctl(first, "user", "add", "root:secret");
  await ctl(first, "user", "grant-role", "root", "root");
  await fillToQuota(first);
  await ctl(first, "auth", "enable");
  const root = "--user=root:secret";
  await ctl(first, root, "del", "/fill/0");
  const logLines = (): string[] => cluster.members.flatMap(({ member }) => member!.log);
  await until(() => logLines().some((line) => line.includes("above 90% of its quota")), "the alarm is kept");
  assert.match(await ctl(first, root, "get", "/fill/0", "--rev=2", "--keys-only"), /fill/, "history is not compacted");

  await deleteAndCompact(first, root);
  await until(async () => (await ctl(first, root, "alarm", "list")) === "", "the alarm is disarmed");
  await ctl(first, root, "put", "a", "1");

  const spans: (readonly [number, number])[] = [];
  let disarms = 0;
  for (const member of cluster.members) {
    spans.push([await loggedAt(member, "starting automatic"), await loggedAt(member, "finished automatic")]);
    assert.equal(await readMetric(member.clientPort, successes), 1);
    assert.ok((await readMetric(member.clientPort, "etcd_mvcc_db_total_size_in_bytes")) < quotaBytes / 4);
    disarms += await readMetric(member.clientPort, "etcd_auto_maintenance_disarms_total");
  }
  assert.ok(disarms >= 1);
  const times = spans.toSorted(([a], [b]) => a - b).flat();
  assert.deepEqual(
    times,
    times.toSorted((a, b) => a - b),
    "defragmentations do not overlap",
  );
});

extendedTest(
  "a cluster recovers if a slow compaction leaves only half-empty pages, and the leader goes last",
  async (t) => {
    // Small batches keep the compaction itself from growing the file.
    const slow = ["--auto-maintenance", "--compaction-batch-limit=100", "--compaction-sleep-interval=20ms"];
    const cluster = await Cluster.start(
      [ourCommand(), ourCommand(), ourCommand()],
      [...flags, ...stableLeaderFlags, ...slow],
    );
    t.after(() => cluster.stop());
    const leader = await cluster.leader();
    const value = base64("v".repeat(400));
    for (let n = 0; (await alarmsOf(leader)).length === 0; n++) {
      const keys = Array.from({ length: 100 }, (_, i) => base64(`/${i % 2 === 0 ? "fill" : "keep"}/${n}/${i}`));
      await leader
        .call("KV/Txn", { success: keys.map((key) => ({ request_put: { key, value } })) })
        .catch((error: Error) => assert.match(error.message, /space exceeded|timed out/));
    }
    await deleteAndCompact(leader);
    await until(async () => (await alarmsOf(leader)).length === 0, "the alarm is disarmed");
    for (const member of cluster.members) {
      const startMs = await loggedAt(member, "starting automatic");
      assert.ok(startMs >= (await loggedAt(member, "finished scheduled compaction")), member.name);
      assert.ok(startMs <= (await loggedAt(leader, "starting automatic")), member.name);
    }
  },
);

extendedTest("nothing is defragmented while a voter is down, and never a member without the flag", async (t) => {
  const founderFlags = (_: ClusterMember, index: number): string[] => (index === 0 ? ["--auto-maintenance"] : []);
  const cluster = await Cluster.start([ourCommand(), ourCommand(), ourCommand()], flags, { founderFlags });
  t.after(() => cluster.stop());
  const [enabled, disabled, down] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  await fillToQuota(enabled);
  await down.member!.stop();
  await alarmsOf(enabled);
  await deleteAndCompact(enabled);
  await loggedAt(enabled, `member ${down.name} is unreachable`);
  await metricBecomes(enabled.clientPort, "etcd_auto_maintenance_blocked", 1);
  assert.equal(await readMetric(enabled.clientPort, successes), 0);

  await down.relaunch().ready();
  await metricBecomes(enabled.clientPort, successes, 1);
  assert.equal(await readMetric(disabled.clientPort, "etcd_disk_backend_defrag_duration_seconds_count"), 0);
  assert.notDeepEqual(await alarmsOf(enabled), []);
});

test("a single member reports a failed defragmentation, backs off and keeps the alarm", async (t) => {
  const cluster = await Cluster.start([ourCommand()], [...flags, "--auto-maintenance"]);
  t.after(() => cluster.stop());
  const member = cluster.members[0]!;
  await fillToQuota(member);
  await mkdir(join(member.dataDir, "member", "snap", "db.rebuild", "obstacle"), { recursive: true });
  await deleteAndCompact(member);
  await loggedAt(member, '"retry-after":"1m0s"');
  assert.ok((await readMetric(member.clientPort, failures)) >= 1);
  assert.notDeepEqual(await alarmsOf(member), []);
});

test("a member without room for the copy waits, and recovers when there is room", async (t) => {
  // On the same volume, the WAL would make room by releasing a segment.
  const founderFlags = ({ dataDir }: ClusterMember): string[] => [`--wal-dir=${dataDir}-wal`, "--auto-maintenance"];
  const cluster = await Cluster.start([ourCommand()], flags, { hasSmallDisk: true, founderFlags });
  t.after(() => cluster.stop());
  const member = cluster.members[0]!;
  if (member.disk === null) return t.skip("cannot mount a file system");
  await fillToQuota(member);
  const filler = join(member.dataDir, "filler");
  await writeFile(filler, Buffer.alloc(100 << 20));
  // The copy needs 1 MiB in addition to the data.
  member.disk.setFreeSpace(0);
  await deleteAndCompact(member);
  await loggedAt(member, "not enough free disk space for a copy");
  assert.deepEqual(
    [await readMetric(member.clientPort, successes), await readMetric(member.clientPort, failures)],
    [0, 0],
  );

  await rm(filler);
  await metricBecomes(member.clientPort, successes, 1);
  await until(async () => (await alarmsOf(member)).length === 0, "the alarm is disarmed");
  await member.callWithRetry("KV/Put", { key: base64("a") });
});

etcdTest("an etcd member is never defragmented, and NOSPACE stays until it is below its quota", async (t, { etcd }) => {
  const cluster = await Cluster.start([ourCommand(), [etcd]], [...flags, ...stableLeaderFlags]);
  t.after(() => cluster.stop());
  const [ours, theirs] = cluster.members as [ClusterMember, ClusterMember];
  await cluster.moveLeader(theirs);
  await fillToQuota(theirs);
  await deleteAndCompact(theirs);
  // On a slow machine, etcd's file has so many free pages that it is full well before the other is near the same quota.
  await ours.member!.stop();
  const enabled = ["--auto-maintenance", `--quota-backend-bytes=${quotaBytes / 8}`];
  await ours.relaunch(enabled).ready();
  await metricBecomes(ours.clientPort, successes, 1);
  await loggedAt(ours, `member ${theirs.name} is above 90% of its quota`);
  assert.equal(await readMetric(theirs.clientPort, "etcd_disk_backend_defrag_duration_seconds_count"), 0);
  assert.notDeepEqual(await alarmsOf(ours), []);

  await theirs.call("Maintenance/Defragment");
  await until(async () => (await alarmsOf(ours)).length === 0, "the alarm is disarmed");
  await theirs.callWithRetry("KV/Put", { key: base64("a") });
});
