/** Runs short scenarios of `npm run bench` on both servers. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { etcdBinaries, packageRoot } from "../support/index.js";
import { runProgram } from "./pair.js";

interface ScenarioJson {
  readonly name: string;
  readonly ours: { readonly cpuUs: number };
  readonly ratios: { readonly cpu: readonly number[] };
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

test("reports idle CPU and the estimated ceiling", { skip }, async () => {
  const { scenarios, stdout } = await bench("--only=idle,put-100x10");
  const [idle] = scenarios as [ScenarioJson];
  assert.ok(idle.ours.cpuUs > 0 && idle.ratios.cpu[0]! > 0, stdout);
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

test("--page prints the selected figures as Markdown tables", { skip }, async () => {
  const short = ["--turns=1", "--scale=0.02", "--seconds=0.5", "--warmup=0.1", "--content=2000"];
  const parts = ["one-member"];
  const args = [main, "--page", `--only=${parts.join()}`, ...short];
  const { code, stdout, stderr } = await runProgram(process.execPath, args, { env: process.env });
  assert.equal(code, 0, stderr);
  assert.deepEqual(stdout.match(/(?<=^## ).*/gm), parts);
  assert.match(stdout, /^\| resident memory when empty, MiB \| [\d.]+ \| [\d.]+ \| [\d.]+ × \|$/m);
  assert.doesNotMatch(stdout, /\| – \|/);
});
