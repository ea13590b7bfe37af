/** Runs short scenarios of `npm run bench` on both servers. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { etcdBinaries, packageRoot } from "../support/index.js";
import { runProgram } from "./pair.js";

interface ScenarioJson {
  readonly name: string;
  readonly ours: { readonly cpuUs: number };
  readonly ratios: { readonly cpu: readonly number[] };
  readonly lowerBound: { readonly p50: number } | null;
}

const main = join(packageRoot, "dist", "bench", "load", "main.js");
const skip = (await etcdBinaries()).kind === "skipped" && "Go is missing";

async function bench(...args: string[]): Promise<{ scenarios: ScenarioJson[]; stdout: string; stderr: string }> {
  const short = ["--members=3", "--turns=1", "--seconds=1", "--warmup=0.05"];
  const { code, stdout, stderr } = await runProgram(process.execPath, [main, ...short, ...args], { env: process.env });
  assert.equal(code, 0, stderr);
  const { scenarios } = JSON.parse(stdout.trim().split("\n").at(-1)!) as { scenarios: ScenarioJson[] };
  return { scenarios, stdout, stderr };
}

test("reports idle CPU, the lower bound and the estimated ceiling", { skip }, async () => {
  const { scenarios, stdout } = await bench("--only=idle,put-200,put-100x10");
  const [idle, ordinary, saturated] = scenarios as [ScenarioJson, ScenarioJson, ScenarioJson];
  assert.ok(idle.ours.cpuUs > 0 && idle.ratios.cpu[0]! > 0, stdout);
  assert.ok(ordinary.lowerBound!.p50 > 0, stdout);
  assert.equal(saturated.lowerBound, null);
  assert.match(stdout, /estimated ceiling.*\n.*apply \d/);
});

test("loads a cold cluster over mutual TLS", { skip }, async () => {
  const { scenarios, stderr } = await bench("--only=put-200", "--mutual-tls", "--cold");
  assert.ok(scenarios[0]!.ratios.cpu[0]! > 0);
  assert.doesNotMatch(stderr, /warm-up/);
});

test("starts both clusters before it measures one, so that their idle periods overlap", { skip }, async () => {
  const { stderr } = await bench("--only=put-200", "--after-idle=1");
  assert.match(stderr, /ours × 3: warm-up.*etcd × 3: warm-up.*ours × 3: put.*etcd × 3: put/s);
});

test("the empty pipeline serves puts with and without an apply thread", { skip }, async () => {
  const args = [main, "--page", "--quick", "--only=empty-pipeline", "--turns=1", "--seconds=1", "--warmup=0.05"];
  const { code, stderr } = await runProgram(process.execPath, args, { env: process.env });
  assert.equal(code, 0, stderr);
  const page = readFileSync(join(packageRoot, "bench", "results", "benchmarks.md"), "utf8");
  assert.equal(page.match(/^\| empty pipeline[a-z, ]* \| [\d.]+ \| [\d.]+ × \|/gm)?.length, 4);
});

// It writes the same file as the previous test, so the two must not run concurrently.
test("--page prints the selected figures as Markdown tables", { skip }, async () => {
  const short = ["--turns=1", "--scale=0.02", "--seconds=0.5", "--warmup=0.1", "--content=2000"];
  const parts = ["small-kubernetes", "kubernetes-minutes", "one-member"];
  const args = [main, "--page", `--only=${parts.join()}`, ...short];
  const { code, stdout, stderr } = await runProgram(process.execPath, args, { env: process.env });
  assert.equal(code, 0, stderr);
  assert.deepEqual(stdout.match(/(?<=^## ).*/gm), parts);
  assert.match(stdout, /^\| resident memory when empty, MiB \| [\d.]+ \| [\d.]+ \| [\d.]+ × \|$/m);
  // On a busy machine, the workload ends before its larger sizes.
  const hasEndedEarly = /more than \d+ ms$|time limit reached/m.test(stderr);
  const gaps = stdout.split("\n").filter((line) => line.includes("| – |"));
  assert.deepEqual(hasEndedEarly ? gaps.filter((line) => !/^\| [23],000 nodes/.test(line)) : gaps, []);
});
