/**
 * Follows docs/operation.md as an operator would, with three hosts. One of them loses its disk and gets a new member.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { ourCommand, packageRoot, temporaryDir } from "../../support/index.js";
import { blocksOf, hosts, Operator, type Host } from "./operator.js";

/** Adapts the first host's config file to another host. As the page says, only the name and address differ. */
const fileFor = (host: Host, file: string): string =>
  file.replaceAll(/^(?!initial-cluster:).*$/gm, (line) =>
    line.replace("name: n1", `name: n${host}`).replaceAll("10.0.0.1", `10.0.0.${host}`),
  );

const skip = process.platform === "linux" ? false : "needs several loopback addresses";

test("the page's commands start three members, and replace a dead one", { skip }, async (t) => {
  const dir = await temporaryDir();
  const operator = new Operator(dir.path, join(packageRoot, "dist", "bin"));
  t.after(async () => {
    await operator.killMembers();
    await dir.remove();
  });
  const server = ourCommand().join(" ");
  const [file = ""] = await blocksOf("operation.md", "yaml", "Run a three-member cluster");
  const [start = "", status = ""] = await blocksOf("operation.md", "sh", "Run a three-member cluster");
  const bootstrap = async (host: Host): Promise<void> => {
    await operator.runCommands(host, "mkdir -p /etc/etcd /var/lib/");
    await operator.write(host, "/etc/etcd/etcd.yml", fileFor(host, file));
    await operator.serve(host, server, start);
  };
  await Promise.all(hosts.map(bootstrap));
  assert.equal((await operator.runCommands(1, status)).match(/^│ \S+:2379 /gm)?.length, 3);

  const [replace = "", restart = "", promote = ""] = await blocksOf("operation.md", "sh", "Replace a failed member");
  const [useSurvivors = "", remove = "", add = ""] = replace.split("\n");
  await operator.runCommands(1, useSurvivors, "etcdctl put kept value");
  await operator.serving.get(3)!.kill();
  await operator.runCommands(3, "rm -rf /var/lib/etcd");
  await operator.runWithRetry(1, useSurvivors, remove);
  await operator.runWithRetry(1, useSurvivors, add);
  await operator.serve(3, server, restart);
  await operator.runCommands(1, useSurvivors, promote);
  assert.match(await operator.runCommands(3, "etcdctl --endpoints=10.0.0.3:2379 get kept"), /^kept\nvalue\n$/);
  const members = await operator.runCommands(1, useSurvivors, "etcdctl member list");
  assert.deepEqual(members.match(/, started, n\d, .*, false$/gm)?.length, 3, members);
});
