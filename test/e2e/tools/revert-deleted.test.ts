/** Tests etcdctl revert --deleted-since, the listings that lead to it, and the safeguards of every revert. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { Member, optionsWithFixedIds, ourCommand, test, testWithBoth } from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import { programEnv, runProgram } from "../pair.js";
import { programPath } from "./harness.js";
import { backedUp, start, startWithBackup } from "./revert-harness.js";

/** Revisions 2 to 7. */
const earlier = ["put p/a 1", "put p/b 1", "put p/gone 1", "put p/kept 1", "put q 1", "del p/gone"];
/** Revisions 8 to 14. No revision has the last values of all three deleted keys. */
const accident = ["del p/a", "put p/b 2", "put p/c 2", "put p/kept 2", "del p/b p/d", "put p/new 2", "del q"];
const restored = "p/a=1 p/b=2 p/c=2 p/kept=2 p/new=2";

testWithBoth("each deleted key returns with its last value, and no other key changes", async (t, { etcd }) => {
  const { ctl, fails, contents } = await start(t, undefined, [etcd]);
  await ctl(...earlier, "compact 7", ...accident);
  await fails("revert p/ --deleted-since=7 --apply", 1, /compacted.* only undo deletions since revision 8/);
  await fails("revert p/ --deleted-since=13 --apply", 1, /no selected key was deleted in revisions 13 to 14/);
  await fails("revert p/ --deleted-since=99 --apply", 1, /the last revision is 14/);
  assert.match(await ctl("revert p/ --deleted-since=8 --deleted-until=11"), / 1 to create/);
  assert.equal(await contents(), "p/kept=2 p/new=2");
  assert.match(await ctl("revert p/ --deleted-since=8 --apply -w json"), /"created":3,"changed":0,.*"undoRevision":14/);
  assert.equal(await contents(), restored);
  assert.match(await ctl("revert p/ --deleted-since=8 --apply"), /0 created.* 3 untouched, 0 skipped/);
});

testWithBoth("a deletion that the server sends in fragments returns completely", async (t, { etcd }) => {
  const { harness, ctl, revision } = await start(t, () => ["--max-request-bytes=100000"], [etcd]);
  const lines = Array.from({ length: 300 }, (_, i) => `{"key":"p/${i}","value":"${"v".repeat(10_000)}${i}"}\n`);
  await harness.run(["import", "--encoding=text"], lines.join(""));
  const before = await ctl("get p/ --prefix");
  await ctl("del p/ --prefix");
  assert.equal(await ctl(`revert p/ --deleted-since=${await revision()} --apply`, "get p/ --prefix"), before);
});

test("keys that exist again, or were deleted twice, are reported", async (t) => {
  const { ctl, fails, contents } = await start(t);
  await ctl("put p/a 1", "put p/b 1", "del p/ --prefix", "put p/a default", "put p/b default", "del p/b");
  await fails("revert p/ --deleted-since=4 --only-missing", 0, /"p\/b" was deleted more than once.*-until=4\./);
  assert.match(await fails("revert p/ --deleted-since=4 --diff", 7, /"p\/a": it exists again/), /\n\+default\n/);
  await fails("revert p/b --deleted-since=4 --deleted-until=4", 0, /"p\/b" was created and deleted again.* revision 7/);
  await fails("revert p/ --deleted-since=4 --deleted-until=4 --apply", 7, /"p\/a": it exists again/);
  assert.equal(await contents(), "p/a=default p/b=1");
});

test("a key that is given as the prefix does not take longer keys along unnoticed", async (t) => {
  const { ctl, fails } = await start(t);
  await ctl("put db good", "put db_password old", "put db bad", "put db_password rotated");
  await fails("revert db --to-revision=3", 0, /also reverts 1 key with a longer name/);
  assert.match(await fails("revert db --to-revision=3 --match=^db$", 0, /^$/), / 1 to change/);
});

test("a snapshot supplies the deletions that it holds, and never passes for complete", async (t) => {
  const { ctl, fails, contents } = await start(t);
  await ctl(...earlier, "compact 7", ...accident.slice(0, 2), "snapshot save DIR/s.db", ...accident.slice(2));
  const line = "revert p/ --from=DIR/s.db --deleted-since";
  await fails(`${line}=7`, 1, /only undo deletions since revision 8/);
  await fails(`${line}=2026-01-01T00:00:00Z`, 128, /require a continuous backup/);
  assert.match(await ctl("compact 9", `${line}=8 --diff`), /\+1\n[^]*\+2\n[^]*\+2\n[^]* 3 to create/);
  await ctl("compact 10");
  await fails(`${line}=8 --apply`, 1, /deletions after revision 9 are unknown.*\n.*--deleted-until=9/);
  await fails(`${line}=12 --apply`, 1, /--to-revision=9 --only-missing/);
  await ctl(`${line}=8 --deleted-until=9 --apply`);
  assert.equal(await contents(), "p/a=1 p/kept=2 p/new=2");
});

