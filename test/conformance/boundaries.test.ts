/** Sends every field of every RPC, and every token claim, with its boundary values (see boundaries/). No member may exit. */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { ours } from "../e2e/data-dir/harness.js";
import { clientv3Program, Cluster, etcdBinaries, Member } from "../support/index.js";
import { optionsWithFixedIds, stableLeaderFlags, waitForStorageVersion } from "../support/index.js";
import { differenceOf, isExtension, separatesServers, stopsEtcd } from "./boundaries/etcd-rules.js";
import { Clientv3Load } from "./boundaries/load.js";
import { processesOf, type Round } from "./boundaries/round.js";
import { testInRounds } from "./boundaries/rounds.js";
import { assertEqualContents, checkSurvival, contentsOf, waitForBackup } from "./boundaries/survival.js";

const cache = await etcdBinaries();
const clientv3 = await clientv3Program();
const skip = cache.kind === "skipped" ? cache.reason : clientv3 === null && "Go is missing";
const etcd = cache.kind === "ready" ? [cache.binaries.etcd] : [];

async function compareWithEtcd(round: Round): Promise<void> {
  const members = await Promise.all(
    [etcd, ours].map(async (command, i) => {
      const member = Member.launch(await optionsWithFixedIds(command, join(round.dir, String(i)), round.flags));
      round.atEnd(() => member.kill());
      await member.ready();
      await waitForStorageVersion(member.port);
      return member;
    }),
  );
  const sessions = await Promise.all(members.map(({ port }) => round.openSession([port])));
  const differences: string[] = [];
  await round.run(sessions, members, async (step) => {
    const request = sessions[1]!.requestOf(step);
    if (isExtension(step) || separatesServers(step, request)) return;
    if (stopsEtcd(step, request)) return assert.notEqual((await sessions[1]!.send(step)).code, 0);
    const sentToOurs = sessions[1]!.send(step);
    // A documented difference, which auth.test.ts compares. If etcd accepted the grant, the roles would differ from now on.
    if (step.method.name === "RoleGrantPermission" && (await sentToOurs).message.includes("keep its earlier access"))
      return;
    const [expected, actual] = await Promise.all([sessions[0]!.send(step), sentToOurs]);
    const difference = differenceOf(step, request, expected, actual);
    if (difference !== null) differences.push(step.label + difference);
  });
  assert.ok(differences.length === 0, `${differences.length} differences:\n${differences.slice(0, 12).join("\n")}`);
  const [expected, actual] = await Promise.all(members.map(({ port }) => contentsOf(port)));
  assertEqualContents(actual!, expected!, "from etcd's");
}

/**
 * Starts a cluster whose first member runs etcd-ts, is the leader and makes a backup. That member also audits every call
 * and logs it as slow, so that the values reach the code that formats them.
 */
async function startCluster(round: Round, others: readonly (readonly string[])[]): Promise<Cluster> {
  const flags = [...round.flags, ...stableLeaderFlags, "--snapshot-count=200", "--snapshot-catchup-entries=100"];
  const leaderFlags = [
    `--backup-to=${join(round.dir, "backup")}`,
    `--audit-log=${join(round.dir, "audit.log")}`,
    "--warning-apply-duration=1ns",
    "--warning-unary-request-duration=1ns",
  ];
  const cluster = await Cluster.start([ours, ...others], flags, {
    founderFlags: (_, index) => (index === 0 ? leaderFlags : []),
  });
  round.atEnd(() => cluster.stop());
  await cluster.moveLeader(cluster.members[0]!);
  for (const { clientPort } of cluster.members) await waitForStorageVersion(clientPort);
  await waitForBackup(cluster.members[0]!);
  return cluster;
}

async function sendThroughEtcd(round: Round): Promise<void> {
  const cluster = await startCluster(round, [etcd]);
  // A quarter of the requests go to etcd-ts, whose entries must not stop etcd either.
  const session = await round.openSession([1, 1, 1, 0].map((i) => cluster.members[i]!.clientPort));
  await round.run([session], processesOf(cluster), async (step) => {
    if (!isExtension(step) && !stopsEtcd(step, session.requestOf(step))) await session.send(step);
  });
  await checkSurvival({ cluster, leader: cluster.members[0]!, backupDir: join(round.dir, "backup"), etcd });
}

async function sendDuringLoad(round: Round, t: TestContext): Promise<void> {
  const cluster = await startCluster(round, [ours, ours]);
  const ports = cluster.members.map(({ clientPort }) => clientPort);
  const session = await round.openSession(ports);
  const load = new Clientv3Load(clientv3!, ports);
  round.atEnd(() => load.close());
  await round.run([session], processesOf(cluster), async (step) => {
    load.overlap(step);
    await session.send(step);
  });
  await load.close();
  assert.deepEqual(load.failures, []);
  assert.ok(load.roundTrips > 0);
  t.diagnostic(`clientv3 wrote and read back ${load.roundTrips} values`);
  assert.deepEqual(cluster.divergenceLines, []);
  await checkSurvival({ cluster, leader: cluster.members[0]!, backupDir: join(round.dir, "backup"), etcd });
}

const scenarios = {
  "boundary values get etcd's responses": compareWithEtcd,
  "boundary values sent through an etcd member are applied alike, and the store survives": sendThroughEtcd,
  "three members serve clientv3 during boundary values, and the store survives": sendDuringLoad,
};

await testInRounds(scenarios, skip);
