/** Tests `npm run bench -- --endpoints` against a cluster that other applications use. */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { base64, Cluster, ourCommand, packageRoot, until, type ClusterMember } from "../support/index.js";
import { underStrace } from "./cluster/faults.js";
import { runOwnEtcdctl } from "./own-etcdctl.js";
import { runProgram } from "./pair.js";
import { programPath } from "./tools/harness.js";

const bench = join(packageRoot, "dist", "bench", "load", "main.js");
const prefix = "etcd-ts-bench/";

let cluster: Cluster;
let member: ClusterMember;

beforeEach(async () => {
  cluster = await Cluster.start([ourCommand()]);
  [member] = cluster.members as [ClusterMember];
});
afterEach(() => cluster.stop());

interface Run {
  readonly child: ChildProcess;
  readonly output: () => string;
  readonly exited: Promise<unknown[]>;
}

function load(...args: string[]): Run {
  const endpoint = `--endpoints=127.0.0.1:${member.clientPort}`;
  const child = spawn(process.execPath, [bench, endpoint, "--only=put-100x10", "--warmup=0.1", ...args], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  let text = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (text += chunk.toString()));
  return { child, output: () => text, exited: once(child, "close") };
}

const count = async (key: string, end: string): Promise<number> =>
  Number((await member.call("KV/Range", { key: base64(key), range_end: base64(end), count_only: true }))["count"] ?? 0);
const written = (): Promise<number> => count(prefix, "etcd-ts-bench0");

const put = (key: string): Promise<unknown> => member.call("KV/Put", { key: base64(key), value: base64("kept") });
const readFirstRevision = (): Promise<unknown> => member.call("KV/Range", { key: base64("mine"), revision: "1" });

describe("an empty cluster", () => {
  test("gets no tuning advice, and the error is named, if requests fail", async () => {
    const args = [`--endpoints=127.0.0.1:${member.clientPort}`, "rate", "set", prefix, "100"];
    assert.equal((await runOwnEtcdctl(args)).stderr, "");
    const { output, exited } = load("--quick", "--tune", "--seconds=0.3");
    await exited;
    assert.match(output(), /^In put-100x10, [\d,]+ failed: Unknown: etcdserver: too many requests/m);
    assert.match(output(), /There is no tuning advice/);
    assert.doesNotMatch(output(), /Recommended|ETCD_/);
  });

  test("with a slow disk gets the same verdict as from doctor and disk-check", async () => {
    const onSlowDisk = (...command: string[]): readonly string[] =>
      underStrace(command, "-e", "inject=fdatasync:delay_exit=20000");
    const verdict = /the p99 of WAL syncs exceeds etcd's limit of 10 ms/;
    await member.member!.stop();
    await member.launch(onSlowDisk(...ourCommand()), "").ready();
    const { exited, output } = load("--seconds=2");
    await exited;
    assert.match(output(), verdict);
    assert.match(output(), /members with a slow disk\W+1\W+0\W+not met/);
    assert.match((await runOwnEtcdctl([`--endpoints=127.0.0.1:${member.clientPort}`, "doctor"])).stdout, verdict);
    const check = ["disk-check", `--data-dir=${member.member!.options.dataDir}-new`, "--duration=4s"];
    const [strace, ...args] = onSlowDisk(programPath("etcdutl"), ...check);
    assert.match((await runProgram(strace!, args)).stdout.replaceAll(/\s+/g, " "), verdict);
  });

  test("does not meet the disk budget with too few syncs for a verdict", async () => {
    const { exited, output } = load("--only=put-200", "--seconds=0.3");
    assert.deepEqual(await exited, [0, null], output());
    assert.doesNotMatch(output(), /members with a slow disk\W+0/);
  });

  test("is compacted after the run", async () => {
    const { exited, output } = load("--seconds=2");
    assert.deepEqual(await exited, [0, null], output());
    await assert.rejects(readFirstRevision(), /compacted/);
  });

  test("keeps the history of another client's deleted keys", async () => {
    await put("mine");
    await member.call("KV/DeleteRange", { key: base64("mine") });
    const { exited, output } = load("--only=put-200", "--seconds=0.3");
    assert.deepEqual(await exited, [0, null], output());
    await readFirstRevision();
  });

  test("keeps its history if another client writes during the run", async () => {
    const { exited, output } = load("--only=put-200", "--seconds=2");
    await until(async () => (await written()) > 2, "the load has started");
    await put("mine");
    assert.deepEqual(await exited, [1, null], output());
    assert.match(output(), /history remains.*another client/s);
    await readFirstRevision();
  });

  for (const end of ["kill", "stop"] as const)
    test(`causes a short error, and is cleaned up, if it restarts after a ${end} during the run`, async () => {
      const { exited, output } = load("--only=put-200", "--seconds=600");
      await until(async () => (await written()) > 2, "the load has started");
      await member.member![end]();
      await member.relaunch().ready();
      assert.deepEqual(await exited, [1, null], output());
      assert.doesNotMatch(output(), /panicked|measure-ms|\ufffd/);
      assert.equal(await written(), 0);
    });
});

