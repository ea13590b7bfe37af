/** Checks the examples in the help pages. All must parse, and those that need only one member are run in a shell. */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { test } from "node:test";
import type { Command } from "../../../src/tools/cli/index.js";
import { etcdctl } from "../../../src/tools/etcdctl/index.js";
import { etcdutl } from "../../../src/tools/etcdutl/index.js";
import { Member, optionsWithFixedIds, ourCommand, temporaryDir } from "../../support/index.js";
import { ownProxies } from "../own-proxies.js";
import { programEnv, runProgram } from "../pair.js";
import { programPath } from "./harness.js";

const roots = [etcdctl(), etcdutl(), ownProxies([])];
const withDescendants = (command: Command): Command[] => [command, ...command.commands.flatMap(withDescendants)];
const scripts = new Map(
  roots
    .flatMap(withDescendants)
    .flatMap(({ path, spec }) => (spec.examples ? [[path, Object.values(spec.examples).flat().join("\n")]] : [])),
);

/** The commands whose examples are run, in an order that meets their preconditions, with the expected output. */
const outputs: Readonly<Record<string, RegExp>> = {
  "etcdctl put": /^OK\nOK\nOK\n$/,
  "etcdctl get": /^blue\nconfig\/color\n\nconfig\/hosts\n\nconfig\/offset\n.*"Count" : 3\nconfig\/offset\n-5\n/s,
  "etcdctl del": /^1\nconfig\/color\nblue\n0\n0\n$/,
  "etcdctl txn": /^SUCCESS\n\nOK\n$/,
  "etcdctl lease": /keepalived with TTL\(60\).*attached keys\(\[services\/web\]\)/s,
  "etcdctl lock": /^locked at revision \d+\n$/,
  "etcdctl compaction": /^compacted revision \d+\n$/,
  "etcdctl defrag": /^Finished defragmenting/,
  "etcdctl endpoint": /is healthy.*IS LEADER/s,
  "etcdctl member list": /PEER ADDRS.*, started, /s,
  "etcdctl downgrade": /^Downgrade validate success/,
  "etcdctl snapshot save": /^Snapshot saved at backup.db\n.*TOTAL KEYS/s,
  "etcdutl snapshot status": /TOTAL KEYS/,
  "etcdutl hashkv": /HASH REVISION/,
  "etcdutl snapshot restore": /restored snapshot.*"local.etcd".*restored snapshot.*"n1.etcd"/s,
  "etcdutl defrag": /finished defragmenting/,
  "etcdutl migrate": /updated storage version/,
  "etcdctl role": /Role shop updated\n$/,
  "etcdctl user": /KV Write:\n\t\[shop\/, shop0\)/,
  "etcdctl auth enable": /^Authentication Enabled$/m,
};

/** The commands whose examples are only parsed, because they run until they are interrupted or involve other hosts. */
const notRun = [
  "etcdctl member add",
  "etcdctl member replace",
  "etcdctl watch",
  "etcdctl elect",
  "etcdctl make-mirror",
  "etcd gateway start",
  "etcd grpc-proxy start",
];

test("every command with examples is covered", () => {
  assert.deepEqual([...scripts.keys()].toSorted(), [...Object.keys(outputs), ...notRun].toSorted());
});

test("the examples that are not run use valid flags", () => {
  for (const path of notRun) {
    for (const line of scripts.get(path)!.split("\n")) {
      const [tool, ...args] = line.split(" ");
      const { command, rest } = roots.find(({ name }) => name === tool)!.find(args);
      assert.equal(command.path, path);
      assert.doesNotThrow(() => command.allFlags().parse(rest), line);
    }
  }
});

test("the other examples succeed in a shell", async (t) => {
  const dir = await temporaryDir();
  const options = await optionsWithFixedIds(ourCommand(), join(dir.path, "data"), ["--bcrypt-cost=4"]);
  // --cluster connects to the advertised URL.
  const endpoint = `http://127.0.0.1:${options.clientPort}`;
  const member = await Member.start({ ...options, advertiseClientUrl: endpoint });
  t.after(async () => {
    await member.kill();
    await dir.remove();
  });
  const env = {
    ...programEnv,
    PATH: `${dirname(programPath("etcdctl"))}:${programEnv["PATH"]}`,
    ETCDCTL_ENDPOINTS: endpoint,
    PASSWORD: "secret",
  };
  for (const [path, expected] of Object.entries(outputs)) {
    const example = scripts.get(path)!;
    // A flag is rejected if its variable is set too.
    const unset = example.includes("--command-timeout") ? "unset ETCDCTL_COMMAND_TIMEOUT" : "";
    const script = ["set -eo pipefail", 'cd "$0"', unset, example].join("\n");
    const { stdout, stderr, code } = await runProgram("bash", ["--norc", "-c", script, dir.path], { env });
    assert.equal(code, 0, `${path}: ${stderr}`);
    assert.match(stdout + stderr, expected, `${path}: ${stdout}${stderr}`);
  }
});
