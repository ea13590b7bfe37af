/**
 * Runs the unmodified Python client aetcd through a fixed sequence of calls (test/e2e/python/probe.py), with a kill -9
 * in the middle. The client must return the same results with etcd-ts as with a real etcd.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { etcdBinaries, Member, ourCommand, packageRoot, pythonWith } from "../support/index.js";
import { startPair, type PairMember } from "./pair.js";
import { aetcdPackages } from "./python/packages.js";

const cache = await etcdBinaries();
const ours = ourCommand();
const skip = cache.kind === "skipped" ? cache.reason : false;

const runProbe = async (python: string, server: PairMember): Promise<string[]> => {
  let { member } = server;
  const lines: string[] = [];
  const probe = join(packageRoot, "test", "e2e", "python", "probe.py");
  const child = spawn(python, [probe, server.endpoint], { stdio: ["pipe", "pipe", "pipe"] });
  let stderr = "";
  child.stderr.on("data", (chunk: Buffer) => (stderr += chunk.toString()));
  child.stdin.on("error", () => {});
  const restart = async (): Promise<void> => {
    await member.kill();
    member = await Member.start(member.options);
    child.stdin.write("started\n");
  };
  try {
    return await new Promise((resolve, reject) => {
      createInterface({ input: child.stdout }).on("line", (line) => {
        lines.push(line);
        if (line === "restart kill") restart().catch(reject);
      });
      child.once("error", reject);
      child.once("close", (code) => {
        if (code === 0) resolve(lines);
        else reject(new Error(`${server.name}: the probe exited with ${String(code)}: ${stderr}`));
      });
    });
  } finally {
    child.kill();
    await member.kill();
  }
};

test("aetcd: keys, transactions, watches, leases, locks, and a kill -9", { skip }, async (t) => {
  if (cache.kind === "skipped") return;
  const environment = await pythonWith(aetcdPackages);
  if (environment.kind === "skipped") {
    t.skip(environment.reason);
    return;
  }
  const pair = await startPair(cache.binaries.etcd, ours);
  try {
    const { python } = environment;
    const [expected, actual] = await Promise.all([pair.etcd, pair.ours].map((server) => runProbe(python, server)));
    assert.ok(expected!.length >= 20, `the probe ran to completion: ${expected!.join("\n")}`);
    assert.deepEqual(actual, expected);
  } finally {
    await pair.stop();
  }
});