describe("a cluster with a small quota", () => {
  const largeValues = ["--value=200000", "--seconds=600", "--keys=100"];

  beforeEach(async () => {
    await cluster.stop();
    cluster = await Cluster.start([ourCommand()], ["--quota-backend-bytes=30000000"]);
    [member] = cluster.members as [ClusterMember];
  });

  test("is measured repeatedly with large values, without an alarm", async () => {
    for (let run = 0; run < 2; run++) {
      const { exited, output } = load("--only=put-1x1,put-100x10", ...largeValues);
      assert.deepEqual(await exited, [0, null], output());
      assert.match(output(), /failed requests\W+0\W.*to stay below the quota: put-1x1, put-100x10/s);
    }
    await put("mine");
  });

  test("causes an error if its data leaves no room for a measurement", async () => {
    for (let i = 0; i < 18; i++) await member.put("mine", "a".repeat(1e6));
    await until(async () => Number((await member.status())["dbSizeInUse"]) > 18e6, "the data is committed");
    const { exited, output } = load("--yes", ...largeValues);
    assert.deepEqual(await exited, [1, null], output());
    assert.match(output(), /too close to its quota.*etcdctl compact/);
    await readFirstRevision();
  });
});

test("a run that cannot produce its report fails before the load", async () => {
  for (const [option, message] of [
    ["--only=follower-1x1", /none of the selected scenarios/],
    [`--compare=${bench}`, /is not a page that --html has written/],
    [`--html=${bench}/report.html`, /ENOTDIR/],
  ] as const) {
    const { exited, output } = load(option);
    assert.deepEqual(await exited, [1, null], output());
    assert.match(output(), message);
  }
  assert.equal(await member.put("mine", ""), "2");
});

describe("a running cluster", () => {
  beforeEach(() => put("mine"));

  test("keeps another client's key under the benchmark's prefix", async () => {
    for (const name of ["mine", "2024-results", "000000000001-mine"]) await put(`${prefix}${name}`);
    const { exited, output } = load("--yes", "--seconds=2");
    assert.deepEqual(await exited, [0, null], output());
    assert.match(output(), /holds 4 keys/);
    assert.equal(await written(), 3);
  });

  test("is not benchmarked without --yes if it holds other data", async () => {
    const { exited, output } = load();
    assert.deepEqual(await exited, [1, null], output());
    assert.match(output(), /holds 1 key that the benchmark did not write.*--yes/s);
  });

  test("is benchmarked, gets a diagnosis, and keeps only its original data", async () => {
    const { exited, output } = load("--yes", "--seconds=2");
    assert.deepEqual(await exited, [0, null], output());
    assert.match(output(), /backend commit.*failed requests\W+0\W+0\W+met.*Put throughput is limited by/s);
    assert.equal(await written(), 0);
    assert.equal(await count("\0", "\0"), 1);
  });

  test("keeps only its original data after Ctrl-C", async () => {
    const { child, exited, output } = load("--yes", "--seconds=600");
    await until(async () => (await written()) > 100, "the load has started");
    child.kill("SIGINT");
    // npm forwards the signal, so the process receives it twice.
    child.kill("SIGINT");
    assert.deepEqual(await exited, [null, "SIGINT"], output());
    assert.equal(await written(), 0);
    assert.equal(await count("\0", "\0"), 1);
  });
});
