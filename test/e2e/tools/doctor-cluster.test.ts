/** `etcdctl doctor` on healthy clusters, and on clusters with faults of membership, replication and latency. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import {
  packageRoot,
  base64,
  etcdRelease,
  etcdTest,
  extendedTest,
  FaultyNetwork,
  hasStrace,
  ourCommand,
  previousEtcdVersion,
  stableLeaderFlags,
  temporaryDirOf,
  test,
  testWithBoth,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import { runProgram } from "../pair.js";
import {
  doctorUntil,
  endpointsOf,
  expectFinding,
  lenientTiming,
  startCluster,
  statusOf,
  waitForRoundTrips,
} from "./doctor-harness.js";
import { programPath } from "./harness.js";

type Three = [ClusterMember, ClusterMember, ClusterMember];

testWithBoth("a healthy cluster has no findings, until its members hang one by one", async (t, { etcd }) => {
  const cluster = await startCluster(t, [[etcd], [etcd], [etcd]]);
  const leader = await cluster.leader();
  const [second, third] = cluster.members.filter((member) => member !== leader) as [ClusterMember, ClusterMember];
  const args = [endpointsOf(leader), ...lenientTiming];
  await leader.callWithRetry("KV/Put", { key: base64("a") });
  await leader.callWithRetry("KV/Compact", { revision: "2" });
  await waitForRoundTrips(leader, 1);
  const healthy = await doctorUntil(
    args,
    (report) => report.code === 0 && statusOf(report, "peer-latency") === "passed",
  );
  assert.deepEqual(healthy.findings, []);
  const others = healthy.checks
    .filter(({ status }) => status !== "passed")
    .map(({ name, status }) => `${name} ${status}`);
  assert.deepEqual(others, ["certificates not-applicable", "backups not-applicable", "ports not-applicable"]);
  const before = await leader.status();
  assert.match((await runOwnEtcdctl(["doctor", ...args])).stdout, /^quorum +passed\n.*\nResult: healthy\n$/s);
  const after = await leader.status();
  if (after["raftTerm"] === before["raftTerm"])
    assert.equal(after["raftIndex"], before["raftIndex"], "nothing is proposed");

  third.member!.signal("SIGSTOP");
  const degraded = await expectFinding([endpointsOf(third, leader)], "member-unreachable", /2 of 3 voters/);
  assert.deepEqual([degraded.code, degraded.severity], [9, "critical"]);
  for (const name of ["consistency", "quota", "watchers", "backups", "versions"])
    assert.equal(statusOf(degraded, name), "skipped", name);

  second.member!.signal("SIGSTOP");
  await expectFinding(args, "no-quorum", /has no leader/);
  await leader.member!.kill();
  const dead = await expectFinding(args, "cluster-unreachable", /connection refused/);
  assert.deepEqual([dead.code, dead.checks.filter(({ status }) => status === "passed")], [2, []]);
});

testWithBoth(
  "a cluster is healthy as soon as it has restarted, and each member's program is shown",
  async (t, { etcd }) => {
    const cluster = await startCluster(t, [[etcd], ourCommand()]);
    await Promise.all(cluster.members.map(({ member }) => member!.stop()));
    await Promise.all(cluster.members.map((member) => member.relaunch().ready()));
    const [first, second] = cluster.members as Three;
    for (const member of cluster.members) await member.callWithRetry("KV/Range", { key: base64("a") });
    // Two voters would be a warning.
    const args = ["doctor", endpointsOf(first), ...lenientTiming, "--ignore=failure-tolerance"];
    const { code, stdout } = await runOwnEtcdctl(args);
    assert.equal(code, 0, stdout);
    const { version } = JSON.parse(readFileSync(join(packageRoot, "package.json"), "utf8")) as { version: string };
    const ours = ["etcd-ts", version];
    const theirs = etcd === programPath("etcd") ? ours : ["etcd", (await first.status())["version"]];
    assert.match(stdout, new RegExp(`^${first.name} +(leader|follower) +${theirs.join(" ")} +http`, "m"));
    const { members } = JSON.parse((await runOwnEtcdctl([...args, "-w", "json"])).stdout) as { members: JsonObject[] };
    const { server, release } = members.find(({ name }) => name === second.name)!;
    assert.deepEqual([server, release], ours);
  },
);

testWithBoth("frequent leader changes, an isolated member and its lag", async (t, { etcd }) => {
  const network = new FaultyNetwork();
  const cluster = await startCluster(t, [[etcd], [etcd], [etcd]], ["--unsafe-no-fsync"], { network });
  const [first, second, isolated] = cluster.members as Three;
  for (const next of [first, second, first, second, first]) await cluster.moveLeader(next);
  await expectFinding([endpointsOf(first)], "frequent-leader-changes", /has seen \d+ changes/);

  for (const { peerUrl } of [first, second]) {
    network.cut(peerUrl, isolated.peerUrl);
    network.cut(isolated.peerUrl, peerUrl);
  }
  for (let round = 0; round < 22; round++)
    await Promise.all(Array.from({ length: 50 }, () => first.callWithRetry("KV/Put", { key: base64("a") })));
  await expectFinding([endpointsOf(first)], "member-lagging", new RegExp(`^${isolated.name} has 1\\d{3} `));
  await expectFinding([endpointsOf(first)], "member-isolated", new RegExp(`^${isolated.name} has no leader$`));
  const { severity } = await expectFinding([endpointsOf(first)], "voter-without-leader", /2 of 3 voters/);
  assert.equal(severity, "critical");
});

test("a slow network, an even number of voters, and a single voter", async (t) => {
  const network = new FaultyNetwork();
  network.delayMs = 120;
  const cluster = await startCluster(t, [0, 1, 2, 3].map(ourCommand), stableLeaderFlags, { network });
  const [first, second] = cluster.members as Three;
  await waitForRoundTrips(first, 2);
  await expectFinding([endpointsOf(first)], "slow-network", new RegExp(`from ${first.name} to ${second.name}`));
  await expectFinding([endpointsOf(first)], "even-voters", /4 of 4/);
  const [single] = (await startCluster(t, [ourCommand()])).members as Three;
  const alone = await doctorUntil([endpointsOf(single), ...lenientTiming], ({ code }) => code === 0);
  assert.deepEqual(
    alone.findings.map(({ id, severity }) => [id, severity]),
    [["no-redundancy", "info"]],
  );
});

test("the first endpoint selects the cluster, and an endpoint that leads nowhere is reported", async (t) => {
  const [first] = (await startCluster(t, [ourCommand(), ourCommand()])).members as Three;
  const [stranger] = (await startCluster(t, [ourCommand()])).members as Three;
  for (const [a, b, voters] of [
    [first, stranger, /of 2 voters/],
    [stranger, first, /of 1 voter /],
  ] as const) {
    const both = new RegExp(`^cluster \\w+: \\S+:${a.clientPort}\ncluster \\w+: \\S+:${b.clientPort}$`);
    const { findings } = await expectFinding([endpointsOf(a, b)], "different-clusters", both);
    assert.match(findings.find(({ id }) => id === "no-redundancy")!.evidence[0]!, voters);
  }
  await stranger.member!.kill();
  await expectFinding([endpointsOf(first, stranger)], "endpoint-unreachable", new RegExp(`:${stranger.clientPort}: `));
});

/** Restores two members from separate snapshots, in which one key has had these values. Returns the first member. */
async function restoreApart(t: TestContext, ...histories: [string[], string[]]): Promise<ClusterMember> {
  const directory = temporaryDirOf(t);
  // Like etcd members, these must not notice the difference themselves.
  const cluster = await startCluster(t, [ourCommand(), ourCommand()], ["--divergence-check=false"]);
  const initialCluster = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  for (const { member } of cluster.members) await member!.kill();
  for (const [i, { name, dataDir, peerUrl }] of cluster.members.entries()) {
    const [source] = (await startCluster(t, [ourCommand()])).members as Three;
    for (const value of histories[i]!) await source.call("KV/Put", { key: base64("a"), value: base64(value) });
    const file = join(directory, name);
    assert.equal((await runOwnEtcdctl([endpointsOf(source), "snapshot", "save", file])).code, 0);
    await rm(dataDir, { recursive: true });
    const flags = [
      `--name=${name}`,
      `--data-dir=${dataDir}`,
      `--initial-cluster=${initialCluster}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ];
    assert.equal((await runProgram(programPath("etcdutl"), ["snapshot", "restore", file, ...flags])).code, 0);
  }
  await Promise.all(cluster.members.map((member) => member.relaunch().ready()));
  return cluster.members[0]!;
}

test("a member that was restored from an older snapshot of the same history", async (t) => {
  const first = await restoreApart(t, ["x", "y", "z"], ["x"]);
  await expectFinding([endpointsOf(first)], "revision-mismatch", /is at revision 2, and a peer at 4/);
  await first.callWithRetry("KV/Compact", { revision: "4" });
  await expectFinding([endpointsOf(first)], "revision-mismatch", /is at revision 2, and a peer at 4/);
});

test("members that were restored from different data, and a CORRUPT alarm", async (t) => {
  const first = await restoreApart(t, ["x"], ["y"]);
  await expectFinding([endpointsOf(first)], "hash-mismatch", /has hash \d+ at revision 2/);
  await first.callWithRetry("Maintenance/Alarm", { action: 1, alarm: 2, memberID: await first.id() });
  await expectFinding([endpointsOf(first)], "corrupt-alarm", new RegExp(first.name));
});

extendedTest("a disk with slow fsyncs", async (t) => {
  if (!hasStrace) return t.skip("strace is not available");
  // With -D the member itself is the child process, so that killing it also ends strace.
  const slowDisk =
    "strace -D -f --seccomp-bpf -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=150000".split(" ");
  const [member] = (await startCluster(t, [[...slowDisk, ...ourCommand()]])).members as Three;
  for (let i = 0; i < 6; i++) await member.callWithRetry("KV/Put", { key: base64("a") });
  await expectFinding([endpointsOf(member)], "slow-disk", /WAL fsyncs of \w+ took longer/);
  const strict = await expectFinding(
    [endpointsOf(member), "--election-timeout=200ms"],
    "slow-disk",
    /half the election/,
  );
  assert.equal(strict.severity, "critical");
});

etcdTest("members of different minor versions", async (t) => {
  const previous = await etcdRelease(previousEtcdVersion);
  if (previous.kind !== "ready") return t.skip(previous.reason);
  const [first] = (await startCluster(t, [ourCommand(), [previous.binaries.etcd]])).members as Three;
  const { severity } = await expectFinding([endpointsOf(first)], "version-skew", /runs 3\.6\./);
  assert.equal(severity, "warning");
});
