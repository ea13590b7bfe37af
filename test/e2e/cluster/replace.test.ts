/** Tests `etcdctl member replace`: resuming, abandoning and rejecting it, and recovery from the middle of it. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, rm } from "node:fs/promises";
import { test, type TestContext } from "node:test";
import {
  Cluster,
  etcdBinaries,
  FaultyNetwork,
  freePorts,
  Member,
  ourBinaries,
  ourCommand,
  until,
} from "../../support/index.js";
import type { ClusterMember } from "../../support/index.js";
import { ownEtcdctl, runOwnEtcdctl } from "../own-etcdctl.js";
import { runProgram } from "../pair.js";
import { endpointsFlag, hexId, ReplaceCommand, spareMember } from "./replace-command.js";

type Members = [ClusterMember, ClusterMember, ClusterMember];

async function start(t: TestContext, ...args: Parameters<typeof Cluster.start>): Promise<[Cluster, ...Members]> {
  const cluster = await Cluster.start(...args);
  t.after(() => cluster.stop());
  return [cluster, ...(cluster.members as Members)];
}

/** Returns standard output and standard error. */
async function etcdctl(at: ClusterMember, ...args: string[]): Promise<string> {
  const { stdout, stderr } = await runOwnEtcdctl([endpointsFlag([at]), ...args]);
  return stdout + stderr;
}

async function etcdutl(...args: string[]): Promise<string> {
  const { code, stderr } = await runProgram(ourBinaries.etcdutl, args);
  return code === 0 ? "ok" : stderr;
}

const soleVoter = ({ name }: ClusterMember): RegExp => new RegExp(`^\\w+, started, ${name}, \\S+ \\S+ false\\n$`);

test("only root replaces a member, one at a time, and can abandon, resume and repeat that", async (t) => {
  const [cluster, old] = await start(t, [ourCommand()], ["--bcrypt-cost=4"]);
  const oldId = await hexId(old);
  const [abandoned, added] = [await spareMember(cluster), await spareMember(cluster)];
  for (const line of [
    "put kept value",
    "user add root:r",
    "user grant-role root root",
    "user add app:a",
    "auth enable",
  ])
    await etcdctl(old, ...line.split(" "));
  const root = "--user=root:r";
  const replace = (by: ClusterMember, flags = [root], id = oldId, at = old): ReplaceCommand =>
    new ReplaceCommand(cluster, id, by, [endpointsFlag([at, by]), ...flags]);
  await replace(added, ["--user=app:a"]).fails(/permission denied/);
  await new ReplaceCommand(cluster, oldId, added, [endpointsFlag([old]), root]).fails(/the only endpoint/);
  await replace(old, [root], "123").fails(/member 123 not found/);
  await replace(old).fails(/still running at this peer URL/);

  const first = replace(abandoned);
  const { id } = await first.settings();
  await replace(added).fails(/a member is being replaced/);
  assert.match(await etcdctl(old, root, "member", "promote", id), /a member is being replaced/);
  const list = await etcdctl(old, root, "member", "list");
  assert.match(list, new RegExp(`^${oldId}, started \\(being replaced\\), `, "m"));
  assert.match(list, new RegExp(`^${id}, unstarted \\(replacing ${oldId}\\), `, "m"));
  assert.match(
    await etcdctl(old, root, "member", "replace", oldId, "--abandon"),
    new RegExp(`kept in cluster.*\\nLearner +${id} removed`),
  );
  await first.fails(/has been removed/);
  assert.match(await etcdctl(old, root, "member", "list"), soleVoter(old));

  const interrupted = replace(added);
  const settings = await interrupted.settings();
  await interrupted.kill();
  await replace(added, [root, "--command-timeout=5s"]).fails(/timed out before the change was complete/);
  const resumed = replace(added);
  assert.deepEqual(await resumed.settings(), settings);
  // With this flag, a learner would otherwise promote itself.
  await resumed.launchMember(ourCommand(), ["--rejoin-after-loss"]);
  await resumed.succeeds();
  assert.equal((await old.member!.exited).code, 0);
  const proxyEndpoint = `127.0.0.1:${(await freePorts(1))[0]}`;
  const proxy = Member.launchBare(
    { command: [...ourCommand(), "grpc-proxy", "start"], dataDir: "", clientPort: 0, peerPort: 0 },
    [endpointsFlag([added]), `--listen-addr=${proxyEndpoint}`, `--data-dir=${added.dataDir}-proxy`],
  );
  t.after(() => proxy.kill());
  await proxy.waitForLog("started gRPC proxy");
  await new ReplaceCommand(cluster, oldId, added, [`--endpoints=${proxyEndpoint}`, root]).fails(/is a proxy/);
  await replace(added, [root], oldId, added).succeeds();
  assert.match(await etcdctl(added, root, "member", "replace", oldId, "--abandon"), /no replacement to abandon/);
  await replace(abandoned, [root], oldId, added).fails(/not found/);
  assert.match(await etcdctl(added, root, "member", "list"), soleVoter(added));
  assert.equal(await etcdctl(added, root, "get", "kept"), "kept\nvalue\n");
});

