/** Tests members on hosts that forbid something, or whose environment changes while they run. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import {
  base64,
  callAt,
  canMockLimits,
  etcdBinaries,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  packageRoot,
  readMetric,
  restrictingWrapper,
  sourceBinaries,
  temporaryDir,
  until,
  withMockLimits,
  type MemberOptions,
  type Restriction,
} from "../support/index.js";
import { filesOf, Site } from "./data-dir/harness.js";

/** Starts a member with the options that `prepare` returns for a new directory. */
async function launch(
  t: TestContext,
  prepare: (dir: string) => Partial<MemberOptions>,
): Promise<{ member: Member; dir: string }> {
  const { path: dir, remove } = await temporaryDir();
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"), longTimeoutFlags);
  const member = Member.launch({ ...options, ...prepare(dir) });
  t.after(() => member.kill().then(remove));
  return { member, dir };
}

const defragment = ({ port }: Member): Promise<unknown> => callAt(port, "Maintenance/Defragment", {});
const snapshot = ({ port }: Member): Promise<unknown> => callAt(port, "Maintenance/Snapshot", {});
const scrape = async ({ port }: Member): Promise<void> =>
  assert.equal(await readMetric(port, "etcd_server_has_leader"), 1);

/** Makes the database file so large that a defragmentation needs a thread. */
async function fill({ port }: Member): Promise<void> {
  for (const key of "abcde") await callAt(port, "KV/Put", { key: base64(key), value: base64(key.repeat(1 << 20)) });
  await callAt(port, "KV/Compact", { revision: "2", physical: true });
}

const rename = (path: string): void => renameSync(path, `${path}.moved`);

for (const [what, change, dataDir, steps] of [
  ["removed", rmdirSync, "../data", [defragment, scrape]],
  ["removed", rmdirSync, "../data", [snapshot]],
  ["renamed", rename, "data", [scrape, defragment, snapshot]],
] as const) {
  test(`${steps.map(({ name }) => name).join(", ")} after the working directory is ${what}`, async (t) => {
    const { member } = await launch(t, (dir) => ({ dataDir, cwd: mkdirSync(join(dir, "cwd"), { recursive: true })! }));
    await member.ready();
    await fill(member);
    change(member.options.cwd!);
    for (const step of steps) await step(member);
    assert.equal((await callAt(member.port, "KV/Range", { key: base64("a") }))["count"], "1");
    assert.equal(existsSync(member.options.cwd!), false);
  });
}

test("threads that cannot start", async (t) => {
  const { member, dir } = await launch(t, (dir) => {
    for (const path of ["package.json", "dist/bin", "dist/bundle", "node_modules/piscina"])
      cpSync(join(packageRoot, path), join(dir, "copy", path), {
        recursive: true,
        filter: (name) => !name.endsWith(".map"),
      });
    symlinkSync(join(packageRoot, "native"), join(dir, "copy", "native"));
    symlinkSync(join(packageRoot, "node_modules"), join(dir, "node_modules"));
    return { command: [join(dir, "copy/dist/bin/etcd")] };
  });
  await member.ready();
  const without = async (file: string, run: () => Promise<unknown>): Promise<void> => {
    const path = join(dir, "copy", file);
    rename(path);
    await run().finally(() => renameSync(`${path}.moved`, path));
  };

  await t.test("a small database is defragmented without one", () =>
    without("dist/bundle/jobs", () => defragment(member)),
  );

  await t.test("fail only the defragmentation", async () => {
    await fill(member);
    await without("dist/bundle/jobs", () => assert.rejects(defragment(member), /cannot start a thread/));
    await defragment(member);
  });

  await t.test("fail only the snapshot", async () => {
    for (const file of ["node_modules/piscina/dist/worker.js", "dist/bundle/jobs/job.worker.code.js"])
      await without(file, () => assert.rejects(snapshot(member), /cannot start a thread/));
    await snapshot(member);
  });

  await t.test("delay an HTTP request", async () => {
    const retried = without("dist/bundle/api", () => member.waitForLog("failed to start the HTTP thread"));
    await Promise.all([retried, scrape(member)]);
  });
});

async function assertExplained(
  t: TestContext,
  wrapper: (dir: string) => string[],
  advice: string,
  command = ourCommand(),
): Promise<void> {
  const { member } = await launch(t, (dir) => ({ command: [...wrapper(dir), ...command] }));
  await assert.rejects(member.ready());
  assert.equal((await member.exited).code, 1);
  assert.ok(member.log.at(-1)?.includes(advice), member.log.join("\n"));
  assert.equal(existsSync(member.options.dataDir), false);
}

