/**
 * Runs the unmodified Go client library through fixed scenarios (test/e2e/clientv3/). It must return the same results
 * from etcd-ts as from a real etcd. One scenario makes the calls of a kube-apiserver, and another runs while the server
 * is killed and restarted.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { etcdBinaries, clientv3Program, Member, ourCommand } from "../support/index.js";
import { runProgram, startPair, type PairMember } from "./pair.js";

const cache = await etcdBinaries();
const ours = ourCommand();
const skip = cache.kind === "skipped" ? cache.reason : false;

/** The scenarios, each with the minimum number of lines that a complete run prints. */
const scenarios: Readonly<Record<string, { readonly about: string; readonly linesMin: number }>> = {
  kv: { about: "puts, gets, ranges, txns, deletes and errors", linesMin: 70 },
  kubernetes: { about: "the calls that a kube-apiserver makes", linesMin: 70 },
  concurrency: { about: "sessions, mutexes, elections and STM", linesMin: 24 },
  wrappers: { about: "namespaces, ordering, leasing, mirrors and snapshots", linesMin: 9 },
};

const linesOf = async (probe: string, scenario: string, side: PairMember): Promise<string[]> => {
  const { stdout, stderr, code } = await runProgram(probe, [scenario, side.endpoint]);
  assert.equal(code, 0, `${side.name}: ${stdout.slice(-2000)}${stderr}`);
  return stdout.trimEnd().split("\n");
};

for (const [scenario, { about, linesMin }] of Object.entries(scenarios)) {
  test(`clientv3, ${scenario}: same results as with etcd for ${about}`, { skip }, async (t) => {
    if (cache.kind === "skipped") return;
    const probe = await clientv3Program();
    if (probe === null) {
      t.skip("skipped: Go is missing");
      return;
    }
    const pair = await startPair(cache.binaries.etcd, ours);
    try {
      const [expected, actual] = await Promise.all(
        [pair.etcd, pair.ours].map((side) => linesOf(probe, scenario, side)),
      );
      t.diagnostic(`${expected!.length} lines`);
      assert.ok(expected!.length >= linesMin, "the probe ran the whole scenario");
      assert.deepEqual(actual, expected);
    } finally {
      await pair.stop();
    }
  });
}

/** Runs the scenario that requests server restarts. Returns the lines that it printed and the last server process. */
const acrossRestarts = (probe: string, side: PairMember): Promise<{ lines: string[]; member: Member }> =>
  new Promise((resolve, reject) => {
    let { member } = side;
    const lines: string[] = [];
    const child = spawn(probe, ["restarts", side.endpoint], { stdio: ["pipe", "pipe", "inherit"] });
    child.stdin.on("error", () => {});
    const restart = async (how: string): Promise<void> => {
      if (how === "kill") await member.kill();
      else await member.stop();
      member = await Member.start(member.options);
      child.stdin.write("started\n");
    };
    createInterface({ input: child.stdout }).on("line", (line) => {
      lines.push(line);
      if (line.startsWith("restart ")) restart(line.slice("restart ".length)).catch(reject);
    });
    child.once("error", reject);
    child.once("close", () => resolve({ lines, member }));
  });

test("clientv3, restarts: watches, leases, locks and elections survive SIGKILL and SIGTERM", { skip }, async (t) => {
  if (cache.kind === "skipped") return;
  const probe = await clientv3Program();
  if (probe === null) {
    t.skip("skipped: Go is missing");
    return;
  }
  const pair = await startPair(cache.binaries.etcd, ours);
  const restarted: Member[] = [];
  try {
    for (const side of [pair.etcd, pair.ours]) {
      const { lines, member } = await acrossRestarts(probe, side);
      restarted.push(member);
      assert.deepEqual(
        lines,
        [
          "restart kill",
          "restart term",
          "every event once: true true",
          "lease 10 true 1",
          "the session lives",
          "proclaim ok",
          "the waiter got the lock ok",
        ],
        side.name,
      );
    }
  } finally {
    for (const member of restarted) await member.kill();
    await pair.stop();
  }
});
