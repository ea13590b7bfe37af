/** Tests that a member uses its disk until it is full, and what the cluster does then. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { diskAlarmIdOf } from "../../../src/state/membership/index.js";
import { encodePutRequest, encodeTxnRequest } from "../../../src/proto/index.js";
import { volumeSpaceSync } from "../../../src/storage/backend/index.js";
import {
  base64,
  Cluster,
  extendedTest,
  FreezableDisk,
  GrpcClient,
  metricBecomes,
  ourCommand,
  SmallDisk,
  temporaryDir,
  test,
  until,
  type ClusterMember,
  type JsonObject,
  skipUnlessLong,
} from "../../support/index.js";
import { offlineMessage } from "./offline.js";

const noSpaceText = "etcdserver: mvcc: database space exceeded";
const key = base64("key");

interface Site {
  readonly cluster: Cluster;
  /** The member with the small disk. */
  readonly member: ClusterMember;
  readonly disk: SmallDisk;
  readonly others: readonly [ClusterMember, ClusterMember];
}

/** Returns a test body that runs on a cluster of `count` members. */
const withCluster = (count: number, flags: string[], run: (site: Site) => Promise<void>) => async (t: TestContext) => {
  const commands = Array.from({ length: count }, () => ourCommand());
  const cluster = await Cluster.start(commands, flags, { hasSmallDisk: true });
  t.after(() => cluster.stop());
  const [member, ...others] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  if (member.disk === null) return t.skip("cannot mount a disk on this machine");
  await run({ cluster, member, disk: member.disk, others });
};

/** Takes all but `megabytes` of the free space, as another program would. Returns a function that frees it. */
function leave({ path }: Pick<SmallDisk, "path">, megabytes: number): () => void {
  const file = join(path, "other.data");
  const { bavail, bsize } = statfsSync(path);
  execFileSync("fallocate", [`--length=${bavail * bsize - megabytes * 2 ** 20}`, file]);
  return () => rmSync(file);
}

/** Puts `count` values of 1 MB with `writers` clients, each until its first error. Returns the errors. */
async function upload({ clientPort }: ClusterMember, count: number, writers = 1): Promise<string[]> {
  const client = new GrpcClient(clientPort);
  const errors: string[] = [];
  const write = async (): Promise<unknown> => {
    while (count > 0) {
      const request = encodePutRequest({ key: Buffer.from(`large/${count--}`), value: Buffer.alloc(1e6, "v") });
      const { status, message } = await client.unary("/etcdserverpb.KV/Put", request);
      if (status !== 0) return errors.push(message);
    }
    return undefined;
  };
  await Promise.all(Array.from({ length: writers }, write)).finally(() => client.close());
  return errors;
}

const compactAt = (member: ClusterMember, { header }: JsonObject): Promise<unknown> =>
  member.call("KV/Compact", { revision: (header as { revision: string }).revision, physical: true });

async function compact(member: ClusterMember): Promise<void> {
  await compactAt(member, await member.call("KV/DeleteRange", { key: base64("large/"), range_end: base64("large0") }));
}

const alarmsOf = async (member: ClusterMember): Promise<unknown[]> =>
  ((await member.callWithRetry("Maintenance/Alarm"))["alarms"] ?? []) as unknown[];
const becomesFull = ({ clientPort }: ClusterMember): Promise<void> =>
  metricBecomes(clientPort, "etcd_disk_space_low", 1);
const hasValue = (member: ClusterMember): Promise<boolean> =>
  member.call("KV/Range", { key, serializable: true }).then(
    (response) => JSON.stringify(response).includes(base64("value")),
    () => false,
  );
const hasRaisedAlarm = ({ member }: ClusterMember): boolean =>
  member!.log.some((line) => line.includes("raising alarm"));

test(
  "without any free space, a member restarts, and reuses its WAL segments and database pages",
  withCluster(1, [], async ({ member, disk }) => {
    await member.put("key", "value");
    leave(disk, 0);
    await member.member!.stop();
    await member.relaunch().ready();
    // This is more than the WAL's segments and the reserve hold together.
    for (let round = 0; round < 120; round++) {
      assert.deepEqual(await upload(member, 1), [], `round ${round}`);
      await compact(member);
    }
    assert.equal(hasRaisedAlarm(member), false);
  }),
);

