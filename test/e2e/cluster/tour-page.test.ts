/** Runs the commands of docs/tour.md, and compares their output with what the page shows. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ourBinDir, ourCommand, temporaryDir } from "../../support/index.js";
import { blocksOf, Operator } from "./operator.js";

/** Moves the member from localhost to the address of a host. */
const address = `export ETCD_LISTEN_CLIENT_URLS=http://10.0.0.1:2379 ETCD_ADVERTISE_CLIENT_URLS=http://10.0.0.1:2379
export ETCD_LISTEN_PEER_URLS=http://10.0.0.1:2380`;

/** Ends a watch after `count` lines, in place of Ctrl-C. Other commands end by themselves. */
const ending = (command: string, count: number): string =>
  command.startsWith("etcdctl watch") ? `exec 3< <(exec ${command}); head -n ${count} <&3; kill $!` : command;

const skip = process.platform !== "linux" && "needs several loopback addresses";

test("the tour's commands print what the page shows", { skip }, async (t) => {
  const dir = await temporaryDir();
  const operator = new Operator(dir.path, ourBinDir);
  t.after(() => operator.killMembers().then(dir.remove));
  const [start = ""] = await blocksOf("tour.md", "sh");
  await operator.serve(1, ourCommand().join(" "), `cd ${dir.path}`, address, start);

  const transcripts = await blocksOf("tour.md", "console");
  assert.equal(transcripts.length, 6);
  for (const transcript of transcripts) {
    const lines = transcript.trimEnd().split("\n");
    const output = lines.filter((line) => !line.startsWith("$ "));
    const commands = lines.filter((line) => line.startsWith("$ ")).map((line) => ending(line.slice(2), output.length));
    const printed = await operator.runCommands(1, "export ETCDCTL_ENDPOINTS=10.0.0.1:2379", ...commands);
    assert.equal(printed, `${output.join("\n")}\n`, transcript);
  }
});
