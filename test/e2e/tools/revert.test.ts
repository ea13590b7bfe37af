/** Tests etcdctl revert, and the modes that import shares with it. revert-model.test.ts covers concurrent writes. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { extendedTest, sourceBinaries, test, testWithBoth, until, skipUnlessLong } from "../../support/index.js";
import { programPath } from "./harness.js";
import { start } from "./revert-harness.js";

/** Revisions 2 to 5, and then 6 to 9. */
const original = ["put p/a 1", "put p/b 1", "put p/c 1", "put p/d 1"];
const damage = ["del p/a p/c", "put p/c 2", "put p/e 2", "put q 2"];
const [reverted, damaged] = ["p/a=1 p/b=1 p/c=1 p/d=1 q=2", "p/c=2 p/d=1 p/e=2 q=2"];

const manyKeys = (count: number): string =>
  Array.from({ length: count }, (_, i) => `{"key":"p/${i}","value":"${i}"}\n`).join("");

testWithBoth("revert finds a deletion, previews, applies and is undone", async (t, { etcd }) => {
  const { ctl, contents } = await start(t, undefined, [etcd]);
  assert.match(await ctl(...original, ...damage, "revert p/ --list-deletions"), /\np\/a +2 +6 +unknown +5\n$/);
  assert.match(
    await ctl("revert p/ --to-revision=5 --diff"),
    /\n-2\n[^]*Preview.* 2 to create, 1 to change, 1 to delete, 1 untouched, 0 skipped\n$/,
  );
  assert.equal(await contents(), damaged);
  assert.match(await ctl("revert p/ --to-revision=5 --apply -w json"), /"applied":true,"created":2,.*"undoRevision":9/);
  assert.equal(await contents(), reverted);
  await ctl("revert p/ --to-revision=009 --apply");
  assert.equal(await contents(), damaged);
  await ctl("revert  --allow-empty-prefix --match=[b-e]$ --to-revision=5 --only-missing --apply");
  assert.equal(await contents(), `p/b=1 ${damaged}`);
  assert.match(
    await ctl("compact 14", "del p/b", "put q 3", "del p/c", "revert p/ --list-deletions"),
    /TO\np\/b +2 +15-17 +unknown +14\n$/,
  );
});

testWithBoth("revert reads a snapshot, and changes nothing if it is corrupt", async (t, { etcd }) => {
  const { harness, ctl, fails, contents } = await start(t, undefined, [etcd]);
  await ctl(...original, "compact 4", ...damage, "snapshot save DIR/s.db", "compact 9");
  const snapshot = readFileSync(join(harness.directory, "s.db"));
  writeFileSync(join(harness.directory, "s.gz"), gzipSync(snapshot));
  writeFileSync(join(harness.directory, "bad.db"), snapshot.toString("latin1").replaceAll("p/d", "x/d"), "latin1");
  await fails("revert p/ --to-revision=5 --apply", 1, /revision 5 has been compacted; use --from/);
  await fails("revert p/ --from=DIR/bad.db --apply", 1, /expected sha256/);
  await fails("revert p/ --from=DIR/typo.db --apply", 1, /no such file/);
  for (const revision of [3, 10])
    await fails(`revert p/ --from=DIR/s.db --to-revision=${revision} --apply`, 1, /covers revisions 4 to 9/);
  assert.equal(await contents(), damaged);
  assert.match(await ctl("revert p/ --from=DIR/s.db --list-deletions -w json"), /"keys":2,.*"revertTo":5/);
  await ctl("revert p/ --from=DIR/s.gz --to-revision=5 --apply");
  assert.equal(await contents(), reverted);
  await ctl("revert p/ --from=DIR/s.db --apply");
  assert.equal(await contents(), damaged);
});