test(
  "a burst of large writes on a disk that has just filled up ends in NOSPACE, which deleting and defragmenting clear",
  withCluster(1, [], async ({ member, disk }) => {
    await member.put("key", "value");
    leave(disk, 2);
    assert.deepEqual(new Set(await upload(member, 500, 48)), new Set([noSpaceText]));
    await compact(member);
    await member.call("Maintenance/Defragment");
    await until(async () => (await upload(member, 1)).length === 0, "writes are accepted again");
    assert.equal(await member.get("key"), "value");
  }),
);

test(
  "a disk alarm is listed under its member, is cleared however late it comes, and leaves a client's alarm active",
  withCluster(1, [], async ({ member, disk }) => {
    const id = String(await member.id());
    const own = { memberID: id, alarm: 1 };
    const count = (text: string): number => member.member!.log.filter((line) => line.includes(text)).length;
    // This stands for a proposal that has been delayed until after the shortage.
    await member.call("Maintenance/Alarm", { ...own, action: 1, memberID: String(diskAlarmIdOf(BigInt(id))) });
    await until(async () => (await alarmsOf(member)).length === 0, "the end of the late alarm");

    const freeSpace = leave(disk, 2);
    assert.deepEqual(await upload(member, 500), [noSpaceText]);
    assert.deepEqual(await alarmsOf(member), [own]);
    assert.deepEqual((await member.call("Maintenance/Status"))["errors"], [`memberID:${id} alarm:NOSPACE`]);
    const raised = count("raising alarm");
    assert.deepEqual((await member.call("Maintenance/Alarm", { ...own, action: 2 }))["alarms"], [own]);
    await until(async () => count("raising alarm") > raised, "the return of the alarm");

    await member.call("Maintenance/Alarm", { ...own, action: 1 });
    assert.deepEqual(await alarmsOf(member), [own]);
    const cleared = count("clearing alarm");
    freeSpace();
    await until(async () => count("clearing alarm") > cleared, "the end of the disk alarm");
    assert.deepEqual(await alarmsOf(member), [own]);
    await member.call("Maintenance/Alarm", { ...own, action: 2 });
    await member.put("key", "value");
  }),
);

/** Starts members that have a volume each. Returns null if the machine cannot mount them. */
async function startOnEqualVolumes(t: TestContext, count: number, megabytes = 100): Promise<Cluster | null> {
  const prepare = async (member: ClusterMember): Promise<void> => {
    mkdirSync(member.dataDir);
    const disk = SmallDisk.mount(member.dataDir, megabytes);
    if (typeof disk !== "string") member.disk = disk;
  };
  const cluster = await Cluster.start(
    Array.from({ length: count }, () => ourCommand()),
    [],
    { prepare },
  );
  t.after(async () => {
    for (const { member, disk } of cluster.members) {
      await member!.kill();
      disk?.unmount();
    }
    await cluster.stop();
  });
  return cluster.members.every(({ disk }) => disk !== null) ? cluster : null;
}

/** Overwrites one key `count` times with 200 kB. Returns the first error, or null. */
async function overwrite({ clientPort }: ClusterMember, count: number): Promise<string | null> {
  const client = new GrpcClient(clientPort);
  const request = encodePutRequest({ key: Buffer.from("large/0"), value: Buffer.alloc(200_000, "v") });
  try {
    for (let i = 0; i < count; i++) {
      const { status, message } = await client.unary("/etcdserverpb.KV/Put", request);
      if (status !== 0) return message;
    }
    return null;
  } finally {
    client.close();
  }
}

