/**
 * Sends the same random requests to a three-member etcd cluster and a three-member etcd-ts cluster, and compares every
 * field of every response. The seed chooses the member that receives each request.
 * SEED=<n> replays a run, and OPERATIONS=<n> sets its length.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { chooseSeed, etcdBinaries, ourCommand } from "../support/index.js";
import { ClusterPair } from "./cluster-pair.js";
import { report, runSeed } from "./drive.js";

const operations = Number(process.env["OPERATIONS"] ?? 600);
const triesMax = 3;

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;

/**
 * Returns a report of the mismatches, which is empty if there are none. Returns null if the run is inconclusive because
 * a leader changed.
 */
async function compare(t: TestContext, seed: number): Promise<string | null> {
  if (cache.kind === "skipped") throw new Error(cache.reason);
  const pair = await ClusterPair.start([cache.binaries.etcd], ourCommand(), seed);
  try {
    const { mismatches, counts, statuses } = await runSeed(pair, seed, operations);
    t.diagnostic(`${JSON.stringify(counts)}, etcd returned ${JSON.stringify(statuses)}`);
    if (mismatches.length === 0) return "";
    return (await pair.haveKeptLeaders()) ? `${mismatches.map(report).join("\n")}\n${pair.otherLog()}` : null;
  } finally {
    await pair.close();
  }
}

test("every member of a cluster responds as in an etcd cluster", { skip }, async (t) => {
  const seed = chooseSeed();
  process.stdout.write(`conformance of clusters: SEED=${seed}\n`);
  let found: string | null = null;
  for (let tries = 0; found === null && tries < triesMax; tries++) found = await compare(t, seed);
  assert.notEqual(found, null, `SEED=${seed}: the leader changed in every attempt`);
  assert.equal(found, "", `SEED=${seed} OPERATIONS=${operations}\n${found}`);
});
