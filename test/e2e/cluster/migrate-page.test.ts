/**
 * Follows docs/migrate.md as an operator would. Its commands, exactly as written, switch each of three members to
 * etcd-ts and back to etcd.
 */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test } from "node:test";
import { etcdBinaries, ourCommand, temporaryDir, until } from "../../support/index.js";
import { etcdutl } from "../data-dir/harness.js";
import { blocksOf, hosts, Operator, type Host } from "./operator.js";

/**
 * Adapts the page's variables to one host. As the page says, they hold its name and address, and the other two hosts as
 * endpoints.
 */
const variablesFor = (host: Host, variables: string): string => {
  const others = hosts.filter((each) => each !== host).map((each) => `http://10.0.0.${each}:2379`);
  return variables
    .replace("name=n1 address=10.0.0.1", `name=n${host} address=10.0.0.${host}`)
    .replace(/(ETCDCTL_ENDPOINTS=).*/, `$1${others.join()}`);
};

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
  const [variables = "", remove = "", moveDataAside = "", add = "", start = "", promote = ""] =
    await section("Replace members instead");
  // convert.test.ts runs the one remaining block.
  assert.equal((await blocksOf("migrate.md", "sh")).length, 10);
  const bootstrap = (host: Host): Promise<void> =>
    operator.serve(host, binaries.etcd, variablesFor(host, variables), start.replace("existing", "new"));
  await Promise.all(hosts.map((host) => operator.runCommands(host, "mkdir -p /var/lib/").then(() => bootstrap(host))));
  await operator.runCommands(1, before, "etcdctl put kept value");
  const waitForEqualHashes = async (host: Host): Promise<void> => {
    const hashes = async (): Promise<string[]> => {
      // A new member may not have learned yet that it was promoted.
      const table = await operator.runCommands(host, variablesFor(host, variables), compare).catch(() => "");
      return [...table.matchAll(/^│ http\S+ +│ +(\d+) │ +(\d+) │/gm)].map(([, hash, at]) => `${hash} at ${at}`);
    };
    await until(async () => (await hashes()).length === 3 && new Set(await hashes()).size === 1, "equal hashes");
  };
  const servers = [ourCommand().join(" "), binaries.etcd];
  for (const server of servers) {
    for (const host of hosts) {
      await operator.serving.get(host)!.stop();
      if (server === binaries.etcd) await operator.runCommands(host, convert.replace("etcdutl", etcdutl));
      await operator.serve(host, server, variablesFor(host, variables), start);
      await waitForEqualHashes(host);
    }
  }
  for (const server of servers) {
    for (const host of hosts) {
      const hostVariables = variablesFor(host, variables);
      await operator.runWithRetry(host, hostVariables, remove);
      await operator.serving.get(host)!.exited;
      await operator.runCommands(host, moveDataAside);
      await operator.runWithRetry(host, hostVariables, add);
      await operator.serve(host, server, hostVariables, start);
      await operator.runCommands(host, hostVariables, promote, "etcdctl put last $name");
      await waitForEqualHashes(host);
    }
  }
  assert.match(await operator.runCommands(1, variables, "etcdctl get kept"), /^kept\nvalue\n$/);
});
