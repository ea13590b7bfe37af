/** Runs `etcd-bench --kubernetes` with a few nodes against etcd-ts and etcd. */
import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import {
  base64,
  Cluster,
  etcdTest,
  extendedTest,
  freePorts,
  ourCommand,
  packageRoot,
  skipUnlessLong,
  temporaryDirOf,
  testWithBoth,
  until,
  type ClusterMember,
} from "../support/index.js";

const long = { skip: skipUnlessLong };

interface Trial {
  readonly nodes: number;
  readonly stop: unknown;
  readonly phases: { members: { thread: unknown; cpuShare: number | null }[] }[];
  readonly verifiedEvents: number;
  readonly compactionSeconds: number;
  readonly peak: { memory: number };
}

/** The last line of the output. */
interface Run {
  readonly verdict: { passedNodes: number; sentences: [string, string]; estimate: { quotaBytes: number } };
  readonly setup: { members: { server: string }[] };
  readonly trials: Trial[];
}

interface Result {
  /** The exit code, or the signal. */
  readonly exit: number | string;
  readonly output: string;
  readonly json: () => Run;
}

function bench(
  endpoint: number,
  ...args: string[]
): { child: ChildProcess; says: RegExp["test"]; result: Promise<Result> } {
  const program = join(packageRoot, "dist", "bench", "load", "etcd-bench.js");
  const common = ["--kubernetes", `--endpoints=127.0.0.1:${endpoint}`, "--dial-timeout=30s", "--warmup=0.1"];
  const child = spawn(process.execPath, [program, ...common, "--seconds=0.5", ...args]);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  const json = (): Run => JSON.parse(/^\{"bench".*/m.exec(output)![0]) as Run;
  const result = once(child, "close").then(([code, signal]) => ({ exit: (code ?? signal) as number, output, json }));
  return { child, says: (text) => output.includes(text), result };
}

async function startMember(t: TestContext, command: readonly string[], ...flags: string[]): Promise<ClusterMember> {
  const cluster = await Cluster.start([command], ["--unsafe-no-fsync", ...flags]);
  t.after(() => cluster.stop());
  return cluster.members[0]!;
}

/** Asserts that the member has no alarm, no lease, and this number of keys. */
async function assertClean(member: ClusterMember, keys: number): Promise<void> {
  const { count } = await member.call("KV/Range", { key: base64("\0"), range_end: base64("\0"), count_only: true });
  const { leases } = await member.call("Lease/LeaseLeases");
  const { alarms } = await member.call("Maintenance/Alarm");
  assert.deepEqual([Number(count ?? 0), leases ?? [], alarms ?? []], [keys, [], []]);
}

const readFirstRevision = (member: ClusterMember): Promise<unknown> =>
  member.call("KV/Range", { key: base64("mine"), revision: "1" });

testWithBoth("measures a size that fits the quota instead of one that does not, and cleans up", async (t, { etcd }) => {
  const member = await startMember(t, [etcd], "--quota-backend-bytes=50000000");
  const page = join(temporaryDirOf(t), "report.html");
  const { exit, output, json } = await bench(member.clientPort, "--nodes=5000", `--html=${page}`).result;
  assert.equal(exit, 1, output);
  const { verdict, setup, trials } = json();
  const [{ nodes, stop, phases, verifiedEvents, compactionSeconds, peak }] = trials as [Trial];
  assert.deepEqual([trials.length, nodes, stop], [1, 39, null], output);
  assert.ok(phases.length === 3 && verifiedEvents >= 20 && compactionSeconds > 0 && peak.memory > 0, output);
  assert.ok(verdict.estimate.quotaBytes > 3e9 && verdict.estimate.quotaBytes < 7e9, output);
  const { thread, cpuShare } = phases[1]!.members[0]!;
  assert.equal(typeof cpuShare, "number");
  assert.equal(thread !== null, setup.members[0]!.server.startsWith("etcd-ts"));
  // On a busy machine, the smaller size can miss a latency limit.
  assert.match(verdict.sentences[0], verdict.passedNodes > 0 ? /the quota runs out first/ : /: at 39 nodes, /);
  assert.ok(readFileSync(page, "utf8").includes(verdict.sentences.join(" ")));
  await assertClean(member, 0);
  const second = await bench(member.clientPort, "--nodes=10", "--member-quota=0.001").result;
  assert.match(second.output, /too little room|too close to its quota/, "its own history needs no --yes");
  await member.put("mine", "deleted");
  await member.call("KV/DeleteRange", { key: base64("mine") });
  const third = await bench(member.clientPort, "--nodes=10").result;
  assert.match(third.output, /holds the history of deleted keys.*--yes/);
  assert.equal(third.exit, 1);
});

extendedTest("does not compact if it runs no load", async (t) => {
  const member = await startMember(t, ourCommand());
  await member.put("mine", "kept");
  const { output } = await bench(member.clientPort, "--nodes=10", "--member-quota=0.001", "--yes").result;
  assert.match(output, /too little room/);
  await readFirstRevision(member);
  await assertClean(member, 1);
});

extendedTest("needs --yes to compact other data, and keeps that data", async (t) => {
  const member = await startMember(t, ourCommand());
  await member.put("etcd-ts-bench/2024-results", "kept");
  const refused = await bench(member.clientPort, "--nodes=40").result;
  assert.equal(refused.exit, 1);
  assert.match(refused.output, /holds 1 key that the benchmark did not write.*--yes/);
  assert.equal(await member.put("etcd-ts-bench/0/pods/namespace-1/object-0-1.mine", "kept"), "3");
  await readFirstRevision(member);
  const { exit, output, json } = await bench(member.clientPort, "--nodes=40", "--yes").result;
  assert.deepEqual([exit, json().trials[0]!.stop], [json().verdict.passedNodes === 40 ? 0 : 1, null], output);
  await assert.rejects(readFirstRevision(member), /compacted/);
  await assertClean(member, 2);
});

extendedTest("does not compact if other data appears during the run", long, async (t) => {
  const member = await startMember(t, ourCommand());
  const { child, says, result } = bench(member.clientPort, "--nodes=40", "--seconds=2");
  await until(() => says("writing the objects"), "the load has started");
  child.kill("SIGSTOP");
  await member.put("mine", "deleted");
  await member.call("KV/DeleteRange", { key: base64("mine") }).finally(() => child.kill("SIGCONT"));
  const { exit, output } = await result;
  assert.equal(exit, 1, output);
  assert.match(output, /There is no verdict.*another client has written.*--yes/);
  assert.doesNotMatch(output, /log output/);
  await readFirstRevision(member);
  await assertClean(member, 0);
});

extendedTest("keeps a second run out, and removes its keys and leases after Ctrl-C", async (t) => {
  const member = await startMember(t, ourCommand());
  const { child, says, result } = bench(member.clientPort, "--nodes=60", "--seconds=200");
  await until(() => says("steady"), "the load is steady");
  const second = await bench(member.clientPort, "--nodes=10", "--yes").result;
  child.kill("SIGINT");
  assert.match(second.output, /another run of the benchmark is using this cluster/);
  assert.equal(second.exit, 1);
  const { exit, output } = await result;
  assert.equal(exit, "SIGINT", output);
  assert.match(output, /There is no verdict.*interrupted/);
  await assertClean(member, 0);
});

extendedTest("fails, and cleans up, if another client deletes its objects", long, async (t) => {
  const member = await startMember(t, ourCommand());
  const { says, result } = bench(member.clientPort, "--nodes=40", "--seconds=200");
  await until(() => says("steady"), "the load is steady");
  const leases = { key: base64("etcd-ts-bench/0/leases/"), range_end: base64("etcd-ts-bench/0/leases0") };
  await member.call("KV/DeleteRange", leases);
  const { exit, output } = await result;
  assert.equal(exit, 1, output);
  assert.match(output, /There is no verdict.*(is out of order|does not have the revision)/);
  await assertClean(member, 0);
});

extendedTest("stops before the quota if another client fills the database during the run", long, async (t) => {
  const member = await startMember(t, ourCommand(), "--quota-backend-bytes=50000000");
  const { says, result } = bench(member.clientPort, "--nodes=20", "--seconds=200", "--yes");
  await until(() => says("steady"), "the load is steady");
  for (let i = 0; i < 39; i++) await member.put("mine", "a".repeat(1e6));
  const { exit, output } = await result;
  assert.equal(exit, 1, output);
  assert.match(output, /the load was stopped before the quota ran out/);
  await assertClean(member, 1);
});

etcdTest("runs through etcd's proxy, and says what is unknown without metrics", async (t, { etcd }) => {
  const [port, httpPort] = (await freePorts(2)) as [number, number];
  const member = await startMember(t, [etcd], `--listen-client-http-urls=http://127.0.0.1:${httpPort}`);
  const flags = [`--endpoints=127.0.0.1:${member.clientPort}`, `--listen-addr=127.0.0.1:${port}`];
  const proxy = spawn(etcd, ["grpc-proxy", "start", ...flags], { stdio: "ignore" });
  t.after(() => proxy.kill("SIGKILL"));
  const { output, json } = await bench(port, "--nodes=40").result;
  assert.equal(json().trials[0]!.stop, null, output);
  assert.match(output, /unknown, API 3\..* its memory is unknown/s);
  await assertClean(member, 0);
});
