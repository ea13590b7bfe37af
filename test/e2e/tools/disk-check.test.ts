/** Tests `etcdutl disk-check` as a process, on ordinary, memory-backed, full and frozen file systems. */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import type { DiskCheckReport } from "../../../src/tools/etcdutl/index.js";
import {
  FreezableDisk,
  hangMs,
  Member,
  optionsWithFixedIds,
  packageRoot,
  SmallDisk,
  temporaryDir,
  test,
  testWithBoth,
  until,
} from "../../support/index.js";
import { programEnv, type ProgramResult } from "../pair.js";
import { programPath } from "./harness.js";

function start(dataDir: string, ...args: string[]): { child: ChildProcess; result: Promise<ProgramResult> } {
  const line = ["disk-check", `--data-dir=${dataDir}`, ...args];
  const child = spawn(programPath("etcdutl"), line, { env: programEnv, timeout: hangMs });
  const ended = Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
  return { child, result: ended.then(([stdout, stderr]) => ({ stdout, stderr, code: child.exitCode ?? -1 })) };
}

const check = (dataDir: string, ...args: string[]): Promise<ProgramResult> =>
  start(dataDir, "--duration=200ms", ...args).result;

/** Returns a new directory. `unmounts` are called before it is removed. */
async function newDirectory(t: TestContext, unmounts: (() => void)[] = []): Promise<string> {
  const { path, remove } = await temporaryDir();
  t.after(() => {
    for (const unmount of unmounts) unmount();
    return remove();
  });
  return path;
}

/** Returns a tmpfs, or skips the test and returns null. */
async function newTmpfs(t: TestContext, megabytes: number): Promise<SmallDisk | null> {
  const unmounts: (() => void)[] = [];
  const disk = SmallDisk.mount(await newDirectory(t, unmounts), megabytes);
  if (typeof disk === "string") return (t.skip(disk), null);
  unmounts.push(() => disk.unmount());
  return disk;
}

const scratchIn = (dir: string): string[] => readdirSync(dir).filter((name) => name.startsWith(".etcdutl-disk-check-"));

const untilWalExists = (dir: string): Promise<void> =>
  until(() => scratchIn(dir).some((name) => existsSync(join(dir, name, "wal"))), "the check has created its WAL");

test("measures both phases, reports too few samples, and leaves the directories as they were", async (t) => {
  const [data, wal] = [await newDirectory(t), await newDirectory(t)];
  writeFileSync(join(data, "db"), "mine");
  const { stdout, stderr, code } = await check(data, `--wal-dir=${wal}/new`, "--peer-rtt=4950ms", "-w", "json");
  const { verdict, volumes, measurements, recommendation, warnings } = JSON.parse(stdout) as DiskCheckReport;
  assert.equal(code, ({ slow: 10, "not-durable": 11, inconclusive: 13 } as Record<string, number>)[verdict], stderr);
  assert.deepEqual([volumes!.data.path, volumes!.wal.path], [data, wal]);
  for (const { fdatasync, writeAndFdatasync } of [measurements!.alone, measurements!.duringCommits]) {
    assert.ok(writeAndFdatasync.p50Ms > fdatasync.p50Ms);
    assert.deepEqual([fdatasync.p99Ms, fdatasync.p999Ms], [null, null]);
  }
  assert.ok(measurements!.databaseCommit.p50Ms > 0);
  if (verdict !== "not-durable") assert.equal(recommendation!["heartbeat-interval"].value, 5000);
  assert.match(warnings.join("\n"), /new does not exist.*A p99\.9 needs 10000 samples/s);
  assert.deepEqual([readdirSync(data), readdirSync(wal), readFileSync(join(data, "db"), "utf8")], [["db"], [], "mine"]);
});

test("rejects invalid flags and paths", async (t) => {
  const dir = await newDirectory(t);
  writeFileSync(join(dir, "file"), "");
  symlinkSync("/unmounted/etcd", join(dir, "link"));
  for (const [arg, expectedCode, message] of [
    ["--duration=0s", 128, /--duration must be between/],
    ["--peer-rtt=6s", 128, /--peer-rtt must be between 0s and 5s/],
    ["--data-dir=", 128, /must not be empty/],
    ["--write-out=protobuf", 4, /output formats/],
    [`--wal-dir=${dir}/file`, 6, /file is not a directory/],
    [`--data-dir=${dir}/link/data`, 6, /link is a symbolic link to \/unmounted\/etcd, which does not exist/],
  ] as const) {
    const { stderr, code } = await check(dir, arg);
    assert.match(stderr, message);
    assert.equal(code, expectedCode, arg);
  }
});

for (const signal of ["SIGINT", "SIGTERM", "SIGKILL"] as const) {
  test(`removes its files after ${signal}`, async (t) => {
    const dir = await newDirectory(t);
    const { child, result } = start(dir);
    await untilWalExists(dir);
    child.kill(signal);
    const { code } = await result;
    if (signal === "SIGKILL") await until(() => readdirSync(dir).length === 0, "the files are removed");
    else assert.deepEqual([code, readdirSync(dir)], [5, []]);
  });
}

test("a database on tmpfs is not durable, wherever the WAL is", async (t) => {
  const disk = await newTmpfs(t, 100);
  if (disk === null) return;
  const { stdout, code } = await check(disk.path, `--wal-dir=${await newDirectory(t)}`);
  assert.match(stdout, /Verdict: not-durable\. Nothing written to .* is durable/);
  assert.doesNotMatch(stdout, /Recommended/);
  assert.equal(code, 11);
});