test("a joint configuration survives a restart and --force-new-cluster, and is not converted to etcd", async (t) => {
  const network = new FaultyNetwork();
  const founderFlags = ({ dataDir }: ClusterMember): string[] => [`--backup-to=${dataDir}-backup`];
  const [cluster, old] = await start(t, [ourCommand()], [], { network, founderFlags });
  await old.member!.waitForLog("the backup has a snapshot");
  await old.put("kept", "value");
  const added = await spareMember(cluster);
  const oldId = await hexId(old);
  const command = new ReplaceCommand(cluster, oldId, added);
  network.delayMs = 100;
  await command.launchMember();
  await old.member!.waitForLog("promoted a replacing member");
  network.cut(old.peerUrl, added.peerUrl);
  network.cut(added.peerUrl, old.peerUrl);
  await command.kill();
  await added.member!.kill();
  assert.equal((await etcdctl(old, "member", "list", "--consistency=s")).match(/replac.*, false$/gm)?.length, 2);
  const snapshot = `${old.dataDir}.db.stale`;
  await etcdctl(old, "snapshot", "save", `${old.dataDir}.db`);
  // Its successor is unreachable, so a graceful shutdown would wait for it.
  await old.member!.waitForLog("stepping down");
  await old.member!.stop();
  assert.match(await etcdutl("convert", "--to=etcd", `--data-dir=${old.dataDir}`), /a member is being replaced/);

  const [forced, restored] = [await spareMember(cluster), await spareMember(cluster)];
  await cp(old.dataDir, forced.dataDir, { recursive: true, filter: (path) => !path.endsWith("/lock") });
  const alone = ({ name, peerUrl }: ClusterMember): string => `${name}=${peerUrl}`;
  const flags = [
    `--name=${restored.name}`,
    `--initial-advertise-peer-urls=${restored.peerUrl}`,
    `--initial-cluster=${alone(restored)}`,
  ];
  assert.equal(await etcdutl("snapshot", "restore", snapshot, `--data-dir=${restored.dataDir}`, ...flags), "ok");
  assert.equal(await etcdutl("snapshot", "verify", `${old.dataDir}-backup`), "ok");
  for (const each of [forced, restored]) {
    await each.launch(ourCommand(), alone(each), "new", each === forced ? ["--force-new-cluster"] : []).ready();
    assert.match(await etcdctl(each, "member", "list"), soleVoter(each));
    assert.equal(await each.get("kept"), "value");
    await each.member!.kill();
  }

  network.heal();
  for (const each of [old, added]) each.relaunch();
  await until(() => old.member!.hasExited, "the cluster completes the replacement without the command");
  await until(async () => soleVoter(added).test(await etcdctl(added, "member", "list")), "one member remains");
  assert.equal(await added.get("kept"), "value");

  // This is the state in which an interrupted `member add --promote` leaves the cluster.
  cluster.members[0] = added;
  const learner = await cluster.addLearner(ourCommand());
  await new ReplaceCommand(cluster, oldId, learner, [endpointsFlag([added])]).fails(/not found/);
  const add = ["member", "add", learner.name, "--learner", "--promote", `--peer-urls=${learner.peerUrl}`];
  await learner.member!.kill();
  let output = "";
  await until(
    async () => {
      const args = [endpointsFlag([added]), ...add, "--command-timeout=2s"];
      output = await new Promise((resolve) => execFile(ownEtcdctl, args, (_, ...texts) => resolve(texts.join(""))));
      assert.doesNotMatch(output, /promoted/);
      return output.includes("to respond at its peer URL");
    },
    () => `the command says what it waits for: ${output}`,
  );
  learner.relaunch();
  for (let run = 0; run < 2; run++) assert.match(await etcdctl(added, ...add), /promoted in cluster/);
});

