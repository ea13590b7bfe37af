/**
 * Sends the same random requests to a real etcd 3.7.5 and to etcd-ts, and compares every field of every response.
 * SEED=<n> replays a run, and OPERATIONS=<n> sets its length (default 4,000, or 10,000 with LONG=1). OURS=<command>
 * tests another program in place of etcd-ts. Comparing the real etcd with itself in this way tests the suite.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import {
  chooseSeed,
  etcdBinaries,
  isReplay,
  ourCommand,
  packageRoot,
  Prng,
  useManyCores,
  type JsonObject,
  isLongRun,
} from "../support/index.js";
import { report, runOperations, runSeed, shrink, type Programs, type RunResult } from "./drive.js";
import { everyHttp } from "./generate-http.js";
import { everyRaw } from "./generate-raw.js";
import type { Operation, RpcName } from "./operation.js";
import { Pair } from "./session.js";

useManyCores();

interface RegressionSeed {
  readonly seed: number;
  readonly operations: number;
}

const operationsDefault = isLongRun() ? 10_000 : 4000;
const shrinkBudgetMs = 90_000;
const seedsFile = join(packageRoot, "test", "conformance", "regression-seeds.json");

const cache = await etcdBinaries();
const ours = ourCommand();
const skip = cache.kind === "skipped" ? cache.reason : false;

const programs = (): Programs => {
  if (cache.kind === "skipped") throw new Error(cache.reason);
  return { etcd: [cache.binaries.etcd], other: ours };
};

const withPair = async <T>(body: (pair: Pair) => Promise<T>, flags: readonly string[] = []): Promise<T> => {
  const { etcd, other: command } = programs();
  const pair = await Pair.start(etcd, command, flags);
  try {
    return await body(pair);
  } finally {
    await pair.close();
  }
};

const readSeeds = (): RegressionSeed[] => JSON.parse(readFileSync(seedsFile, "utf8")) as RegressionSeed[];

/** Saves a seed on which etcd-ts failed, so that later long runs replay it first. */
const keepSeed = (seed: number, operations: number): void => {
  if (process.env["OURS"] !== undefined) return;
  const seeds = readSeeds().filter((one) => one.seed !== seed);
  writeFileSync(seedsFile, `${JSON.stringify([...seeds, { seed, operations }], null, 2)}\n`);
};

const writeShrunk = async (seed: number, result: RunResult, t: TestContext): Promise<void> => {
  const first = result.mismatches[0];
  if (first === undefined || process.env["NO_SHRINK"] !== undefined) return;
  const short = await shrink(programs(), result.operations.slice(0, first.index + 1), shrinkBudgetMs);
  const file = join(tmpdir(), `etcd-ts-conformance-${seed}.json`);
  writeFileSync(file, JSON.stringify(short, null, 2));
  t.diagnostic(`the first mismatch reproduces with ${short.length} operations: ${file}`);
};

const checkSeed = async (t: TestContext, seed: number, operations: number): Promise<void> => {
  const result = await withPair((pair) => runSeed(pair, seed, operations));
  t.diagnostic(`seed ${seed}: ${result.executed} operations, ${JSON.stringify(result.counts)}`);
  t.diagnostic(`etcd returned ${JSON.stringify(result.statuses)}`);
  if (result.mismatches.length === 0) return;
  keepSeed(seed, result.executed);
  const text = result.mismatches.map(report).join("\n");
  process.stdout.write(`SEED=${seed}: ${result.mismatches.length} distinct mismatches\n${text}\n`);
  await writeShrunk(seed, result, t);
  assert.fail(`SEED=${seed} OPERATIONS=${operations}: ${result.mismatches.length} distinct mismatches, listed above`);
};

/** Returns operations that exceed a one-byte quota through every write path, raise the NOSPACE alarm and disarm it. */
const quotaOperations = async (pair: Pair): Promise<Operation[]> => {
  const memberID = await pair.memberId();
  const call = (rpc: RpcName, request: JsonObject): Operation => ({ kind: "grpc", rpc, request });
  const get = (path: string): Operation => ({
    kind: "http",
    method: "GET",
    path,
    headers: {},
    body: "",
    note: "quota",
  });
  const key = "YQ==";
  const writes = [
    call("etcdserverpb.KV/Txn", { success: [{ request_delete_range: { key } }] }),
    call("etcdserverpb.KV/Txn", { success: [{ request_range: { key } }] }),
    call("etcdserverpb.KV/Put", { key }),
    call("etcdserverpb.KV/Put", {}),
    call("etcdserverpb.KV/Txn", { failure: [{ request_put: { key } }] }),
    call("etcdserverpb.KV/Txn", { success: [{ request_txn: { success: [{ request_put: { key } }] } }] }),
    call("etcdserverpb.KV/DeleteRange", { key }),
    call("etcdserverpb.KV/Range", { key }),
    call("etcdserverpb.Maintenance/Alarm", {}),
    call("etcdserverpb.Maintenance/Status", {}),
    call("etcdserverpb.Maintenance/HashKV", {}),
    get("/health"),
    get("/health?exclude=NOSPACE"),
  ];
  const disarm = call("etcdserverpb.Maintenance/Alarm", { action: 2, memberID, alarm: 1 });
  // A client whose write is rejected must see the alarm immediately.
  const rejected = [call("etcdserverpb.KV/Put", { key }), call("etcdserverpb.Lease/LeaseGrant", { ID: 5, TTL: 60 })];
  const raised = rejected.flatMap((write) => [disarm, write, call("etcdserverpb.Maintenance/Status", {})]);
  const repeated = [...raised, ...raised, ...raised];
  const restart = { kind: "restart" } as const;
  return [...writes.slice(0, 2), get("/health"), ...writes, ...repeated, disarm, ...writes, restart, ...writes];
};

test("responds to every kind of bad input as etcd does", { skip }, async () => {
  const operations = [...everyHttp(), ...everyRaw({ prng: new Prng(1), current: 1 })];
  const mismatches = await withPair((pair) => runOperations(pair, operations));
  assert.equal(mismatches.length, 0, mismatches.map(report).join("\n"));
});

test("enforces non-default limits as etcd does", { skip }, async (t) => {
  const limits = { requestBytes: 20_000, txnOps: 5 };
  const seed = chooseSeed();
  process.stdout.write(`conformance, non-default limits: SEED=${seed}\n`);
  const flags = [`--max-request-bytes=${limits.requestBytes}`, `--max-txn-ops=${limits.txnOps}`];
  const result = await withPair((pair) => runSeed(pair, seed, 1000, limits), flags);
  t.diagnostic(`etcd returned ${JSON.stringify(result.statuses)}`);
  assert.equal(result.mismatches.length, 0, `SEED=${seed}\n${result.mismatches.map(report).join("\n")}`);
});

test("rejects writes over the quota, and raises and clears the alarm, as etcd does", { skip }, async () => {
  const mismatches = await withPair(
    (pair) => quotaOperations(pair).then((operations) => runOperations(pair, operations)),
    ["--quota-backend-bytes=1"],
  );
  assert.equal(mismatches.length, 0, mismatches.map(report).join("\n"));
});

if (isLongRun() && !isReplay()) {
  for (const { seed, operations } of readSeeds()) {
    test(`regression seed ${seed}`, { skip }, (t) => checkSeed(t, seed, operations));
  }
}

test("responds to a random sequence as etcd does", { skip }, async (t) => {
  const seed = chooseSeed();
  process.stdout.write(`conformance: SEED=${seed}\n`);
  await checkSeed(t, seed, Number(process.env["OPERATIONS"] ?? operationsDefault));
});
