/** Follows "Replace a CA" in docs/security.md, on the page's cluster with mutual TLS on both ports. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ourBinDir, ourCommand, temporaryDir, until } from "../../support/index.js";
import { blocksOf, hosts, Operator, type Host } from "./operator.js";
import { certificates, startOn, users } from "./security-commands.js";

const skip = process.platform !== "linux" && "needs several loopback addresses";

test("the page's commands replace the CA of a running cluster", { skip }, async (t) => {
  const dir = await temporaryDir();
  const operator = new Operator(dir.path, ourBinDir);
  t.after(() => operator.killMembers().then(dir.remove));
  // The members and the client share one directory, so each step applies to all of them.
  const cdToDir = `cd ${dir.path}`;
  const [endpoints = "", files = ""] = users;
  const run = (...commands: readonly string[]): Promise<string> =>
    operator.runCommands(1, cdToDir, endpoints, files, ...commands);
  const succeeds = (...commands: readonly string[]): Promise<boolean> =>
    run(...commands).then(
      () => true,
      () => false,
    );
  const serve = (host: Host): Promise<void> => operator.serve(host, ourCommand().join(" "), cdToDir, startOn(host));
  await run(...certificates, "mkdir old", "cp root.crt root.key old/");
  await Promise.all(hosts.map(serve));
  await run(...users, "etcdctl put kept value");

  const [create = "", trustBoth = "", trustNew = ""] = await blocksOf("security.md", "sh", "Replace a CA");
  const oldClient = "ETCDCTL_CERT=old/root.crt ETCDCTL_KEY=old/root.key etcdctl";
  await run(create, trustBoth, "etcdctl endpoint health");
  await run(...certificates.slice(1).map((command) => command.replaceAll(" ca.", " new-ca.")));
  await until(() => succeeds("ETCDCTL_CACERT=new-ca.crt etcdctl endpoint health"), "all members use the new CA");
  await run(`${oldClient} endpoint health`, trustNew);
  await until(async () => !(await succeeds(`${oldClient} get kept --command-timeout 1s`)), "the old CA is not trusted");

  // The restarted member has only the new CA, so it catches up only if its running peers have switched too.
  await operator.serving.get(1)!.stop();
  await serve(1);
  assert.equal(await run("ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 etcdctl get kept"), "kept\nvalue\n");
});
