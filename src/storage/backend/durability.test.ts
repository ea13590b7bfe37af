/**
 * Durability tests: killing the process at any moment leaves only whole entries, `flushedIndex` advances only after the
 * kernel has confirmed the flush, and a failed flush is reported. The last two use strace to observe system calls and
 * inject errors, and are skipped if it is not installed.
 */
import assert from "node:assert/strict";
import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFileSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { extendedTest, test } from "../../platform/base/test-tier.test-support.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { Bucket, emptyRecordView, LmdbBackend, lmdbBackendDefaults, type LmdbBackendOptions } from "./index.js";

const thisFile = fileURLToPath(import.meta.url);
const role = process.env["BACKEND_TEST_ROLE"];
const hasStrace = spawnSync("strace", ["-o", "/dev/null", "true"]).status === 0;
const rounds = 8;

function openIn(directory: string, options: Partial<LmdbBackendOptions> = {}): LmdbBackend {
  const onFatal = (error: Error): void => console.log(`fatal ${error.message}`);
  return LmdbBackend.open({ dbPath: join(directory, "lmdb"), ...lmdbBackendDefaults, onFatal, ...options });
}

/** Writes entry n: the records (n + 1).0 and (n + 1).1, and the value n in the lease bucket. */
function writeEntry(backend: LmdbBackend, n: number): void {
  for (let sub = 0; sub < 2; sub++) {
    const at = backend.beginRecord(n + 1, sub, sub === 1, 200);
    backend.recordBlock.fill(n & 255, at, at + 100);
    backend.endRecord(at + 100);
  }
  backend.put(Bucket.Lease, Uint8Array.of(1), Buffer.from(String(n)));
  backend.endEntry(n, 1 + (n >> 10));
}

/** Writes entries until the process is killed, and prints each flushed index. */
async function writeForEver(): Promise<void> {
  const backend = openIn(process.env["BACKEND_TEST_DIR"]!, {
    transactionChangesMax: 100,
    batchIntervalMs: 3,
    onCommit: (report) => console.log(`flushed ${report.flushedIndex}`),
  });
  for (let n = backend.consistentIndex + 1; ;) {
    for (let i = 0; i < 20; i++) writeEntry(backend, n++);
    await new Promise((resolve) => setImmediate(resolve));
    if (backend.isFull) await backend.waitForCapacity();
  }
}

/** Commits ten times, and writes a marker before and after each flush so that it can be found in the trace. */
async function writeMarked(): Promise<void> {
  const backend = openIn(process.env["BACKEND_TEST_DIR"]!, { batchIntervalMs: 60_000 });
  for (let n = 1; n <= 10; n++) {
    writeEntry(backend, n);
    writeSync(1, `begin ${n}\n`);
    try {
      await backend.flush();
    } catch (error) {
      writeSync(1, `rejected ${n} ${(error as Error).message}\n`);
      process.kill(process.pid, "SIGKILL");
    }
    writeSync(1, `flushed ${n}\n`);
  }
  await backend.close();
}

function spawnWriter(kind: string, dir: string, trace: readonly string[] = []): ChildProcess {
  // strace counts calls per thread, so use a single pool thread.
  const pool = trace.length > 0 ? { UV_THREADPOOL_SIZE: "1" } : {};
  const environment = { ...process.env, ...pool, BACKEND_TEST_ROLE: kind, BACKEND_TEST_DIR: dir };
  const [command, ...rest] = [...trace, process.execPath, thisFile];
  return spawn(command!, rest, { env: environment, stdio: ["ignore", "pipe", "inherit"] });
}

/** Asserts that the directory holds the state as of some entry, at or after `flushed`. */
function assertWholeEntries(dir: string, flushed: number): Promise<void> {
  const backend = openIn(dir);
  const index = backend.consistentIndex;
  assert.ok(index >= flushed, `entry ${flushed} was flushed, but the consistent index is ${index}`);
  assert.equal(backend.term, 1 + (index >> 10));
  assert.equal(Buffer.from(backend.get(Bucket.Lease, Uint8Array.of(1))!).toString(), String(index));
  const view = emptyRecordView();
  for (const n of [1, (index + 1) >> 1, index]) {
    assert.ok(backend.readRecord(n + 1, 0, false, view), `record of entry ${n} at ${index}`);
    assert.equal(view.end - view.start, 100);
    assert.equal(view.bytes[view.start], n & 255);
    assert.ok(backend.readRecord(n + 1, 1, true, view), `tombstone of entry ${n} at ${index}`);
  }
  assert.ok(!backend.readRecord(index + 2, 0, false, view), "found a record beyond the consistent index");
  return backend.close();
}

