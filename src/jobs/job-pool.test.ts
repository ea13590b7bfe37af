import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { getPriority } from "node:os";
import { test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { MessageChannel } from "node:worker_threads";
import { silentLogger } from "../platform/base/index.js";
import { SnapshotFileError } from "../storage/snap/index.js";
import { JobPool } from "./job-pool.js";

const position = { index: 1, term: 1 };

/** Returns the niceness of each job thread in this process. */
function jobThreads(): readonly number[] {
  const statOf = (id: string): string => {
    try {
      return readFileSync(`/proc/self/task/${id}/stat`, "latin1");
    } catch {
      // The thread has exited since the listing.
      return "";
    }
  };
  return readdirSync("/proc/self/task")
    .map((id) => statOf(id).split(" (job) ")[1])
    .filter((stat) => stat !== undefined)
    .map((stat) => Number(stat.split(" ")[16]));
}

function poolOf(t: TestContext, idleMs?: number) {
  let died: (message: string) => void = (message) => assert.fail(message);
  const death = new Promise<string>((resolve) => (died = resolve));
  const fatal = (message: string, fields: Readonly<Record<string, unknown>>): void =>
    died(`${message} ${String(fields["error"])}`);
  const jobs = new JobPool({ logger: silentLogger, fatal, ...(idleMs === undefined ? {} : { idleMs }) });
  t.after(() => jobs.close());
  return { jobs, death };
}

const onLinux = { skip: process.platform !== "linux" };

test(
  "threads run at normal priority, and exist from the first job until they have been idle for a while",
  onLinux,
  async (t) => {
    const { jobs } = poolOf(t, 100);
    const check = (): Promise<void> => assert.rejects(jobs.checkSnapshot("/nowhere", position), SnapshotFileError);
    let threads = jobThreads();
    assert.deepEqual(threads, []);
    // On a slow machine the threads may already have exited when they are listed, so retry.
    for (let tries = 0; tries < 100 && threads.length === 0; tries++) {
      await Promise.all([check(), check()]);
      threads = jobThreads();
    }
    assert.deepEqual(new Set(threads), new Set([getPriority()]));
    while (jobThreads().length > 0) await delay(20);
    await check();
  },
);

test("queues jobs when there are more jobs than threads", async (t) => {
  const { jobs } = poolOf(t);
  const checks = Array.from({ length: 12 }, () =>
    assert.rejects(jobs.checkSnapshot("/nowhere", position), /ENOENT|no such file/),
  );
  await Promise.all(checks);
});

test("the death of a job that has the database open is fatal", async (t) => {
  const { jobs, death } = poolOf(t);
  const { port1, port2 } = new MessageChannel();
  jobs.snapshots("/nowhere", port2);
  port1.postMessage({ type: "file", job: 1 });
  assert.match(await death, /a database job failed: snapshots .*ENOENT/);
  port1.close();
});
