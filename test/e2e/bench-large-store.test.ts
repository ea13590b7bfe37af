/** Runs `npm run bench -- --large-store` on tiny stores. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { etcdBinaries, packageRoot, temporaryDirOf, skipUnlessLong } from "../support/index.js";
import { runProgram } from "./pair.js";

interface Result {
  readonly part: string;
  readonly system: string;
  readonly readings: Readonly<Record<string, number>>;
}

const main = join(packageRoot, "dist", "bench", "load", "main.js");
const skip = (await etcdBinaries()).kind === "skipped" && "Go is missing";
const longOnly = { skip: skip || skipUnlessLong };

async function bench(...args: string[]): Promise<{ results: Result[]; stdout: string; stderr: string }> {
  const all = [main, "--large-store", "--turns=1", "--seconds=1.5", "--warmup=0.2", "--rate=300", ...args];
  // Go finds its caches through the environment.
  const { code, stdout, stderr } = await runProgram(process.execPath, all, { env: process.env });
  assert.equal(code, 0, stderr);
  const { results } = JSON.parse(stdout.trim().split("\n").at(-1)!) as { results: Result[] };
  return { results, stdout, stderr };
}

test("measures latency by phase on both servers, and reuses a store for a restart", longOnly, async (t) => {
  const dir = temporaryDirOf(t);
  const [store, slowFile] = [[`--stores=${dir}`, "--size=0.03"], join(dir, "slow")] as const;
  const { results, stdout, stderr } = await bench(
    ...store,
    "--only=latency",
    `--slow-file=${slowFile}`,
    "--slow-ms=0.01",
  );
  assert.match(stderr, /filled/);
  assert.deepEqual(
    results.map(({ system }) => system),
    ["ours", "etcd"],
  );
  let updates = 0;
  for (const { readings } of results) {
    const durations = ["list", "compaction", "snapshot", "defragmentation"].map((name) => `${name}: duration, s`);
    for (const label of [...durations, "window: p99, ms", "CPU per update, µs", "watch events"])
      assert.ok(readings[label]! > 0, label);
    assert.ok(readings["file size, MB"]! > 30);
    assert.ok(readings["watch events without a previous value"]! < readings["watch events"]!);
    updates += readings["all with defragmentation: updates"]!;
  }
  assert.equal(readFileSync(slowFile, "utf8").match(/"phase"/g)?.length, updates);
  assert.match(readFileSync(slowFile, "utf8"), /"control":"(sleep|sync)"/);
  assert.match(stdout, /^\| p99 with 0.03 GB, 1 member, relative to etcd \| [\d.]+ × \|/m);

  const restart = await bench(...store, "--only=restart", "--systems=ours");
  assert.doesNotMatch(restart.stderr, /filled/);
  assert.ok(restart.results[0]!.readings["cold restart, s"]! > 0);
});

test("measures every goal, and the effect of compression", longOnly, async () => {
  const { results, stdout, stderr } = await bench("--size=0.02,0.06", "--steps=2", "--step-seconds=1.5");
  const goals = stdout.split("| goal |")[1]!.match(/ × /g);
  assert.equal(goals?.length, stderr.includes("skipped memory-limit") ? 7 : 8, stdout);
  const sizeOf = (system: string): number =>
    results.find((each) => each.part === "pods" && each.system === system)!.readings["file size, MB"]!;
  assert.ok(sizeOf("ours, compressed") < sizeOf("ours"));
});
