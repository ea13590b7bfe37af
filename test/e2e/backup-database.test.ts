/** The database into which a restore replays the Raft log becomes the member's, without further copies. */
import assert from "node:assert/strict";
import { closeSync, fstatSync, mkdirSync, openSync, readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { openBackupStore, readHistories, restoreState } from "../../src/backup/index.js";
import { BackupStateBuilder, restoreMember, type SnapshotSource } from "../../src/server/index.js";
import { summarizeEnvironment } from "../../src/storage/backend/index.js";
import { base64, Cluster, ourCommand, temporaryDirOf, test, until, type JsonObject } from "../support/index.js";

for (const isCompacted of [false, true]) {
  const title = isCompacted ? "copies a database that a compaction has thinned" : "keeps the database that it replayed";
  test(`a restore ${title}`, async (t) => {
    const location = temporaryDirOf(t);
    const cluster = await Cluster.start([ourCommand()], [`--backup-to=${location}`]);
    t.after(() => cluster.stop());
    const member = cluster.members[0]!;
    await member.member!.waitForLog("the backup has a snapshot");
    const value = base64("v".repeat(400));
    for (let n = 0; n < 10; n++) {
      const keys = Array.from({ length: 100 }, (_, i) => base64(`${i % 2 === 0 ? "a" : "b"}/${n}/${i}`));
      await member.call("KV/Txn", { success: keys.map((key) => ({ request_put: { key, value } })) });
    }
    await member.call("KV/DeleteRange", { key: base64("a"), range_end: base64("b") });
    if (isCompacted) await member.call("KV/Compact", { revision: "12", physical: true });
    await member.call("KV/Put", { key: base64("c") });
    const { hash } = await member.call("Maintenance/HashKV");
    await member.member!.stopCleanly();

    const store = openBackupStore(location, { environment: {} });
    const [history] = await readHistories(store);
    let replayedInode = 0;
    const source: SnapshotSource = async (directory, use) => {
      mkdirSync(directory, { recursive: true });
      const builder = new BackupStateBuilder(directory);
      await restoreState({
        store,
        history: history!,
        target: {},
        builder,
        onUnusable: (_, error) => assert.fail(error),
      });
      const replayed = { dbPath: join(directory, "db"), quotaBytes: 0 };
      if (isCompacted) await until(() => summarizeEnvironment(replayed).wastedShare > 0.2, "records are removed");
      // An open descriptor keeps the inode's number from being reused.
      const file = openSync(replayed.dbPath, "r");
      t.after(() => closeSync(file));
      replayedInode = fstatSync(file).ino;
      const { environment, keys } = await builder.finishDatabase();
      assert.equal(keys, 501);
      const copies = readdirSync(directory).filter((name) => name.endsWith("db"));
      assert.deepEqual(copies, ["db"], "the intermediate copies are removed");
      await use({ ...environment, token: "restored" });
    };
    const { name, dataDir, peerUrl } = member;
    rmSync(dataDir, { recursive: true });
    const initialCluster = `${name}=${peerUrl}`;
    await restoreMember(source, {
      dataDir,
      walDir: "",
      name,
      initialCluster,
      advertisedUrls: peerUrl,
      bumpRevision: 0,
    });
    assert.equal(statSync(join(dataDir, "member", "snap", "db")).ino !== replayedInode, isCompacted);

    await member.relaunch().ready();
    assert.equal((await member.call("Maintenance/HashKV"))["hash"], hash);
    assert.equal(((await member.call("Cluster/MemberList"))["members"] as JsonObject[]).length, 1);
    await member.member!.kill();
  });
}