test("--resume adds the new member after an interrupted replacement has removed the old one", async (t) => {
  const [cluster, kept, old] = await start(t, [ourCommand(), ourCommand()], ["--strict-reconfig-check=false"]);
  const oldId = await hexId(old);
  await cluster.moveLeader(kept);
  await kept.put("kept", "value");
  await cluster.remove(old);
  await rm(old.dataDir, { recursive: true });
  cluster.members.push(old);
  const replace = (id: string, ...flags: string[]): ReplaceCommand =>
    new ReplaceCommand(cluster, id, old, [endpointsFlag([kept]), ...flags]);
  await replace(oldId).fails(/not found.*add --resume/);
  await replace("123", "--resume").fails(/member 123 not found/);
  const resumed = replace(oldId, "--resume");
  await resumed.launchMember();
  await resumed.succeeds();
  await replace(oldId, "--resume").succeeds();
  assert.match(await etcdctl(kept, "member", "list"), /^(\w+, started, .*, false\n){2}$/);
  await until(async () => (await etcdctl(old, "get", "kept")) === "kept\nvalue\n", "the new member serves the data");
});

test("a member is replaced next to a read replica, and its successor gets a snapshot", async (t) => {
  const [cluster, old] = await start(t, [ourCommand()]);
  const replica = await cluster.addLearner(ourCommand());
  const added = await spareMember(cluster);
  const command = new ReplaceCommand(cluster, await hexId(old), added, [endpointsFlag([old, added])]);
  await old.member!.waitForLog("saved snapshot to disk");
  await command.launchMember();
  await command.succeeds();
  await added.member!.waitForLog("applied snapshot");
  await added.put("later", "value");
  await until(
    async () => (await etcdctl(replica, "get", "later", "--consistency=s")) === "later\nvalue\n",
    "the replica follows the new member",
  );
});

test("etcd members prevent a replacement, are kept out during one, and can join or take over after it", async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind !== "ready") return t.skip(cache.reason);
  const etcd = [cache.binaries.etcd];
  const [cluster, a, b, old] = await start(t, [ourCommand(), ourCommand(), etcd]);
  const [aId, oldId] = [await hexId(a), await hexId(old)];
  await a.put("kept", "value");
  const added = await spareMember(cluster);
  const replace = (id: string, at = a): ReplaceCommand => new ReplaceCommand(cluster, id, added, [endpointsFlag([at])]);
  await replace(aId).fails(new RegExp(`member ${old.name} runs etcd.*member add --learner`));
  await replace(aId, old).fails(/cannot replace the member in one step.*member add --learner/);

  await old.member!.kill();
  await a.member!.waitForLog("peer became inactive");
  const command = replace(oldId);
  await command.launchMember(etcd);
  await a.member!.waitForLog("rejected a peer that does not support the replacement");
  await added.member!.waitForLog("failed version compatibility check");
  await added.member!.kill();
  await command.launchMember();
  await command.succeeds();
  cluster.members[2] = added;

  await b.member!.stop();
  assert.equal(await etcdutl("convert", "--to=etcd", `--data-dir=${b.dataDir}`), "ok");
  await b.launch(etcd, `${b.name}=${b.peerUrl}`, "existing").ready();
  await cluster.add(etcd);
  assert.equal(new Set(await cluster.hashes(await a.put("later", "value"))).size, 1);
});