for (const [count, tierTest] of [
  [1, test],
  [3, extendedTest],
] as const)
  tierTest(
    `after history has filled all volumes of ${count}, and a restart, a compaction is enough to write again`,
    async (t) => {
      const cluster = await startOnEqualVolumes(t, count);
      if (cluster === null) return t.skip("cannot mount a disk on this machine");
      const { members } = cluster;
      const first = members[0]!;
      // A burst is rejected early, because entries in flight count twice.
      const isFull = async (): Promise<boolean> =>
        (await overwrite(first, Infinity)) === noSpaceText &&
        Number((await first.callWithRetry("Maintenance/Status"))["dbSize"]) > 75e6;
      await until(isFull, "the volumes are full");
      for (const { member } of members) assert.ok(!member!.log.join().includes(offlineMessage), member!.log.join("\n"));
      await Promise.all(members.map(({ member }) => member!.kill()));
      await Promise.all(members.map((member) => member.relaunch().ready()));
      await until(isFull, "the volumes are still full");
      for (const { disk } of members) disk!.setFreeSpace(0);
      await compactAt(first, await first.callWithRetry("KV/DeleteRange", { key: base64("large/0") }));
      for (let i = 0; i < 15; i++)
        await until(async () => (await overwrite(members[i % count]!, 10)) === null, "writes are accepted again");
    },
  );

/** Three of these keys fill a page of the database. */
const numberedKey = (i: number): string => String(i).padStart(7, "0").padEnd(1200, "k");

/** Puts `numberedKey(numberOf(0))`, `numberedKey(numberOf(1))` and so on until NOSPACE lasts. Returns their number. */
async function fillWithKeys(member: ClusterMember, numberOf = (i: number) => i, lease = 0n): Promise<number> {
  const client = new GrpcClient(member.clientPort);
  const put = (i: number) => ({
    request: { case: "requestPut" as const, value: { key: Buffer.from(numberedKey(numberOf(i))), lease } },
  });
  let count = 0;
  await until(async () => {
    for (; ; count += 50) {
      const success = Array.from({ length: 50 }, (_, i) => put(count + i));
      const { status, message } = await client.unary("/etcdserverpb.KV/Txn", encodeTxnRequest({ success }));
      const keptBytes = lease === 0n ? 0 : (count * 4096) / 3;
      if (status !== 0) return message === noSpaceText && statfsSync(member.dataDir).bavail * 4096 < 3e6 + keptBytes;
    }
  }, "the volume is full").finally(() => client.close());
  return count;
}

for (const [count, tierTest] of [
  [1, test],
  [3, extendedTest],
] as const)
  tierTest(
    `a delete that would overfill the volumes of ${count} is rejected, and smaller ones free them`,
    async (t) => {
      if (count > 1 && skipUnlessLong) return t.skip(skipUnlessLong);
      const cluster = await startOnEqualVolumes(t, count, 50);
      if (cluster === null) return t.skip("cannot mount a disk on this machine");
      const member = cluster.members[0]!;
      const keys = await fillWithKeys(member);
      const first = (end: number) => ({ key: base64("0"), range_end: base64(numberedKey(end)) });
      const nested = (end: number) => ({
        success: [{ request_txn: { success: [{ request_delete_range: first(end) }] } }],
      });
      await assert.rejects(member.call("KV/DeleteRange", first(keys)), /no room for this delete/);
      await member.member!.stop();
      await member.relaunch().ready();
      await assert.rejects(member.call("KV/Txn", nested(keys)), /no room for this delete/);
      for (let end = 125; end < keys / 4; end *= 2)
        await compactAt(member, await member.callWithRetry("KV/Txn", nested(end)));
      for (const each of cluster.members) await each.callWithRetry("KV/Put", { key });
    },
  );

test("a lease whose keys have filled the volume can end", async (t) => {
  const cluster = await startOnEqualVolumes(t, 1, 50);
  if (cluster === null) return t.skip("cannot mount a disk on this machine");
  const member = cluster.members[0]!;
  await member.call("Lease/LeaseGrant", { ID: "1", TTL: "3600" });
  const keys = await fillWithKeys(member, undefined, 1n);
  assert.ok(keys > 3000, `${keys} keys`);
  await member.call("Lease/LeaseRevoke", { ID: "1" });
  await compactAt(member, await member.status());
  await member.callWithRetry("KV/Put", { key });
});

test("a compaction that removes one record from each page fits on a full volume", async (t) => {
  const cluster = await startOnEqualVolumes(t, 1, 50);
  if (cluster === null) return t.skip("cannot mount a disk on this machine");
  const member = cluster.members[0]!;
  await fillWithKeys(member, (i) => (i % 3 === 0 ? i % 300 : i));
  await compactAt(member, await member.status());
});

