/**
 * Compares the client library with the npm package etcd3 against one etcd-ts member, and the start of the test server
 * with that of etcd. Prints a Markdown table of medians.
 *
 *   npm run bench:client -- --turns 5
 */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { parseArgs, promisify } from "node:util";
import { startEtcd, type StartOptions } from "../../src/testing/index.js";
import { etcdBinaries } from "../../test/support/index.js";
import { median, ratiosOf } from "../load/statistics.js";
import type { CallsResult } from "./calls.js";

/** etcd's first election takes a random time of up to one second, so its median needs many starts. */
const startsPerTurn = 5;

const { values } = parseArgs({ options: { turns: { type: "string", default: "5" } } });
const turns = Number(values.turns);
if (!Number.isInteger(turns) || turns < 1) throw new Error("--turns must be a positive integer");

async function measureCalls(library: string): Promise<CallsResult> {
  await using server = await startEtcd();
  const script = fileURLToPath(new URL("calls.js", import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [script, library, server.endpoints[0]!]);
  return JSON.parse(stdout) as CallsResult;
}

async function measureStart(options: StartOptions): Promise<number> {
  const startMs = performance.now();
  await using _ = await startEtcd(options);
  return performance.now() - startMs;
}

function printRow(
  name: string,
  ours: readonly number[],
  theirs: readonly number[],
  ratios = ratiosOf(ours, theirs),
): void {
  const text = (value: number): string => value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
  const range = ratios.length > 1 ? ` (${text(Math.min(...ratios))}–${text(Math.max(...ratios))})` : "";
  console.log(`| ${name} | ${text(median(ours))} | ${text(median(theirs))} | ${text(median(ratios))}${range} |`);
}

const runs = { "etcd-ts/client": [] as CallsResult[], etcd3: [] as CallsResult[] };
for (let turn = 0; turn < turns; turn++) {
  const order = Object.entries(runs);
  for (const [library, results] of turn % 2 === 0 ? order : order.reverse()) results.push(await measureCalls(library));
}
const compare = (name: string, pick: (result: CallsResult) => number): void =>
  printRow(name, runs["etcd-ts/client"].map(pick), runs.etcd3.map(pick));
console.log("| | etcd-ts/client | etcd3 | ratio |\n|---|--:|--:|--:|");
for (const load of Object.keys(runs.etcd3[0]!.loads)) {
  compare(`${load}: calls per second`, ({ loads }) => loads[load]!.perSecond);
  compare(`${load}: client CPU per call, µs`, ({ loads }) => loads[load]!.cpuMicroseconds);
}
compare("import, ms", ({ importMs }) => importMs);

const etcd = await etcdBinaries();
if (etcd.kind !== "ready") throw new Error(etcd.reason);
const [ours, theirs]: [number[], number[]] = [[], []];
for (let i = 0; i < turns * startsPerTurn; i++) {
  ours.push(await measureStart({}));
  theirs.push(await measureStart({ program: etcd.binaries.etcd }));
}
console.log("\n| | etcd-ts | etcd | ratio of the medians |\n|---|--:|--:|--:|");
printRow("`startEtcd()` until ready, ms", ours, theirs, [median(ours) / median(theirs)]);
