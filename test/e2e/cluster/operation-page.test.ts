/**
 * Follows docs/operation.md as an operator would, with three hosts. One of them loses its disk and gets a new member,
 * which is exchanged for one on a fourth host and back. Another moves to a new address.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { ourCommand, packageRoot, temporaryDir, until } from "../../support/index.js";
import { addAndPromote, memberVariables, removeMember, startLearner, updateMember } from "./membership-commands.js";
import { blocksOf, hosts, Operator, type Host, type Machine } from "./operator.js";

/** Adapts the first host's config file to another host. As the page says, only the name and address differ. */
const fileFor = (host: Host, file: string): string =>
  file.replaceAll(/^(?!initial-cluster:).*$/gm, (line) =>
    line.replace("name: n1", `name: n${host}`).replaceAll("10.0.0.1", `10.0.0.${host}`),
  );

/** Returns the distinct lines of a transcript, without what varies: IDs, order, retries and the catch-up. */
const linesOf = (output: string): Set<string> =>
  new Set(
    output
      .replaceAll(/ +[0-9a-f]{12,16}\b/g, " ID")
      .replaceAll(/\/\/[\d.]+(?=\.\d:)/g, "//NET")
      .replace(/(?<=CLUSTER=").*(?=")/, (members) => members.split(",").toSorted().join())
      .split("\n")
      .filter((line) => !/^Retrying|to (catch up|respond|reach)/.test(line)),
  );

const skip = process.platform === "linux" ? false : "needs several loopback addresses";

test("the page's commands start three members, replace a dead one, and move another", { skip }, async (t) => {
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

  const onThird = memberVariables(3);
  await operator.runCommands(3, onThird, "etcdctl put kept value");
  await operator.serving.get(3)!.kill();
  await operator.runCommands(3, "rm -rf /var/lib/etcd");
  /** Starts the new member while `run`, which saves its settings, waits for it. */
  const admit = async <T>(host: Machine, variables: string, run: () => Promise<T>): Promise<T> => {
    await operator.runCommands(host, "mkdir -p /var/lib/", ": > /var/lib/member-add.txt");
    const startWhenAdded = async (): Promise<void> => {
      await until(
        async () => (await operator.runCommands(host, "cat /var/lib/member-add.txt")).includes("existing"),
        "added",
      );
      await operator.serve(host, server, variables, startLearner);
    };
    return (await Promise.all([run(), startWhenAdded()]))[0];
  };
  const [transcript = ""] = await blocksOf("operation.md", "console", "Replace a member");
  const [replace = "", ...output] = transcript.slice("$ ".length).split("\n");
  const replaceThird = (host: Machine, variables: string): Promise<string> =>
    admit(host, variables, () => operator.runCommands(host, variables, "set -o pipefail; exec 2>&1", replace));
  await replaceThird(3, onThird);
  const onFourth = `${onThird}\nname=n4 address=10.0.0.4`;
  assert.deepEqual(linesOf(await replaceThird(4, onFourth)), linesOf(output.join("\n")));
  await operator.serving.get(3)!.exited;
  await operator.runWithRetry(4, onFourth, removeMember);
  await admit(3, onThird, () => operator.runWithRetry(3, onThird, addAndPromote));
  assert.match(await operator.runCommands(3, "cat /var/lib/member-add.txt"), /^Member +\w+ promoted in cluster/m);
  assert.match(await operator.runCommands(3, "etcdctl --endpoints=10.0.0.3:2379 get kept"), /^kept\nvalue\n$/);
  const members = await operator.runCommands(3, onThird, "etcdctl member list");
  assert.deepEqual(members.match(/, started, n\d, .*, false$/gm)?.length, 3, members);

  const onSecond = memberVariables(2);
  const idBefore = await operator.runCommands(2, onSecond, "id_of n2");
  await operator.runWithRetry(2, onSecond, "address=10.0.0.5", updateMember);
  await operator.write(2, "/etc/etcd/etcd.yml", fileFor(2, file).replaceAll("10.0.0.2", "10.0.0.5"));
  await operator.serving.get(2)!.stop();
  await operator.serve(2, server, start);
  assert.equal(await operator.runCommands(2, "etcdctl --endpoints=10.0.0.5:2379 get kept"), "kept\nvalue\n");
  const moved = new RegExp(`^${idBefore.trim()}, started, n2, \\S+\\.5:2380, \\S+\\.5:2379, false$`, "m");
  assert.match(await operator.runCommands(2, onSecond, "etcdctl member list"), moved);
});