test("revert finds a compacted deletion in a backup, and goes back to a time", async (t) => {
  const { harness, ctl, fails, contents } = await start(t, (directory) => [`--backup-to=${directory}/backup`]);
  await harness.member.waitForLog("the backup has a snapshot");
  await ctl(...original);
  await harness.restart();
  const time = new Date().toISOString();
  await ctl(...damage, "compact 9");
  let found: { time: string; revertTo: number }[] = [];
  await until(
    async () =>
      (found = JSON.parse(await ctl("revert p/ --from=DIR/backup --list-deletions -w json")) as typeof found).length >
      0,
    "the backup has the deletion",
  );
  assert.equal(found[0]!.revertTo, 5);
  assert.ok(found[0]!.time >= time);
  await fails("revert p/ --from=DIR/backup --apply", 128, /requires --to-revision or --to-time/);
  await ctl(`revert p/ --from=DIR/backup --to-time=${new Date(Date.parse(found[0]!.time) - 1).toISOString()} --apply`);
  assert.equal(await contents(), reverted);
});

test("revert reports ended leases, and rejects bad arguments and missing permissions", async (t) => {
  const { ctl, fails, contents } = await start(t, () => ["--bcrypt-cost=4"]);
  const lease = (await ctl("lease grant 3600")).split(" ")[1];
  await ctl(`put p/leased 1 --lease=${lease}`, "put p/plain 1", `lease revoke ${lease}`, "del p/plain");
  await fails("revert  --to-revision=3 --apply", 128, /--allow-empty-prefix/);
  await fails("revert p/ --apply", 128, /--to-revision is required/);
  await fails("revert p/ --to-time=2026-01-01T00:00:00Z", 128, /requires --from/);
  for (const flag of ["--from=", "--match=", "--match=(", "--list-deletions"])
    await fails(`revert p/ --to-revision=3 --apply ${flag}`, 128, /^Error: --/);
  await fails("revert p/ --to-revision=3 --apply -w table", 4, /not supported/);
  await fails("revert p/ --to-revision=99 --apply", 1, /future revision/);
  await fails("revert p/ --to-revision=3 --apply --match=a --match=b", 1, /only one expression/);
  for (const flag of ["--apply", "--diff"])
    await fails(`revert typo/ --to-revision=3 ${flag}`, 1, /no key is selected/);
  await fails("revert p/ --to-revision=1 --only-missing --apply", 1, /no key is selected/);
  for (const flags of ["=0", "=", "=yesterday", "=2026-01-01T00:00:00Z", "=3 --to-revision=2", "=3 --deleted-until=2"])
    await fails(`revert p/ --apply --deleted-since${flags}`, 128, /^Error: --deleted-/);
  for (const flag of ["--namespace=", "--namespace=a/b", "--deleted-until=3"])
    await fails(`revert p/ --to-revision=3 --apply ${flag}`, 128, /^Error: --/);
  assert.equal(await contents(), "");

  await ctl(
    "user add root:r",
    "user add u:u",
    "role add r",
    "user grant-role u r",
    "role grant-permission r read p/ --prefix",
    "auth enable",
  );
  await fails("revert p/ --to-revision=3 --apply --user=u:u", 1, /permission denied\n.*0 of 1 changes were made/);
  await ctl("role grant-permission r readwrite p/ --prefix --user=root:r");
  await fails(
    "revert p/ --to-revision=3 --apply --user=u:u",
    7,
    /Skipping "p\/leased": its lease has ended; .*\nTo undo.*--to-revision=5/,
  );
  assert.equal(await ctl("get p/ --prefix --user=u:u"), "p/plain\n1\n");
});

