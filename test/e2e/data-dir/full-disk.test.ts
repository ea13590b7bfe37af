/** Tests a disk that fills up after the check for space, while a restore or an adoption copies etcd's database. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { BoltFile } from "../../../src/storage/bolt/index.js";
import { copyFile, databaseBytes, SnapshotFileError } from "../../../src/storage/snap/index.js";
import { base64, Cluster, ourCommand, SmallDisk } from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";

test("a disk that fills during the copy is reported as full, and the source not as corrupt", async (t) => {
  const cluster = await Cluster.start([ourCommand()]);
  t.after(() => cluster.stop());
  const member = cluster.members[0]!;
  const [path, volume] = [`${member.dataDir}.db`, `${member.dataDir}.volume`];
  mkdirSync(volume);
  const disk = SmallDisk.mount(volume, 2);
  if (typeof disk === "string") return t.skip(disk);
  cluster.onStop(() => disk.unmount());
  for (let i = 0; i < 12; i++)
    await member.callWithRetry("KV/Put", { key: base64("key"), value: base64("v".repeat(1 << 20)) });
  await runOwnEtcdctl([`--endpoints=127.0.0.1:${member.clientPort}`, "snapshot", "save", path]);
  const from = BoltFile.open(path, databaseBytes(path));
  t.after(() => from.close());
  await assert.rejects(
    copyFile({ from, dbPath: join(volume, "db"), quotaBytes: 0 }),
    (error: Error) => !(error instanceof SnapshotFileError) && /^cannot copy.*No space left/.test(error.message),
  );
});
