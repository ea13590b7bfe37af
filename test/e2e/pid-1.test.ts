/** Tests signals and exit codes of a server that is the first process of a PID namespace, as in a container. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import type { TestContext } from "node:test";
import { freePorts, Member, optionsWithFixedIds, ourBinaries, temporaryDir, testWithBoth } from "../support/index.js";

const asRoot = process.getuid?.() === 0 ? [] : ["--map-root-user"];
const asInit = ["unshare", ...asRoot, "--pid", "--fork", "--mount-proc", "--kill-child"];
const hasNamespaces = spawnSync("env", [...asInit, "true"]).status === 0;

async function launch(t: TestContext, etcd: string, flags: readonly string[], isBare = false): Promise<Member> {
  const dir = await temporaryDir();
  const options = await optionsWithFixedIds([...asInit, etcd], dir.path, flags);
  const member = isBare ? Member.launchBare(options, flags) : Member.launch(options);
  t.after(() => member.kill().then(dir.remove));
  return member;
}

/** Signals the server, which is the child of `unshare`, and returns its exit code. */
async function exitCodeAfter(member: Member, signal: NodeJS.Signals): Promise<number | null> {
  process.kill(Number(readFileSync(`/proc/${member.pid}/task/${member.pid}/children`, "utf8")), signal);
  return (await member.exited).code;
}

testWithBoth(
  "as PID 1, a ready member exits with 0 on SIGTERM and SIGINT, and with 2 on others",
  async (t, { etcd }) => {
    if (!hasNamespaces) return t.skip("needs PID namespaces");
    for (const [signal, code] of [
      ["SIGTERM", 0],
      ["SIGINT", 0],
      ["SIGHUP", 2],
      ["SIGQUIT", 2],
    ] as const) {
      const member = await launch(t, etcd, []);
      await member.ready();
      // etcd installs its handlers just before it logs this line.
      if (etcd !== ourBinaries.etcd) await member.waitForLog("notifying init daemon");
      assert.equal(await exitCodeAfter(member, signal), code, signal);
    }
  },
);

testWithBoth("as PID 1, a member that is not ready exits with 2 on SIGTERM and SIGINT", async (t, { etcd }) => {
  if (!hasNamespaces) return t.skip("needs PID namespaces");
  const [absent] = await freePorts(1);
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    for (const stage of ["starting an etcd server", "starting local member"]) {
      const member = await launch(t, etcd, [
        `--initial-cluster=default=http://127.0.0.1:7,b=http://127.0.0.1:${absent}`,
      ]);
      await member.waitForLog(stage);
      assert.equal(await exitCodeAfter(member, signal), 2, `${signal} after "${stage}"`);
    }
  }
});

testWithBoth("as PID 1, a gateway exits with 2 on SIGTERM", async (t, { etcd }) => {
  if (!hasNamespaces) return t.skip("needs PID namespaces");
  const [listen, absent] = await freePorts(2);
  const flags = ["gateway", "start", `--listen-addr=127.0.0.1:${listen}`, `--endpoints=127.0.0.1:${absent}`];
  const gateway = await launch(t, etcd, flags, true);
  await gateway.waitForLog("ready to proxy client requests");
  assert.equal(await exitCodeAfter(gateway, "SIGTERM"), 2);
});

testWithBoth("as PID 1, a failed start exits with 1, and an unknown flag with 2", async (t, { etcd }) => {
  if (!hasNamespaces) return t.skip("needs PID namespaces");
  assert.equal((await (await launch(t, etcd, ["--data-dir=/dev/null/data"])).exited).code, 1);
  assert.equal((await (await launch(t, etcd, ["--no-such-flag"])).exited).code, 2);
});
