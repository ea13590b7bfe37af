/** Tests members that start without an operator: --wait-for-peers, --check-membership and --auth-root-password-file. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import {
  base64,
  callAt,
  ClusterMember,
  freePorts,
  ourBinDir,
  ourCommand,
  stableLeaderFlags,
  temporaryDir,
  test,
  until,
  type JsonObject,
  type Member,
} from "../../support/index.js";

const bootstrapped = "bootstrapped a new member";
const key = base64("key");
const defaults = ["--rejoin-after-loss=false", "--wait-for-peers=false"];

/** Three members, none of which has been started. */
class Site {
  readonly members: readonly [ClusterMember, ClusterMember, ClusterMember];
  readonly initialCluster: string;
  readonly passwordFile: string;

  private constructor(directory: string, ports: readonly number[]) {
    const settings = { flags: ["--rejoin-after-loss", "--wait-for-peers"], scheme: "http", domain: undefined } as const;
    const member = (i: number) => new ClusterMember(`n${i}`, [ports[i]!, ports[i + 3]!], directory, settings);
    this.members = [member(0), member(1), member(2)];
    this.initialCluster = this.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    this.passwordFile = join(directory, "password");
  }

  static async open(t: TestContext): Promise<Site> {
    const dir = await temporaryDir();
    const site = new Site(dir.path, await freePorts(6));
    t.after(() => Promise.all(site.members.map(async ({ member }) => member?.kill())).then(dir.remove));
    return site;
  }

  launch(member: ClusterMember, ...flags: string[]): Member {
    return member.launch(ourCommand(), this.initialCluster, "new", flags);
  }

  async startAll(...flags: string[]): Promise<void> {
    await Promise.all(this.members.map((member) => this.launch(member, ...flags).ready()));
    await this.allVote();
  }

  /** A founder that is late for the first election joins as a learner. */
  async allVote(): Promise<void> {
    for (const { clientPort } of this.members)
      await until(async () => (await fetch(`http://127.0.0.1:${clientPort}/readyz`)).ok, "every member votes");
  }
}

async function loseData({ member, dataDir }: ClusterMember): Promise<void> {
  await member!.kill();
  rmSync(dataDir, { recursive: true });
}

function assertNotBootstrapped(...members: readonly ClusterMember[]): void {
  for (const { member, name } of members) assert.ok(!member!.log.some((line) => line.includes(bootstrapped)), name);
}

async function assertRejected(member: Member, reason: RegExp): Promise<void> {
  assert.equal((await member.exited).code, 1);
  assert.match(member.log.at(-1)!, reason);
}

test("a majority without data forms no second cluster, whether or not it can reach the survivor", async (t) => {
  const site = await Site.open(t);
  const [survivor, ...lost] = site.members;
  await site.startAll();
  await survivor.callWithRetry("KV/Put", { key, value: base64("kept") });
  await Promise.all(lost.map(loseData));
  await survivor.member!.kill();
  const waiting = lost.map((member) => site.launch(member));
  for (const each of waiting) await each.waitForLog('"reason":"no response from n0"');
  assertNotBootstrapped(...lost);

  site.launch(survivor);
  for (const each of waiting) await each.waitForLog("cannot rejoin as a new member: the cluster may have no quorum");
  assertNotBootstrapped(...lost);

  // The waiting members join a recovered cluster, but only once an operator has added them.
  await survivor.member!.kill();
  await site.launch(survivor, "--force-new-cluster").ready();
  const [first] = lost as [ClusterMember, ClusterMember];
  await first.member!.waitForLog("etcdctl member add n1 --learner");
  await survivor.callWithRetry("Cluster/MemberAdd", { peerURLs: [first.peerUrl], isLearner: true });
  await first.member!.ready();
  const { kvs } = await first.callWithRetry("KV/Range", { key });
  assert.equal((kvs as JsonObject[])[0]!["value"], base64("kept"));
});

test("members without data do not bootstrap next to a restored one", async (t) => {
  const site = await Site.open(t);
  const [restored, ...empty] = site.members;
  const tool = (name: string, ...args: string[]) => promisify(execFile)(join(ourBinDir, name), args);
  const snapshot = `${restored.dataDir}.db`;
  await restored.launch(ourCommand(), `n0=${restored.peerUrl}`).ready();
  await tool(
    "etcdctl",
    `--endpoints=127.0.0.1:${restored.clientPort}`,
    "--dial-timeout=1m",
    "snapshot",
    "save",
    snapshot,
  );
  await loseData(restored);
  const identity = [
    "--name=n0",
    `--initial-cluster=${site.initialCluster}`,
    `--initial-advertise-peer-urls=${restored.peerUrl}`,
  ];
  await tool("etcdutl", "snapshot", "restore", snapshot, `--data-dir=${restored.dataDir}`, ...identity);
  for (const member of site.members) site.launch(member);
  for (const { member } of empty) await member!.waitForLog("cannot rejoin as a new member");
  assertNotBootstrapped(...empty);
});

test("members bootstrap only if all of them may, and agree on the cluster", async (t) => {
  const site = await Site.open(t);
  const [first, second, third] = site.members;
  site.launch(first);
  site.launch(second);
  await site.launch(third, "--initial-cluster-state=existing").waitForLog("may only join an existing cluster");
  await first.member!.waitForLog('"reason":"no response from n2"');
  await third.member!.kill();
  site.launch(third, "--initial-cluster-token=other");
  await first.member!.waitForLog("n2 would bootstrap a different cluster");
  assertNotBootstrapped(...site.members);
  await third.member!.kill();
  site.launch(third);
  await Promise.all(site.members.map(({ member }) => member!.ready()));
});

