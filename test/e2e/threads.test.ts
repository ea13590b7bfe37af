/** Tests members that GOMAXPROCS sizes for more cores than the machine may have. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { test, type TestContext } from "node:test";
import {
  base64,
  callAt,
  readMetric,
  until,
  useManyCores,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  temporaryDir,
} from "../support/index.js";

useManyCores();

async function start(t: TestContext, env: Record<string, string>, ...wrapper: string[]): Promise<Member> {
  const { path, remove } = await temporaryDir();
  const options = await optionsWithFixedIds([...wrapper, ...ourCommand()], path, longTimeoutFlags);
  const member = Member.launch({ ...options, env: { PATH: process.env["PATH"]!, ...env } });
  t.after(() => member.kill().then(remove));
  await member.ready();
  return member;
}

/** Each of glibc's arenas but the first is an aligned block of 64 MiB, whose unused end is inaccessible. */
function arenasOf({ pid }: Member): number {
  const block = /^\w+[048c]000000-(\w+) rw-p 0+ 00:00 0 *\n\1-\w+[048c]000000 ---p/gm;
  return 1 + (readFileSync(`/proc/${pid}/maps`, "latin1").match(block)?.length ?? 0);
}

test("GOMAXPROCS sets the number of cores and of malloc's arenas, unless MALLOC_ARENA_MAX is set", async (t) => {
  const member = await start(t, { GOMAXPROCS: "6" });
  await member.waitForLog('"max-cpu-set":6');
  assert.equal(arenasOf(member), 6);
  assert.equal(arenasOf(await start(t, { GOMAXPROCS: "6", MALLOC_ARENA_MAX: "2" })), 2);
});

/** Returns the CPU time of each edge thread. */
function edgeTimes({ pid }: Member): string[] {
  const read = (id: string, file: string): string => readFileSync(`/proc/${pid}/task/${id}/${file}`, "latin1");
  return readdirSync(`/proc/${pid}/task`)
    .filter((id) => read(id, "comm") === "edge\n")
    .map((id) => read(id, "schedstat"));
}

test("a member for two cores has one edge thread", async (t) => {
  assert.equal(edgeTimes(await start(t, { GOMAXPROCS: "2" })).length, 1);
});

test("a member reports the CPU time of each thread that handles writes, its cores and its memory", async (t) => {
  const member = await start(t, { GOMAXPROCS: "4" });
  const text = await (await fetch(`http://127.0.0.1:${member.port}/metrics`)).text();
  const threads = Array.from(
    text.matchAll(/^etcd_ts_thread_cpu_seconds_total.*thread="(\w+)".* [\d.]+$/gm),
    ([, name]) => name,
  );
  assert.deepEqual([...new Set(threads)].sort(), ["apply", "edge", "main", "wal"]);
  assert.equal(threads.filter((name) => name === "edge").length, edgeTimes(member).length);
  const read = (name: string): Promise<number> => readMetric(member.port, name);
  const [used, resident] = [await read("etcd_ts_memory_bytes"), await read("process_resident_memory_bytes")];
  assert.ok(used > 0 && used < resident && used < (await read("etcd_ts_memory_max_bytes")));
  assert.ok((await read("etcd_ts_cpu_cores")) <= availableParallelism());
});

test("a member for many cores spreads even short connections over all its edge threads", async (t) => {
  const member = await start(t, {});
  const before = edgeTimes(member);
  assert.ok(before.length > 1);
  await until(async () => {
    await callAt(member.port, "Maintenance/Status", {});
    return edgeTimes(member).every((time, thread) => time !== before[thread]);
  }, "every edge thread has run");
  assert.ok(Number.isFinite(await readMetric(member.port, "etcd_ts_shared_lock_seconds_total")));
});

test("JSON watchers on all edge threads get an event, also those that have no socket to the HTTP thread", async (t) => {
  // This limit allows fewer than 30 such sockets.
  const member = await start(t, {}, "/bin/sh", "-c", 'ulimit -n 1024 && exec "$0" "$@"');
  assert.ok(edgeTimes(member).length > 1);
  const key = base64("watched");
  const request = { method: "POST", body: JSON.stringify({ create_request: { key } }) };
  const watchers: Response[] = [];
  while (watchers.length < 45) watchers.push(await fetch(`http://127.0.0.1:${member.port}/v3/watch`, request));
  await callAt(member.port, "KV/Put", { key });
  for (const { body } of watchers) {
    let text = "";
    for await (const chunk of body!.pipeThrough(new TextDecoderStream())) if ((text += chunk).includes(key)) break;
    assert.match(text, /"events"/);
  }
});
