/** Restores a cluster several times over, from a continuous backup and from one snapshot. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { Member, readMetric, test } from "../support/index.js";
import { runProgram, type ProgramResult } from "./pair.js";
import { programPath, ToolHarness } from "./tools/harness.js";

async function start(t: TestContext) {
  const harness = await ToolHarness.start((directory) => [`--backup-to=${join(directory, "backup")}`]);
  t.after(() => harness.stop());
  const { dataDir } = harness.member.options;
  /** Writes a key, stops the member with a complete backup, and returns the last revision. */
  const finish = async (key: string): Promise<number> => {
    await harness.member.waitForLog("the backup has a snapshot");
    const revision = Number(/"Revision" : (\d+)/.exec(await harness.ctl("put", key, "v", "-w=fields"))![1]);
    assert.equal(await readMetric(harness.member.port, "etcd_backup_conflict"), 0);
    await harness.member.stopCleanly();
    return revision;
  };
  const restore = (...args: string[]): Promise<ProgramResult> => {
    rmSync(dataDir, { recursive: true, force: true });
    return runProgram(programPath("etcdutl"), [
      "snapshot",
      "restore",
      `--data-dir=${dataDir}`,
      "--mark-compacted",
      ...args,
    ]);
  };
  /** Restores and starts the member, and returns its keys. */
  const replace = async (...args: string[]): Promise<string[]> => {
    const { code, stderr } = await restore(...args);
    assert.equal(code, 0, stderr);
    harness.member = await Member.start(harness.member.options);
    return (await harness.ctl("get", "", "--prefix", "--keys-only")).split("\n").filter(Boolean);
  };
  return { harness, location: join(harness.directory, "backup"), finish, restore, replace };
}

const now = "--bump-revision=now";

test("each restore from one location takes the newest cluster's state, and uses new revisions", async (t) => {
  const { location, finish, restore, replace } = await start(t);
  await finish("a");
  const firstTime = `--bump-revision=${new Date().toISOString()}`;
  assert.deepEqual(await replace(location, firstTime), ["a"]);
  const second = await finish("b");
  assert.deepEqual(await replace(location, now), ["a", "b"]);
  const third = await finish("c");
  const [, first] = /--history (\S+) covers revisions 1 /.exec(
    (await restore(location, now, "--to-revision=2")).stderr,
  )!;
  assert.match((await restore(location, firstTime, `--history=${first}`)).stderr, /the backup has already reached/);
  assert.deepEqual(await replace(location, now, `--history=${first}`), ["a"]);
  const fourth = await finish("d");
  assert.ok(second < third && third < fourth, `${second}, ${third}, ${fourth}`);
  assert.deepEqual(await replace(location, now), ["a", "d"]);
});

test("a backup that a cluster with another location has superseded is restored only on request", async (t) => {
  const { location, finish, restore } = await start(t);
  await finish("a");
  assert.equal((await restore(location, "--bump-revision=1000")).code, 0);
  const { code, stderr } = await restore(location, "--bump-revision=1000");
  assert.deepEqual([code, stderr.includes("this backup is superseded")], [1, true]);
  assert.equal(
    (await restore(location, "--bump-revision=1000", /--history \S+/.exec(stderr)![0].replace(" ", "="))).code,
    0,
  );
});

test("two restores of one snapshot share no revision, and keep the backup location", async (t) => {
  const { harness, location, finish, restore, replace } = await start(t);
  const snapshot = join(harness.directory, "snapshot.db");
  await harness.ctl("snapshot", "save", snapshot);
  await finish("a");
  const firstTime = `--bump-revision=${new Date().toISOString()}`;
  assert.deepEqual(await replace(snapshot, firstTime, `--backup-to=${location}`), []);
  await harness.ctl("snapshot", "save", `${snapshot}.later`);
  const seen = await finish("b");
  assert.match((await restore(`${snapshot}.later`, firstTime)).stderr, /the data has already reached/);
  assert.deepEqual(await replace(snapshot, now, `--backup-to=${location}`), []);
  assert.match((await harness.run(["get", "b", `--rev=${seen}`])).stderr, /has been compacted/);
  assert.ok((await finish("c")) > seen);
  assert.deepEqual(await replace(location, now), ["c"]);
});