for (const [restriction, advice] of [
  ["unix", "RestrictAddressFamilies=AF_UNIX"],
  ["execute", "MemoryDenyWriteExecute=no"],
  ["kill sched_setattr", "SystemCallFilter=sched_setattr in"],
  ["deny sync_file_range", "SystemCallFilter=sync_file_range in"],
] satisfies [Restriction, string][]) {
  test(`under the restriction "${restriction}", a member names the setting and writes nothing`, (t) =>
    assertExplained(t, (dir) => restrictingWrapper(restriction, dir), advice));
}

// A release's launcher instead tries the calls that etcd does not make; see release/archive.test.ts.
test("under a filter that kills Node.js, the npm package's command names the setting and writes nothing", (t) => {
  const wrapper = (dir: string): string[] => restrictingWrapper("kill eventfd2", dir);
  return assertExplained(t, wrapper, "SystemCallFilter=@system-service", [sourceBinaries.etcd]);
});

test("under a profile that forbids clone3, the npm package's command names it and writes nothing", (t) =>
  assertExplained(t, (dir) => restrictingWrapper("deny clone3", dir), "Allow clone3", [sourceBinaries.etcd]));

/** Returns the size of a member's writable private mappings. */
const dataBytesOf = ({ pid }: Member): number =>
  1024 * Number(/^VmData:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"))![1]);

test("a limit on reserved memory", async (t) => {
  const { member } = await launch(t, () => ({}));
  await member.ready();
  const startBytes = dataBytesOf(member);
  const allow = (bytes: number): unknown =>
    execFileSync("prlimit", [`--pid=${member.pid}`, `--data=${dataBytesOf(member) + bytes}:`]);

  await t.test("fails a job whose thread does not fit, and not the member", async () => {
    await fill(member);
    allow(48 << 20);
    await assert.rejects(snapshot(member), /cannot start a thread/);
    await assert.rejects(defragment(member), /cannot start a thread/);
  });

  await t.test("allows a job for which 160 MiB are left", async () => {
    allow(160 << 20);
    await snapshot(member);
  });

  const tightLimit = ["prlimit", `--data=${startBytes + (100 << 20)}`];
  await t.test("that leaves no room for later threads is named before anything is written", (t) =>
    assertExplained(t, () => tightLimit, "LimitDATA"),
  );

  await t.test("that leaves no room for later threads keeps etcd's data directory unconverted", async (t) => {
    const cache = await etcdBinaries();
    if (cache.kind !== "ready") return t.skip(cache.reason);
    const site = await Site.create(t);
    await site.fill([cache.binaries.etcd]);
    const before = filesOf(site);
    assert.match(await site.startAndFail([...tightLimit, ...ourCommand()]), /LimitDATA/);
    assert.deepEqual(filesOf(site), before);
  });
});

test("a member warns of a CPU limit below the minimum", { skip: !canMockLimits() }, async (t) => {
  for (const cores of [0.1, 0.25]) {
    const { member } = await launch(t, () => ({ command: withMockLimits({ cores }, ourCommand()) }));
    await member.ready();
    assert.equal(member.log.join().includes("the CPU limit is too low"), cores === 0.1);
  }
});

test("the page size of the host does not change the size of the database", async (t) => {
  const { member } = await launch(t, (dir) => {
    execFileSync("cc", [
      "-shared",
      "-fPIC",
      "-o",
      join(dir, "pages.so"),
      join(packageRoot, "test/support/large-pages.c"),
    ]);
    return { command: ["env", `LD_PRELOAD=${join(dir, "pages.so")}`, ...ourCommand()] };
  });
  await member.ready();
  await defragment(member);
  const pageSizeAt = 48;
  assert.equal(readFileSync(join(member.options.dataDir, "member/snap/db")).readUInt32LE(pageSizeAt), 4096);
});

test("without address space for a second database, a member names the setting and writes nothing", (t) =>
  assertExplained(t, () => ["sh", "-c", `ulimit -v ${100 << 20}; exec "$@"`, "sh"], "LimitAS=infinity"));

test("with too few threads, a member names the setting and writes nothing", async (t) => {
  // The limit counts all threads of a user, and does not apply to root.
  const user = [`--reuid=${1_000_000 + process.pid}`, "--inh-caps=+dac_override", "--ambient-caps=+dac_override"];
  if (spawnSync("setpriv", [...user, ...ourCommand(), "--version"]).status !== 0)
    return t.skip("needs root, and a checkout that other users can read");
  await assertExplained(t, () => ["prlimit", "--nproc=12", "setpriv", ...user], "TasksMax");
});

test("a member that may not set priorities serves and backs up", async (t) => {
  const { member } = await launch(t, (dir) => ({
    command: [...restrictingWrapper("deny setpriority", dir), ...ourCommand()],
    flags: [...longTimeoutFlags, `--backup-to=${dir}/backup`],
  }));
  await member.ready();
  await until(async () => {
    assert.doesNotMatch(member.log.join("\n"), /backup thread failed/);
    return (await readMetric(member.port, "etcd_backup_snapshot_timestamp_seconds")) > 0;
  }, "a backup exists");
});