test("a backup supplies deletions since a revision or time, and a gap in it is an error", async (t) => {
  const tools = await startWithBackup(t);
  const { harness, ctl, fails, contents } = tools;
  await ctl(...earlier);
  await harness.restart();
  const time = new Date().toISOString();
  await ctl(...accident, "compact 14");
  const lastFile = await backedUp(tools);
  const line = "revert p/ --from=DIR/backup";
  assert.match(await ctl(`${line} --deleted-since=7`), / 4 to create/);
  assert.match(await ctl(`${line} --list-changes`), /\n +9 +\S+Z +update +p\/b +2\n/);
  await fails(`${line} --deleted-since=2000-01-01T00:00:00Z`, 1, /does not reach back that far/);
  await fails(`${line} --deleted-since=2999-01-01T00:00:00Z`, 1, /does not reach 2999/);
  assert.match(await ctl(`${line} --deleted-since=1 --deleted-until=${time}`), / 1 to create/);
  await ctl(`${line} --deleted-since=${time} --apply`);
  assert.equal(await contents(), restored);

  // The leader no longer repairs the backup.
  await harness.member.stop();
  const { options } = harness.member;
  harness.member = await Member.start({ ...options, flags: ["--unsafe-no-fsync"] });
  rmSync(lastFile);
  for (const listing of ["--list-deletions", "--list-changes"])
    await fails(`${line} ${listing}`, 7, /incomplete: the backup lacks revisions \d+ to 15/);
  await fails(`${line} --deleted-since=7 --apply`, 1, /are unknown: the backup lacks revisions/);
});

testWithBoth("the listing leads to a command that undoes the accident alone", async (t, { etcd }) => {
  const { harness, ctl, contents } = await start(t, undefined, [etcd]);
  const job = (i: number): string[] => [`put p/jobs/${i} 1`, `put p/results/${i} 1`, `del p/jobs/${i}`];
  await ctl("put p/it's/a 1", "put p/it's/b 1", ...job(1), ...job(2), "del p/it's/a", ...job(3), "del p/it's/b");
  await ctl("put p/results/1 2");
  const { stdout, stderr } = await harness.run(["revert", "p/", "--prefix", "--list-deletions", "-w", "json"]);
  const rows = (JSON.parse(stdout) as Record<string, unknown>[]).map(({ keys, revertTo }) => [keys, revertTo]);
  assert.deepEqual(rows, [
    [1, 5],
    [1, 8],
    [2, null],
    [1, 12],
  ]);
  assert.match(stderr, /also overwritten.*--list-changes/);
  const command = /^ {2}etcdctl (.*)$/m.exec(stderr)![1];
  const script = `${programPath("etcdctl")} --endpoints=${harness.endpoint} ${command} --apply`;
  assert.equal((await runProgram("bash", ["-c", script], { env: programEnv })).code, 0);
  assert.equal(await contents(), "p/it's/a=1 p/it's/b=1 p/results/1=2 p/results/2=1 p/results/3=1");
});

test("a revert neither revives a released lock nor deletes a held one, unless asked", async (t) => {
  const { ctl, fails, contents } = await start(t);
  const lease = (await ctl("lease grant 3600")).split(" ")[1];
  await ctl("put p/a 1", `put p/released 1 --lease=${lease}`, "del p/ --prefix", `put p/held 1 --lease=${lease}`);
  await fails("revert p/ --deleted-since=4 --apply", 7, /Skipping "p\/released": it has or had a lease/);
  await fails("revert p/ --to-revision=3 --apply", 7, /Skipping "p\/held".*\nSkipping "p\/released"/);
  assert.equal(await contents(), "p/a=1 p/held=1");
  await ctl("revert p/ --to-revision=3 --include-leased --apply");
  assert.match(await ctl(`lease timetolive ${lease} --keys`), /attached keys\(\[p\/released\]\)/);
});

test("a revert announces its deletes, and needs a flag to delete all keys", async (t) => {
  const { ctl, fails, contents } = await start(t);
  const lease = (await ctl("lease grant 3600")).split(" ")[1];
  await ctl(`put p/lock 1 --lease=${lease}`, "put p/a 1", "put p/b 1", "put p/c 1");
  await fails("revert p/ --to-revision=2 --apply", 1, /deletes 3 keys.*\nError: .*--allow-delete-all/);
  await fails("revert p/ --to-revision=3 --apply", 0, /^Warning: this revert deletes 2 keys.*\nTo undo/);
  assert.equal(await contents(), "p/a=1 p/lock=1");
  await ctl("revert p/ --to-revision=2 --apply --allow-delete-all");
  assert.equal(await contents(), "p/lock=1");
});

test("the snapshot of another cluster needs a flag, but that from which a cluster was restored does not", async (t) => {
  const [original, other] = [await start(t), await start(t)];
  const snapshot = join(original.harness.directory, "s.db");
  await original.ctl("put same 1", "put p/a 1", "put q 1", `snapshot save ${snapshot}`);
  const line = `revert p/ --from=${snapshot} --apply`;
  await other.ctl("put same 1", "put p/a 2");
  await other.fails(line, 1, /another cluster: this cluster did not make its write to "p\/a" at revision 3/);
  assert.equal(await other.contents(), "p/a=2 same=1");
  await other.fails(`${line} --allow-other-cluster`, 0, /^Warning: .*another cluster/);
  assert.equal(await other.contents(), "p/a=1 same=1");

  const dataDir = join(original.harness.directory, "restored");
  const restore = ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`, "--initial-cluster-token=new"];
  assert.equal((await runOwnEtcdctl([...restore, "--bump-revision=1000", "--mark-compacted"])).code, 0);
  await original.harness.member.stop();
  original.harness.member = await Member.start(await optionsWithFixedIds(ourCommand(), dataDir, ["--unsafe-no-fsync"]));
  await original.ctl("del p/a", line);
  assert.equal(await original.contents(), "p/a=1 q=1 same=1");
  // Now only the members could tell, and they differ.
  await original.ctl("del  --prefix", `compact ${(await original.revision()) + 1}`);
  await original.fails(line, 1, /another cluster: it has other members/);
});