test("a revert under a rate limit can be interrupted and repeated", async (t) => {
  const { harness, ctl } = await start(t);
  await harness.run(["import", "--encoding=text"], manyKeys(2000));
  await ctl("snapshot save DIR/s.db", "del p/ --prefix", "rate set p/ 20");
  const running = promisify(execFile)(
    programPath("etcdctl"),
    ["revert", "p/", "--from=s.db", "--apply", `--endpoints=${harness.endpoint}`],
    { cwd: harness.directory },
  );
  await until(async () => (await ctl("get p --prefix --limit=1")) !== "", "the first keys return");
  running.child.kill("SIGINT");
  await assert.rejects(running, { code: 5, stderr: /[1-9]\d* of 2000 changes were made\. To finish, repeat/ });
  await ctl("rate set p/ 1000", "revert p/ --from=DIR/s.db --apply");
  assert.match(await ctl("revert p/ --from=DIR/s.db"), / 0 to create.* 2000 untouched/);
});

test("neither a quota nor one oversized key keeps a revert from finishing", async (t) => {
  const { ctl, fails, contents } = await start(t, () => ["--max-request-bytes=1000"]);
  await ctl(
    "put p/a 1",
    `put p/${"b".repeat(600)} 1`,
    "put p/c 1",
    "del p/ --prefix",
    "put p/x 1",
    "put p/y 1",
    "quota set p/ --keys=2",
  );
  await fails("revert p/ --to-revision=4 --apply", 7, /Skipping "p\/b+": it exceeds/);
  assert.equal(await contents(), "p/a=1 p/c=1");
});

test("a preview shows a changed lease, and warns of an empty source", async (t) => {
  const { ctl, fails } = await start(t);
  const lease = (await ctl("lease grant 3600")).split(" ")[1];
  assert.match(
    await ctl("put p/a 1", `put p/a 1 --lease=${lease}`, "revert p/ --to-revision=2 --diff --include-leased"),
    /^Leases of p\/a differ\n/,
  );
  await fails("revert p/ --to-revision=1 --include-leased", 0, /deletes all selected keys/);
});

test("import --only-missing continues after a key that exceeds gRPC's message limit", async (t) => {
  const { harness, fails, contents } = await start(t);
  writeFileSync(join(harness.directory, "keys"), `{"key":"big","value":"${"x".repeat(3e6)}"}\n${manyKeys(1)}`);
  await fails("import DIR/keys --encoding=text --only-missing", 7, /Skipping "big": it exceeds/);
  assert.equal(await contents(), "p/0=0");
});

test("import previews, and creates only missing keys", async (t) => {
  const { harness, ctl, contents } = await start(t);
  writeFileSync(join(harness.directory, "keys"), `${manyKeys(3)}{"key":"p/0","value":"last"}`);
  const line = "import DIR/keys --encoding=text";
  assert.match(
    await ctl("put p/1 newer", "put p/2 2", `${line} --preview --diff`),
    /-newer\n[^]* 1 to create, 1 to change, 0 to delete, 1 untouched/,
  );
  assert.equal(await contents(), "p/1=newer p/2=2");
  assert.match(await ctl(`${line} --only-missing`), /1 created, 0 changed/);
  assert.equal(await contents(), "p/0=last p/1=newer p/2=2");
});

extendedTest("a million keys are reverted in bounded memory", async (t) => {
  if (skipUnlessLong) return t.skip(skipUnlessLong);
  const { harness, ctl } = await start(t);
  await harness.run(["import", "--encoding=text"], manyKeys(1e6));
  const { header } = JSON.parse(await ctl("snapshot save DIR/s.db", "get p -w json")) as {
    header: { revision: number };
  };
  for (const source of [`--to-revision=${header.revision}`, "--from=s.db", "--deleted-since"]) {
    const deletion = JSON.parse(await ctl("del p/ --prefix -w json")) as { header: { revision: number } };
    const args = [
      "--max-old-space-size=128",
      sourceBinaries.etcdctl,
      "revert",
      "p/",
      source === "--deleted-since" ? `${source}=${deletion.header.revision}` : source,
      "--apply",
      `--endpoints=${harness.endpoint}`,
      "--command-timeout=5m",
    ];
    assert.match(
      (await promisify(execFile)(process.execPath, args, { cwd: harness.directory })).stdout,
      /1000000 created/,
    );
  }
});
