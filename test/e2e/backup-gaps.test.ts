/** Tests what becomes of the writes that arrive while the backup location accepts none. */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { childrenOf } from "../../src/backup/hang.test-support.js";
import { base64, callAt, Member, readMetric, test, until } from "../support/index.js";
import { runProgram } from "./pair.js";
import { programPath, ToolHarness } from "./tools/harness.js";

const skip = process.platform === "linux" ? false : "needs /proc";

/** Suspends the store process of a new member, and writes `count` values of 1 MiB. */
async function writeWhileStalled(t: TestContext, count: number) {
  const harness = await ToolHarness.start((directory) => [`--backup-to=${join(directory, "backup")}`]);
  t.after(() => harness.stop());
  await harness.member.waitForLog("the backup has a snapshot");
  const [store] = childrenOf(harness.member.pid);
  process.kill(store!, "SIGSTOP");
  const value = Buffer.alloc(1 << 20).toString("base64");
  for (let i = 0; i < count; i++) await callAt(harness.member.port, "KV/Put", { key: base64("key"), value });
  const etcdutl = async (...args: string[]): Promise<string> =>
    (await runProgram(programPath("etcdutl"), ["snapshot", ...args, join(harness.directory, "backup")])).stdout;
  const ranges = async (): Promise<number[][]> =>
    (JSON.parse(await etcdutl("list", "-w=json")) as { fromRevision: number; toRevision: number }[]).map(
      ({ fromRevision, toRevision }) => [fromRevision, toRevision],
    );
  return { harness, store: store!, etcdutl, ranges };
}

test("a burst that exceeds the leader's memory for entries leaves no gap", { skip }, async (t) => {
  const { harness, store, etcdutl, ranges } = await writeWhileStalled(t, 110);
  process.kill(store, "SIGCONT");
  await until(async () => (await ranges()).at(-1)![1] === 111, "the backup has caught up");
  assert.deepEqual(await ranges(), [[1, 111]]);
  const restored = await etcdutl("restore", "--to-revision=40", `--data-dir=${join(harness.directory, "restored")}`);
  assert.match(restored, /^Restored revision 40,/);
});

test("a gap is logged, exported and reported by doctor", { skip }, async (t) => {
  const { harness, store, ranges } = await writeWhileStalled(t, 10);
  await harness.member.stop();
  // A suspended process cannot notice that its parent has exited.
  process.kill(store, "SIGKILL");
  harness.member = await Member.start(harness.member.options);
  await until(async () => (await readMetric(harness.member.port, "etcd_backup_gaps")) === 1, "the metric is set");
  assert.deepEqual(await ranges(), [
    [1, 1],
    [11, 11],
  ]);
  assert.match(harness.member.log.join("\n"), /"warn".*the backup has a gap.*"first-revision":2,"last-revision":10/);
  assert.match((await harness.run(["doctor", "-w=json"])).stdout, /"backup-gap"/);
});
