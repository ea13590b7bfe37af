/**
 * Tests that the entries which etcd-ts proposes mean the same to every supported etcd release. Only the oldest release of
 * 3.6 is used, unless LONG=1 is set, which also adds the switch of a whole cluster.
 */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { etcdutl, ours, succeed } from "../e2e/data-dir/harness.js";
import {
  base64,
  callAt,
  clientv3Program,
  Cluster,
  etcdBinaries,
  stableLeaderFlags,
  until,
  isLongRun,
} from "../support/index.js";
import { oldestEtcd36Version, supportedEtcdVersions, type ClusterMember, type JsonObject } from "../support/index.js";
import { isExtension, stopsEtcd } from "./boundaries/etcd-rules.js";
import { Clientv3Load } from "./boundaries/load.js";
import { processesOf, type Round } from "./boundaries/round.js";
import { testInRounds, type Scenario } from "./boundaries/rounds.js";
import { rootPassword, type Step } from "./boundaries/session.js";
import { assertEqualContents, contentsOf } from "./boundaries/survival.js";

type Command = readonly string[];

const clientv3 = await clientv3Program();

async function etcdOf(version: string): Promise<Command> {
  const release = await etcdBinaries(version);
  assert.ok(release.kind === "ready");
  return [release.binaries.etcd];
}

async function startEtcdCluster(round: Round, version: string, size: number): Promise<Cluster> {
  const etcd = await etcdOf(version);
  // etcd 3.5 always allows one learner.
  const flags = round.flags.filter((flag) => !(version.startsWith("3.5.") && flag.startsWith("--max-learners")));
  const commands = Array.from({ length: size }, () => etcd);
  const cluster = await Cluster.start(commands, [...flags, ...stableLeaderFlags]);
  round.atEnd(() => cluster.stop());
  await waitForClusterVersion(cluster, version.replace(/\d+$/, "0"));
  return cluster;
}

async function waitForClusterVersion({ members }: Cluster, version: string): Promise<void> {
  for (const { clientPort } of members) {
    const isReached = async (): Promise<boolean> => {
      const response = await fetch(`http://127.0.0.1:${clientPort}/version`);
      const { etcdcluster, storage = version } = (await response.json()) as JsonObject;
      return etcdcluster === version && (storage === version || version === "3.5.0");
    };
    await until(isReached, `the cluster version is ${version}`);
  }
}

/** Switches a member in place. */
async function switchTo(command: Command, member: ClusterMember): Promise<void> {
  await member.member!.stop();
  if (command !== ours) await succeed(etcdutl, "convert", "--to=etcd", `--data-dir=${member.dataDir}`);
  await member.launch(command, `${member.name}=${member.peerUrl}`).ready();
}

async function assertMembersAgree({ members, divergenceLines }: Cluster, when: string): Promise<void> {
  const [expected, ...others] = await Promise.all(members.map(({ clientPort }) => contentsOf(clientPort)));
  for (const actual of others) assertEqualContents(actual, expected!, when);
  assert.deepEqual(divergenceLines, []);
}

/** Sends the transactions that etcd 3.7.5 rejects, but that releases without certain bug fixes would apply. */
async function sendRejectedTxns(member: ClusterMember): Promise<void> {
  const put = (key: string, more: JsonObject = {}): JsonObject => ({
    success: [{ request_put: { key: base64(key), ...more } }],
  });
  const nested = (txn: JsonObject): JsonObject => ({ success: [{ request_txn: txn }] });
  await member.call("Maintenance/Alarm", { action: 1, memberID: "1", alarm: 1 });
  await assert.rejects(member.call("KV/Txn", nested(put("a"))), /database space exceeded/);
  await member.call("Maintenance/Alarm", { action: 2, memberID: "1", alarm: 1 });
  await member.call("KV/Txn", nested(put("a")));

  await member.call("Lease/LeaseGrant", { ID: "8", TTL: "36000" });
  await member.put("forbidden", "", "8");
  await member.call("Auth/RoleGrantPermission", { name: "r", perm: { permType: 1, key: base64("write-only") } });
  await member.call("Auth/AuthEnable");
  const callAs = async (name: string, password: string, path: string, request: JsonObject): Promise<JsonObject> => {
    const { token } = await member.call("Auth/Authenticate", { name, password });
    return callAt(member.clientPort, path, request, { token: String(token) });
  };
  for (const txn of [nested(put("forbidden")), put("k", { lease: "8" }), put("write-only", { prev_kv: true })])
    await assert.rejects(callAs("u", "p", "KV/Txn", txn), /permission denied/);
  await assert.rejects(member.call("KV/Txn", nested(put("k"))), /user name is empty/);
  await callAs("u", "p", "KV/Txn", nested(put("k", { prev_kv: true })));
  await callAs("root", rootPassword, "Auth/AuthDisable", {});
}

async function sendNextTo(version: string, round: Round): Promise<void> {
  const cluster = await startEtcdCluster(round, version, 2);
  const member = cluster.members[0]!;
  await switchTo(ours, member);
  const session = await round.openSession([member.clientPort]);
  await sendRejectedTxns(member);
  await assertMembersAgree(cluster, "after rejected transactions");
  await round.run([session], processesOf(cluster), async (step) => void (await session.send(step)));
  await assertMembersAgree(cluster, "after the round");
}

async function switchAndSwitchBack(round: Round, t: TestContext): Promise<void> {
  const cluster = await startEtcdCluster(round, oldestEtcd36Version, 3);
  const ports = cluster.members.map(({ clientPort }) => clientPort);
  const load = new Clientv3Load(clientv3!, ports);
  round.atEnd(() => load.close());
  let { seed } = round;
  const switchAllTo = async (command: Command): Promise<void> => {
    for (const member of cluster.members) {
      await load.during(() => switchTo(command, member));
      await assertMembersAgree(cluster, "after a switch");
      const session = await round.openSession(ports);
      const send = async (step: Step): Promise<void> => {
        // A Downgrade request could cancel the way back.
        if (isExtension(step) || step.method.name === "Downgrade" || stopsEtcd(step, session.requestOf(step))) return;
        // etcd 3.6.0 lists a learner as a voter after an update, and then waits forever to make it the leader.
        if (step.method.name === "MoveLeader") return;
        load.overlap(step);
        await session.send(step);
      };
      await round.run([session], processesOf(cluster), send, seed++);
      await load.idle();
      await assertMembersAgree(cluster, "after boundary values");
    }
  };
  await switchAllTo(ours);
  await waitForClusterVersion(cluster, "3.7.0");
  await cluster.members[0]!.call("Maintenance/Downgrade", { action: 1, version: "3.6" });
  await waitForClusterVersion(cluster, "3.6.0");
  await switchAllTo(await etcdOf(oldestEtcd36Version));
  assert.deepEqual(load.failures, []);
  assert.ok(load.roundTrips > 0);
  t.diagnostic(`clientv3 wrote and read back ${load.roundTrips} values`);
}

const scenarios: Record<string, Scenario> = {};
for (const version of isLongRun() ? supportedEtcdVersions : [oldestEtcd36Version])
  scenarios[`etcd ${version} applies the boundary values that etcd-ts proposes alike`] = (round) =>
    sendNextTo(version, round);
if (isLongRun())
  scenarios["a cluster goes from etcd 3.6 to etcd-ts and back, under a load and boundary values"] = switchAndSwitchBack;
await testInRounds(scenarios, clientv3 === null && "Go is missing");
