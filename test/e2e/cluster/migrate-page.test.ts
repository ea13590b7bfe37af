/**
 * Follows docs/migrate.md as an operator would. Its commands, exactly as written, try etcd-ts as a learner, and then
 * switch each of three members to etcd-ts and back to etcd.
 */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test } from "node:test";
import { etcdBinaries, ourCommand, temporaryDir, assertEventually } from "../../support/index.js";
import { etcdutl } from "../data-dir/harness.js";
import { addLearner, memberVariables, promoteLearner, removeMember, startLearner } from "./membership-commands.js";
import { blocksOf, hosts, Operator, type Host } from "./operator.js";
import { configureOn, shellOn, startService } from "./service.js";

const hashesIn = (table: string): string[] =>
  [...table.matchAll(/^│ http\S+ +│ +(\d+) │ +(\d+) │/gm)].map(([, hash, at]) => `${hash} at ${at}`);

test("the page's commands switch a cluster to etcd-ts and back, in place and by replacing members", async (t) => {
  const cache = await etcdBinaries();
  if (cache.kind !== "ready") return t.skip("needs Go to build etcd");
  if (process.platform !== "linux") return t.skip("needs several loopback addresses");
  const dir = await temporaryDir();
  const { binaries } = cache;
  const operator = new Operator(dir.path, dirname(binaries.etcdctl));
  t.after(async () => {
    await operator.killMembers();
    await dir.remove();
  });
  const section = (heading: string): Promise<readonly string[]> => blocksOf("migrate.md", "sh", heading);
  const [before = ""] = await section("Before you start");
  const [compare = ""] = await section("Switch in place");
  const [convert = ""] = await section("Switch back");
  // convert.test.ts runs the one remaining block.
  assert.equal((await blocksOf("migrate.md", "sh")).length, 11);
  await Promise.all(
    hosts.map((host) => operator.serve(host, binaries.etcd, configureOn(host), shellOn(host), startService)),
  );
  await operator.runCommands(1, before, "etcdctl put kept value");
  const [addTrial = "", startTrial = "", compareTrial = "", removeTrial = ""] = await section("Try it as a learner");
  const [endpoints = ""] = addTrial.split("\n");
  await operator.runWithRetry(4, "mkdir -p /var/lib/", addTrial);
  await operator.serve(4, ourCommand().join(" "), startTrial);
  const trialHashes = hashesIn(await operator.runCommands(4, endpoints, compareTrial));
  assert.deepEqual([trialHashes.length, new Set(trialHashes).size], [4, 1]);
  await operator.runWithRetry(4, endpoints, removeTrial);
  await operator.serving.get(4)!.exited;
  const waitForEqualHashes = async (host: Host): Promise<void> => {
    const hashes = async (): Promise<string[]> => {
      // A new member may not have learned yet that it was promoted.
      return hashesIn(await operator.runCommands(host, memberVariables(host), compare).catch(() => ""));
    };
    await assertEventually(
      async () => (await hashes()).length === 3 && new Set(await hashes()).size === 1,
      "equal hashes",
    );
  };
  const servers = [ourCommand().join(" "), binaries.etcd];
  for (const server of servers) {
    for (const host of hosts) {
      await operator.serving.get(host)!.stop();
      if (server === binaries.etcd)
        await operator.runCommands(host, shellOn(host), convert.replace("etcdutl", etcdutl));
      await operator.serve(host, server, shellOn(host), startService);
      await waitForEqualHashes(host);
    }
  }
  for (const server of servers) {
    for (const host of hosts) {
      const hostVariables = memberVariables(host);
      await operator.runWithRetry(host, hostVariables, removeMember);
      await operator.serving.get(host)!.exited;
      await operator.runWithRetry(host, hostVariables, addLearner);
      await operator.serve(host, server, hostVariables, startLearner);
      await operator.runCommands(host, hostVariables, promoteLearner, "etcdctl put last $ETCD_NAME");
      await waitForEqualHashes(host);
    }
  }
  assert.match(await operator.runCommands(1, memberVariables(1), "etcdctl get kept"), /^kept\nvalue\n$/);
});