test("authentication is enabled before the first client is served, and a member without data rejoins", async (t) => {
  const site = await Site.open(t);
  const [first, second] = site.members;
  const flag = `--auth-root-password-file=${site.passwordFile}`;
  writeFileSync(site.passwordFile, "\n");
  const rejected = site.launch(first, flag);
  assert.equal((await rejected.exited).code, 1);
  assert.match(rejected.log.at(-1)!, /the password must have 1 to 72 bytes/);

  writeFileSync(site.passwordFile, "secret\n");
  const starting = site.startAll(flag);
  // This call waits in the listener until the member serves clients.
  await first.member!.waitForLog("starting an etcd server");
  await assert.rejects(first.call("KV/Put", { key }), /user name is empty/);
  await starting;
  const idOf = async (member: ClusterMember): Promise<unknown> => {
    const { token } = await member.callWithRetry("Auth/Authenticate", { name: "root", password: "secret" });
    const { header } = await callAt(member.clientPort, "Maintenance/Status", {}, { token: token as string });
    return (header as JsonObject)["member_id"];
  };
  const formerId = await idOf(second);

  await loseData(second);
  writeFileSync(site.passwordFile, "changed");
  await site.launch(second, flag).ready();
  await site.allVote();
  assert.notEqual(await idOf(second), formerId);
  await second.member!.waitForLog("the password of root differs from --auth-root-password-file");
  assert.doesNotMatch(first.member!.log.join(), /the password of root differs/);
});

test("--check-membership rejects and keeps data that does not fit the installation", async (t) => {
  const [site, elsewhere] = [await Site.open(t), await Site.open(t)];
  const [first, second, third] = site.members;
  const check = "--check-membership";
  const historyOf = async ({ clientPort }: ClusterMember): Promise<string | undefined> =>
    /history_info\{identity="(.+)"/.exec(await (await fetch(`http://127.0.0.1:${clientPort}/metrics`)).text())?.[1];
  await site.startAll(check);
  await first.callWithRetry("KV/Put", { key });
  for (const member of site.members)
    await until(async () => (await historyOf(member)) !== undefined, "it has a history");
  const original = `--expected-history=${await historyOf(first)}`;
  for (const { member } of site.members) await member!.stop();

  cpSync(first.dataDir, elsewhere.members[0].dataDir, { recursive: true });
  await assertRejected(elsewhere.launch(elsewhere.members[0], check, original), /belongs to the cluster at/);
  await assertRejected(site.launch(first, check, `--initial-cluster=n0=${first.peerUrl}`), /a cluster of size 3/);

  await site.launch(first, check, "--force-new-cluster").ready();
  assert.equal((await first.callWithRetry("KV/Range", { key }))["count"], "1");
  const recovered = `--expected-history=${await historyOf(first)}`;
  await assertRejected(site.launch(second, check, recovered), /predates a recovery/);
  await first.callWithRetry("Cluster/MemberAdd", { peerURLs: [third.peerUrl], isLearner: true });
  await assertRejected(site.launch(third, check), /the cluster of n0 expects a new one/);

  await loseData(first);
  await site
    .launch(first, check, recovered, `--initial-cluster=n0=${first.peerUrl}`)
    .waitForLog("may only join an existing cluster");
});

for (const flags of [["--check-membership", "--expected-history=any"], defaults]) {
  test(`the volume of a former one-member cluster does not serve next to its successor, with ${flags.join(" ")}`, async (t) => {
    const site = await Site.open(t);
    const [stale, ...others] = site.members;
    await stale.launch(ourCommand(), `n0=${stale.peerUrl}`).ready();
    await stale.member!.stop();
    await Promise.all(others.map((member) => site.launch(member, ...defaults).ready()));
    await assertRejected(site.launch(stale, ...flags), /serves another cluster under the same --initial-cluster/);
  });
}

test("with default flags, an emptied member that starts before its peers exits once one responds", async (t) => {
  const site = await Site.open(t);
  const [emptied, witness] = site.members;
  await site.startAll(...defaults);
  await witness.callWithRetry("KV/Put", { key });
  for (const { member } of site.members) await member!.kill();
  await loseData(emptied);
  const member = site.launch(emptied, ...defaults);
  await member.waitForLog(bootstrapped);
  site.launch(witness, ...defaults);
  await assertRejected(member, /has already been bootstrapped/);

  // The directory that it has created does not keep it from rejoining.
  site.launch(site.members[2], ...defaults);
  await site.launch(emptied, "--wait-for-peers=false").ready();
  assert.equal((await emptied.callWithRetry("KV/Range", { key, serializable: true }))["count"], "1");
});

test("a refused --force-new-cluster keeps the ID that --expected-history needs", async (t) => {
  const site = await Site.open(t);
  const flags = ["--check-membership", "--strict-reconfig-check=false", ...stableLeaderFlags];
  await site.startAll(...flags);
  const statuses = await Promise.all(site.members.map((member) => member.status()));
  const ID = statuses[0]!["leader"]!;
  // Unlike a follower, a leader is certain to have its own removal in its WAL.
  const leader = site.members[statuses.findIndex(({ header }) => (header as JsonObject)["member_id"] === ID)]!;
  await Promise.allSettled([leader.call("Cluster/MemberRemove", { ID }), leader.member!.exited]);
  for (const { member } of site.members) await member!.kill();
  const path = join(leader.dataDir, "member", "backup-lineage");
  const before = readFileSync(path, "utf8");
  const forced = site.launch(leader, ...flags, "--force-new-cluster", "--force-new-cluster-keep-wal");
  assert.equal((await forced.exited).code, 1);
  assert.match(forced.log.at(-1)!, /Nothing was changed/);
  assert.equal(readFileSync(path, "utf8"), before);
});
