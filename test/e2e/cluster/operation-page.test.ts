/**
 * Follows docs/operation.md as an operator would, with three hosts. One of them loses its disk and gets a new member,
 * which is exchanged for one on a fourth host and back. Another moves to a new address.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ourBinDir, ourCommand, temporaryDir, until } from "../../support/index.js";
import { assertShownOutput } from "../tools/shown-output.js";
import {
  addAndPromote,
  memberVariables,
  removeMember,
  restartMoved,
  startLearner,
  updateMember,
} from "./membership-commands.js";
import { blocksOf, hosts, Operator, type Machine } from "./operator.js";
import { configureOn, shellOn, startService } from "./service.js";

const skip = process.platform === "linux" ? false : "needs several loopback addresses";

test("the page's commands start three members, replace a dead one, and move another", { skip }, async (t) => {
  const dir = await temporaryDir();
  const operator = new Operator(dir.path, ourBinDir);
  t.after(async () => {
    await operator.killMembers();
    await dir.remove();
  });
  const server = ourCommand().join(" ");
  const [health = ""] = await blocksOf("installation.md", "sh", "Test the cluster");
  await Promise.all(hosts.map((host) => operator.serve(host, server, configureOn(host), shellOn(host), startService)));
  assert.equal(
    (await operator.runCommands(1, "export ETCDCTL_ENDPOINTS=10.0.0.1:2379", `{ ${health} } 2>&1`)).match(
      / is healthy: /g,
    )?.length,
    3,
  );

  const onThird = memberVariables(3);
  await operator.runCommands(3, onThird, "etcdctl put kept value");
  await operator.serving.get(3)!.kill();
  await operator.runCommands(3, onThird, ...(await blocksOf("operation.md", "sh", "Replace a failed member")));
  /** Starts the new member while `run`, which saves its settings, waits for it. */
  const admit = async <T>(host: Machine, variables: string, run: () => Promise<T>): Promise<T> => {
    await operator.runCommands(host, ": > /var/lib/member-add.txt");
    const startWhenAdded = async (): Promise<void> => {
      await until(
        async () => (await operator.runCommands(host, "cat /var/lib/member-add.txt")).includes("existing"),
        "added",
      );
      await operator.serve(host, server, variables, startLearner);
    };
    return (await Promise.all([run(), startWhenAdded()]))[0];
  };
  const [replace = ""] = await blocksOf("operation.md", "sh", "Replace a member");
  const replaceThird = (host: Machine, variables: string): Promise<string> =>
    admit(host, variables, () => operator.runCommands(host, variables, "exec 2>&1", replace));
  await replaceThird(3, onThird);
  await operator.runCommands(4, configureOn(4));
  const onFourth = memberVariables(4, [1, 2]);
  await assert.rejects(operator.runCommands(4, onFourth, replace.replace("n3", "absent")), "the exit status is kept");
  const progress = (await replaceThird(4, onFourth)).replaceAll(
    /^(Retrying|.* to (catch up|respond|reach|obtain)).*\n/gm,
    "",
  );
  await assertShownOutput(["operation.md", "Replace a member"], progress);
  assert.match(await operator.runCommands(4, "cat /var/lib/member-add.txt"), /^Member +\w+ replaced by/m);
  await operator.serving.get(3)!.exited;
  await operator.runWithRetry(4, onFourth, removeMember);
  await admit(3, onThird, () => operator.runWithRetry(3, onThird, addAndPromote));
  assert.match(await operator.runCommands(3, "cat /var/lib/member-add.txt"), /^Member +\w+ promoted in cluster/m);
  assert.match(await operator.runCommands(3, "etcdctl --endpoints=10.0.0.3:2379 get kept"), /^kept\nvalue\n$/);
  const members = await operator.runCommands(3, onThird, "etcdctl member list");
  assert.deepEqual(members.match(/, started, n\d, .*, false$/gm)?.length, 3, members);

  const onSecond = memberVariables(2);
  const idBefore = await operator.runCommands(2, onSecond, "id_of n2");
  await operator.runWithRetry(2, onSecond, updateMember.replace("10.0.0.3", "10.0.0.2"));
  await operator.serving.get(2)!.stop();
  await operator.serve(2, server, onSecond, restartMoved);
  assert.equal(await operator.runCommands(2, "etcdctl --endpoints=10.0.0.5:2379 get kept"), "kept\nvalue\n");
  const moved = new RegExp(`^${idBefore.trim()}, started, n2, \\S+\\.5:2380, \\S+\\.5:2379, false$`, "m");
  assert.match(await operator.runCommands(2, onSecond, "etcdctl member list"), moved);
});
