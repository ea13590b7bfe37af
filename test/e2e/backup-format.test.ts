/**
 * Tests backup format compatibility by running etcdutl on a backup written by commit e226809. The location has two
 * histories: a cluster that put a and b, deleted a and put c; and the same member after it restarted empty. The
 * expected hashes were reported by the server of that build.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { openBackupStore, readHistories, restoreState } from "../../src/backup/index.js";
import { BackupStateBuilder } from "../../src/server/index.js";
import { ourBinaries, packageRoot, temporaryDir, type TemporaryDir } from "../support/index.js";
import { runProgram } from "./pair.js";

const fixture = join(packageRoot, "test", "fixtures", "backup-e226809");
const history = "20261226T101527.817Z-359e470c83316e87";
const hashes: Readonly<Record<number, number>> = { 2: 2587454935, 3: 1827592406, 4: 1562576432, 5: 878850413 };

let scratch: TemporaryDir;
let paths = 0;
before(async () => void (scratch = await temporaryDir()));
after(() => scratch.remove());

const newPath = (): string => join(scratch.path, String(paths++));
const etcdutl = (...args: string[]): ReturnType<typeof runProgram> => runProgram(ourBinaries.etcdutl, args, {});

/** Copies the first history to a new location. Returns the location and its files, in the order log, db, log, db. */
function copyOfHistory(): { readonly location: string; readonly files: readonly string[] } {
  const location = newPath();
  const directory = join(location, history);
  cpSync(join(fixture, history), directory, { recursive: true });
  const names = readdirSync(directory).toSorted();
  return { location, files: names.map((name) => join(directory, name)) };
}

async function assertRestores(revision: number, ...args: string[]): Promise<{ stdout: string; stderr: string }> {
  const dataDir = newPath();
  const result = await etcdutl("snapshot", "restore", ...args, "--data-dir", dataDir);
  assert.equal(result.code, 0, result.stderr);
  const { stdout } = await etcdutl("hashkv", dataDir, "-w", "json");
  assert.match(stdout, new RegExp(`"hash":${hashes[revision]},"hashRevision":${revision},`));
  return result;
}

async function assertFails(cause: RegExp, ...args: string[]): Promise<void> {
  const dataDir = newPath();
  const { code, stdout, stderr } = await etcdutl("snapshot", "restore", ...args, "--data-dir", dataDir);
  assert.match(stderr, cause);
  assert.deepEqual([code !== 0, stdout, existsSync(dataDir)], [true, "", false]);
}

test("restores the newest state, a revision and a time, and prints what it restored", async () => {
  const { location } = copyOfHistory();
  const { stdout } = await assertRestores(5, location);
  assert.equal(stdout, "Restored revision 5, time 2026-12-26T10:15:36.566Z, 2 keys\n");
  const json = await assertRestores(4, location, "--to-revision", "4", "-w", "json");
  assert.match(json.stdout, /^\{"revision":4,"time":"2026-12-26T10:15:36\.\d+Z","keys":1,"history":/);
  await assertRestores(3, location, "--to-time", "2026-12-26 11:15:30+01:00");
});

test("building a bbolt file from a backup removes the intermediate copies of the data", async () => {
  const store = openBackupStore(copyOfHistory().location, { environment: {} });
  const directory = newPath();
  mkdirSync(directory);
  const builder = new BackupStateBuilder(directory);
  const onUnusable = (_: string, error: Error): never => assert.fail(error);
  await restoreState({
    store,
    history: (await readHistories(store))[0]!,
    target: { revision: 4 },
    builder,
    onUnusable,
  });
  assert.equal(await builder.finish(), join(directory, "state.db"));
  assert.deepEqual(
    readdirSync(directory).filter((name) => name.endsWith("db")),
    ["state.db"],
  );
});

test("requires --history when a location has several histories", async () => {
  await assertFails(new RegExp(`holds 2 histories; choose one:\n  --history ${history} covers revisions 1 `), fixture);
  await assertRestores(2, fixture, "--history", history, "--to-revision", "2");
  const { code, stdout } = await etcdutl("snapshot", "verify", fixture, "-w", "json");
  assert.equal(code, 0);
  assert.match(stdout, /"toRevision":5,.*"toRevision":2,/);
});

test("a corrupt snapshot fails verification, and a restore falls back to the older one", async () => {
  const { location, files } = copyOfHistory();
  truncateSync(files[3]!, 9000);
  const { code, stderr } = await etcdutl("snapshot", "verify", location);
  assert.equal(code, 1);
  assert.match(stderr, /failed verification:\n.*\.db is corrupt/);
  assert.match((await assertRestores(5, location)).stderr, /"warn".*cannot use a backup file/);
  rmSync(files[0]!);
  await assertFails(/no usable snapshot/, location);
});

test("a snapshot that was replaced by another counts as corrupt", async () => {
  const { location, files } = copyOfHistory();
  cpSync(files[1]!, files[3]!);
  const { code, stderr } = await etcdutl("snapshot", "verify", location);
  assert.equal(code, 1);
  assert.match(stderr, /\.db is corrupt: it holds the state at entry 4, not 8\nDelete the corrupt files/);
  assert.match((await assertRestores(3, location, "--to-revision", "3")).stdout, /^Restored revision 3,/);
  await assertRestores(5, location);
});

test("explains the error when given a history's own directory, or a location with a renamed history", async () => {
  const { location } = copyOfHistory();
  await assertFails(new RegExp(`use its parent, ${location}\n`), `${join(location, history)}/`);
  cpSync(join(location, history), join(location, "old"), { recursive: true });
  assert.match((await etcdutl("snapshot", "verify", location)).stderr, /"warn".*old is not named like a history/);
  renameSync(join(location, history), join(location, "older"));
  await assertFails(/no backup found at .*: old, older is not named like a history/, location);
});

test("a corrupt log file fails the restore", async () => {
  const { location, files } = copyOfHistory();
  rmSync(files[3]!);
  truncateSync(files[2]!, 250);
  await assertFails(/the log is unusable after revision 3/, location);
});

test("rejects an empty or impossible target", async () => {
  await assertFails(/invalid --to-time "": it is empty/, fixture, "--to-time", "");
  await assertFails(/2026-02-30 does not exist/, fixture, "--to-time", "2026-02-30T00:00:00Z");
  await assertFails(/--to-revision must be at least 1/, fixture, "--to-revision", "0");
  await assertFails(/holds no history ""/, fixture, "--history", "");
});

test("a missing or empty location is an error", async () => {
  const empty = newPath();
  mkdirSync(empty);
  await assertFails(/no backup found/, empty);
  await assertFails(/unexpanded ~/, "~/backup");
  for (const command of ["list", "verify"]) {
    for (const location of [empty, newPath()]) {
      const { code, stderr } = await etcdutl("snapshot", command, location);
      assert.deepEqual([code, /no backup found/.test(stderr)], [1, true], stderr);
    }
  }
});
