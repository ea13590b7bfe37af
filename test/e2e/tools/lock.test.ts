/** Tests that the program of `etcdctl lock` never runs without the lock. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { Cluster, ourCommand, temporaryDirOf, test, until } from "../../support/index.js";
import { ownEtcdctl, runOwnEtcdctl } from "../own-etcdctl.js";
import { programEnv } from "../pair.js";

/** Starts processes that are hard to stop: an orphan in its own session, and a child without an environment. */
const job = `cd "$0"
(setsid sh -c 'trap "" TERM; echo $$ >>pids; exec sleep 60' &)
env -i /bin/sh -c 'trap "" TERM; echo $$ >>pids; exec /bin/sleep 60' &
trap 'touch terminated; exit 0' TERM
echo $$ >>pids
wait`;

/** A zombie has an empty command line. */
function isRunning(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch {
    return false;
  }
}

async function startJob(t: TestContext, ttl: number) {
  const cluster = await Cluster.start([ourCommand()], []);
  t.after(() => cluster.stop());
  const { clientPort, member } = cluster.members[0]!;
  const dir = temporaryDirOf(t);
  const endpoint = `--endpoints=127.0.0.1:${clientPort}`;
  const holder = spawn(ownEtcdctl, [endpoint, "lock", `--ttl=${ttl}`, "job", "--", "sh", "-c", job, dir], {
    env: programEnv,
  });
  t.after(() => holder.kill("SIGKILL"));
  let stderr = "";
  holder.stderr.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
  const ended = once(holder, "close").then(([code]) => `${code} ${stderr}`);
  const file = join(dir, "pids");
  const pids = (): number[] => (existsSync(file) ? readFileSync(file, "utf8").trim().split("\n").map(Number) : []);
  await until(() => pids().length === 3, "the job runs");
  return {
    holder,
    ended,
    member: member!,
    etcdctl: (...args: string[]) => runOwnEtcdctl([endpoint, ...args]),
    running: () => pids().filter(isRunning),
    wasTerminated: () => existsSync(join(dir, "terminated")),
  };
}

for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
  test(`after ${signal} to etcdctl, the program is gone before the lock is free`, async (t) => {
    const { holder, ended, etcdctl, running, wasTerminated } = await startJob(t, 5);
    holder.kill(signal);
    await until(async () => (await etcdctl("get", "--prefix", "job/")).stdout === "", "the lock is free");
    assert.deepEqual(running(), []);
    if (signal === "SIGKILL") return assert.ok(wasTerminated());
    holder.kill("SIGCONT");
    assert.match(await ended, /^5 .*Error: lock lost: /s);
  });
}

test("the program outlives its first TTL, and is stopped when the lease cannot be renewed", async (t) => {
  const { ended, member, etcdctl, running, wasTerminated } = await startJob(t, 5);
  const clock = (await etcdctl("lease", "grant", "6")).stdout.split(" ")[1]!;
  await until(async () => !(await etcdctl("lease", "list")).stdout.includes(clock), "a TTL has passed");
  assert.equal(running().length, 3);
  await member.kill();
  assert.match(await ended, /^5 .*Error: lock lost: its lease could not be renewed in time; the program was stopped/s);
  assert.deepEqual([running(), wasTerminated()], [[], true]);
});

test("the program is killed when the lock's key is deleted", async (t) => {
  const { ended, etcdctl, running } = await startJob(t, 600);
  await etcdctl("del", "--prefix", "job/");
  assert.match(await ended, /^5 .*Error: lock lost: its key was deleted/s);
  assert.deepEqual(running(), []);
});

test("a process that a finished program has left in the background keeps running", async (t) => {
  const cluster = await Cluster.start([ourCommand()], []);
  t.after(() => cluster.stop());
  const lock = [`--endpoints=127.0.0.1:${cluster.members[0]!.clientPort}`, "lock", "job", "--", "sh", "-c"];
  const { stdout, code } = await runOwnEtcdctl([...lock, "sleep 60 >/dev/null 2>&1 & echo $!"]);
  t.after(() => process.kill(Number(stdout)));
  assert.equal((await runOwnEtcdctl([...lock, "sleep 1; exit 3"])).code, 3);
  assert.deepEqual([code, isRunning(Number(stdout))], [0, true]);
});

test("lock without a program, and elect, exit when their key is deleted", async (t) => {
  const cluster = await Cluster.start([ourCommand()], []);
  t.after(() => cluster.stop());
  const endpoint = `--endpoints=127.0.0.1:${cluster.members[0]!.clientPort}`;
  for (const args of [
    ["lock", "job"],
    ["elect", "job", "me"],
  ]) {
    const holder = spawn(ownEtcdctl, [endpoint, ...args], { env: programEnv });
    t.after(() => holder.kill("SIGKILL"));
    await once(holder.stdout, "data");
    await runOwnEtcdctl([endpoint, "del", "--prefix", "job/"]);
    await until(() => holder.exitCode !== null, "etcdctl exits");
    assert.equal(holder.exitCode, 1);
  }
});