async function killedLeavesWholeEntries(dir: string): Promise<void> {
  let flushed = 0;
  for (let round = 0; round < rounds; round++) {
    const writer = spawnWriter("writeForEver", dir);
    const goal = flushed + 500 + round * 700;
    for await (const line of createInterface({ input: writer.stdout! })) {
      flushed = Math.max(flushed, Number(line.split(" ")[1]));
      if (flushed >= goal) writer.kill("SIGKILL");
    }
    await assertWholeEntries(dir, flushed);
  }
}

/** Reduces the trace to a list of the relevant events. */
function traceEvents(path: string): string[] {
  const events: string[] = [];
  for (const line of readFileSync(path, "utf8").split("\n")) {
    const mark = /write\(1, "(begin|flushed) (\d+)/.exec(line);
    if (mark !== null) events.push(`${mark[1]} ${mark[2]}`);
    else if (/fdatasync\(.*= 0$/.test(line)) events.push("synced");
    else if (/pwrite64\(\d+, .*, 128, 2088\)/.test(line)) events.push("meta");
  }
  return events;
}

async function flushedFollowsSync(dir: string): Promise<void> {
  const trace = join(dir, "trace");
  // With -z, a call is printed whole when it has succeeded, and is not split by those of other threads.
  const writer = spawnWriter("writeMarked", dir, [
    "strace",
    "-fz",
    "-e",
    "trace=fdatasync,pwrite64,write",
    "-o",
    trace,
  ]);
  writer.stdout!.resume();
  assert.deepEqual(await once(writer, "exit"), [0, null]);
  const events = traceEvents(trace);
  for (let n = 1; n <= 10; n++) {
    const between = events.slice(events.indexOf(`begin ${n}`) + 1, events.indexOf(`flushed ${n}`));
    const synced = between.indexOf("synced");
    assert.ok(synced >= 0, `no fdatasync before entry ${n} was reported as flushed: ${between.join(", ")}`);
    assert.ok(
      between.indexOf("meta", synced) > synced,
      `the flushed meta page of entry ${n} was not written after the fdatasync`,
    );
  }
}

async function failedCallIsFatal(dir: string, inject: string, expected: RegExp): Promise<void> {
  await openIn(dir).close(); // create the files before any error is injected
  const writer = spawnWriter("writeMarked", dir, ["strace", "-f", "-o", "/dev/null", "-e", `inject=${inject}`]);
  const lines: string[] = [];
  for await (const line of createInterface({ input: writer.stdout! })) lines.push(line);
  assert.match(lines.find((line) => line.startsWith("fatal")) ?? "nothing", expected);
  const last = lines.at(-1)!;
  assert.match(last, /^rejected \d+/);
  assert.ok(!lines.includes(`flushed ${last.split(" ")[1]}`));
  const flushed = lines.filter((line) => line.startsWith("flushed")).length;
  await assertWholeEntries(dir, flushed);
}

function withTemporaryDir(run: (dir: string) => Promise<void>): () => Promise<void> {
  return async () => {
    const dir = createTemporaryDir();
    try {
      await run(dir);
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  };
}

if (role === "writeForEver") await writeForEver();
else if (role === "writeMarked") await writeMarked();
else {
  const skip = hasStrace ? false : "strace is not installed";
  test("kill -9 leaves whole entries and loses nothing that was flushed", withTemporaryDir(killedLeavesWholeEntries));
  extendedTest(
    "reports a flush only after fdatasync and the meta page write",
    { skip },
    withTemporaryDir(flushedFollowsSync),
  );
  extendedTest(
    "a failed flush is fatal",
    { skip },
    withTemporaryDir((dir) => failedCallIsFatal(dir, "fdatasync:error=EIO:when=4+", /EIO/)),
  );
  // EPERM is 1, which is also the status that lmdb passes when a transaction becomes visible.
  extendedTest(
    "a file that is no longer writable is fatal, and the error explains why",
    { skip },
    withTemporaryDir((dir) => failedCallIsFatal(dir, "writev:error=EPERM:when=7+", /EPERM: .*is no longer writable/)),
  );
  // Each of the ten commits writes pages with lseek and writev, then the meta page and the flushed meta page with
  // pwrite64.
  for (const inject of [
    "writev:error=ENOSPC:when=7+",
    "pwrite64:error=ENOSPC:when=9+",
    "pwrite64:error=ENOSPC:when=10+",
  ]) {
    const run = withTemporaryDir((dir) => failedCallIsFatal(dir, inject, /ENOSPC|EIO|MDB_PANIC|No space/));
    extendedTest(`a full disk is fatal: ${inject}`, { skip }, run);
  }
}