extendedTest("a leader with space gives up a write that no follower can store, and then rejects puts", async (t) => {
  const cluster = await startOnEqualVolumes(t, 3);
  if (cluster === null) return t.skip("cannot mount a disk on this machine");
  const leader = await cluster.leader();
  const followers = cluster.members.filter((member) => member !== leader);
  const put = (): Promise<unknown> => leader.put("key", "v".repeat(1.5e6));
  for (const follower of followers) {
    await cluster.moveLeader(leader);
    await follower.member!.stop();
    follower.disk!.resize(1000);
    follower.disk!.fill();
    if (follower === followers[0]) await follower.relaunch().ready();
  }
  const write = assert.rejects(put());
  await leader.member!.waitForLog("cannot commit writes until a full member has disk space");
  followers[1]!.relaunch();
  await leader.member!.waitForLog("giving up leadership");
  await write;
  assert.equal((await followers[0]!.callWithRetry("KV/DeleteRange", { key }))["deleted"], undefined);
  await until(
    () =>
      put().then(
        () => false,
        ({ message }: Error) => message.includes(noSpaceText),
      ),
    "puts are rejected",
  );
  for (const { disk } of followers) disk!.resize(1000);
  await leader.callWithRetry("KV/Put", { key });
});

test("root can use the blocks that ext4 reserves for it", async (t) => {
  const dir = await temporaryDir();
  const path = join(dir.path, "volume");
  mkdirSync(path);
  const disk = FreezableDisk.mount(path, join(dir.path, "image"), 1024);
  t.after(() => (typeof disk === "string" || disk.unmount(), dir.remove()));
  if (typeof disk === "string") return t.skip(disk);
  leave(disk, 0);
  const { freeBytes } = volumeSpaceSync(path);
  assert.ok(freeBytes > 50e6, `${freeBytes}`);
  execFileSync("fallocate", [`--length=${freeBytes}`, join(path, "rest")]);
});

extendedTest(
  "a leader whose disk fills up under its followers' writes fails none for lack of space, and catches up later",
  withCluster(3, ["--auto-withdraw=false"], async ({ cluster, member, disk, others }) => {
    await cluster.moveLeader(member);
    const free = leave(disk, 2);
    assert.ok(!(await upload(others[0], 100, 16)).includes(noSpaceText));
    await others[0].put("key", "value");
    await member.member!.stop();
    member.relaunch();
    await until(() => member.member!.log.some((line) => line.includes("storage is degraded")), "the disk is noticed");
    free();
    await until(() => hasValue(member), "the member catches up");
    assert.deepEqual([hasRaisedAlarm(member), await alarmsOf(others[0])], [false, []]);
  }),
);

extendedTest(
  "a member whose disk is low serves writes for as long as it can store them, also while a peer is down",
  withCluster(3, [], async ({ cluster, member, disk, others: [leader, peer] }) => {
    await cluster.moveLeader(leader);
    disk.fill();
    await becomesFull(member);
    await member.put("key", "first");
    await peer.member!.kill();
    await member.member!.waitForLog("prober detected unhealthy status");
    await member.put("key", "second");
    assert.deepEqual([hasRaisedAlarm(member), await alarmsOf(leader)], [false, []]);
  }),
);

extendedTest(
  "a member that needs a snapshot logs the free space for it, and catches up with that space",
  withCluster(3, ["--snapshot-count=10", "--snapshot-catchup-entries=2"], async ({ cluster, member, disk, others }) => {
    await cluster.moveLeader(others[0]);
    await member.member!.stop();
    assert.deepEqual(await upload(others[0], 60), []);
    await others[0].put("key", "value");
    const free = leave(disk, 40);
    const { log } = member.relaunch();
    const needed = (): string | undefined => /(\d+) MiB must be free/.exec(log.join())?.[1];
    await until(() => needed() !== undefined, "the snapshot is rejected");
    free();
    leave(disk, Number(needed()));
    await until(() => hasValue(member), "the member catches up");
  }),
);