test("follows an existing member's WAL or database to another file system", async (t) => {
  const disk = await newTmpfs(t, 100);
  if (disk === null) return;
  for (const linked of ["wal", "snap"]) {
    const dir = await newDirectory(t);
    mkdirSync(join(dir, "member", linked === "wal" ? "snap" : "wal"), { recursive: true });
    symlinkSync(disk.path, join(dir, "member", linked));
    const { stdout, code } = await check(dir, "-w", "json");
    const { wal, data } = (JSON.parse(stdout) as DiskCheckReport).volumes!;
    assert.deepEqual([wal.path, data.path], linked === "wal" ? [disk.path, dir] : [dir, disk.path]);
    assert.deepEqual([code, readdirSync(disk.path)], [11, []]);
  }
});

test("a loop device whose file is on tmpfs is not durable", async (t) => {
  const memory = await newTmpfs(t, 200);
  if (memory === null) return;
  const unmounts: (() => void)[] = [];
  const disk = FreezableDisk.mount(await newDirectory(t, unmounts), join(memory.path, "image"), 128);
  if (typeof disk === "string") return t.skip(disk);
  unmounts.push(() => disk.unmount());
  const { stdout, code } = await check(disk.path);
  assert.match(stdout, /Verdict: not-durable/);
  assert.equal(code, 11);
});

test("warns of another check's files, and keeps them", async (t) => {
  const dir = await newDirectory(t);
  mkdirSync(join(dir, ".etcdutl-disk-check-old"));
  assert.match((await check(dir)).stderr, /Warning: .* holds the files of another check: \.etcdutl-disk-check-old\. /);
  assert.deepEqual(readdirSync(dir), [".etcdutl-disk-check-old"]);
});

test("does not start on a nearly full disk, and cleans up if the disk fills up later", async (t) => {
  const disk = await newTmpfs(t, 20);
  if (disk === null) return;
  const rejected = await check(disk.path);
  assert.match(rejected.stderr, /^Error: not enough free space/);
  assert.equal(rejected.code, 6);

  disk.resize(100);
  const { result } = start(disk.path, "--duration=4s");
  await untilWalExists(disk.path);
  disk.setFreeSpace(1);
  const { stderr, code } = await result;
  // LMDB reports a partial write as EIO.
  assert.match(stderr, /no space left on (the )?device|the device failed or is full/i);
  assert.doesNotMatch(stderr, /restart/);
  assert.deepEqual([code, readdirSync(disk.path)], [6, []]);
});

test("does not advise a restart if the disk fills up just before the WAL is created", async (t) => {
  const disk = await newTmpfs(t, 1);
  if (disk === null) return;
  writeFileSync(join(disk.path, "filler"), Buffer.alloc(2 ** 20));
  // Only the probe is run, because the command would reject the disk before it gets that far.
  const directories = { data: await newDirectory(t), wal: disk.path };
  const scratch = { data: join(directories.data, "scratch"), wal: join(directories.wal, "a; b") };
  const task = { directories, fileDirectories: directories, durationMs: 100, scratch };
  const probe = join(packageRoot, "dist/src/tools/etcdutl/disk-check/probe.worker.js");
  const child = spawn(process.execPath, [probe], { timeout: hangMs });
  child.stdin.write(`${JSON.stringify(task)}\n`);
  assert.match(await text(child.stdout), /"message":"wal: .*a; b.*: No space left on device \(os error 28\)"/);
});

test("does not report a disk as hung while the WAL zero-fills a full-size segment", async (t) => {
  const disk = await newTmpfs(t, 16_384);
  if (disk === null) return;
  // On a volume of this size, throttled zero-filling would take more than ten seconds.
  const { stdout } = await check(disk.path, "--stall-timeout=8s", "-w", "json");
  assert.equal((JSON.parse(stdout) as DiskCheckReport).verdict, "not-durable");
});

test("reports a hung disk, and removes its files when the disk recovers", async (t) => {
  const unmounts: (() => void)[] = [];
  const parent = await newDirectory(t, unmounts);
  const dir = join(parent, "mount");
  mkdirSync(dir);
  const disk = FreezableDisk.mount(dir, join(parent, "image"), 128);
  if (typeof disk === "string") return t.skip(disk);
  unmounts.push(() => disk.unmount());
  const { result } = start(dir, "--stall-timeout=1s");
  await untilWalExists(dir);
  disk.freeze();
  const { stdout, code } = await result;
  assert.match(stdout, /Verdict: hung\. The disk of .* made no progress for 1s/);
  assert.equal(code, 12);
  disk.thaw();
  await until(() => scratchIn(dir).length === 0, "the files are removed");
});

testWithBoth("warns of a running member only on the disk that it uses", async (t, { etcd }) => {
  const [used, unused] = [await newTmpfs(t, 1000), await newTmpfs(t, 100)];
  if (used === null || unused === null) return;
  const flags = [`--wal-dir=${used.path}/wal`];
  const member = await Member.start(await optionsWithFixedIds([etcd], await newDirectory(t), flags));
  try {
    assert.match((await check(used.path)).stderr, new RegExp(`Warning: A running member \\(PID ${member.pid}\\)`));
    assert.doesNotMatch((await check(unused.path)).stderr, /running member/);
  } finally {
    await member.kill();
  }
});
