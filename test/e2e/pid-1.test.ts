/** Tests signals and exit codes of a program that is the first process of a PID namespace, as in a container. */
import assert from "node:assert/strict";
import { spawn, spawnSync, type ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import type { TestContext } from "node:test";
import {
  freePorts,
  Member,
  optionsWithFixedIds,
  ourBinaries,
  packageRoot,
  temporaryDir,
  test,
  testWithBoth,
  until,
} from "../support/index.js";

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

/** Signals the program that the `unshare` process with this ID has started. */
function signalChildOf(pid: number, signal: NodeJS.Signals): void {
  const child = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"));
  assert.ok(child > 0, "the program has already exited");
  process.kill(child, signal);
}

async function exitCodeAfter(member: Member, signal: NodeJS.Signals): Promise<number | null> {
  signalChildOf(member.pid, signal);
  return (await member.exited).code;
}

function launchTool(t: TestContext, command: readonly string[]): ChildProcessWithoutNullStreams {
  const tool = spawn("env", [...asInit, ...command]);
  // On SIGQUIT, a Go program prints its stacks before it exits.
  tool.stderr.resume();
  t.after(() => tool.kill("SIGKILL"));
  return tool;
}

async function toolExitCodeAfter(tool: ChildProcessWithoutNullStreams, signal: NodeJS.Signals): Promise<number | null> {
  signalChildOf(tool.pid!, signal);
  await until(() => tool.exitCode !== null || tool.signalCode !== null, `the program exits on ${signal}`);
  return tool.exitCode;
}

/** Starts a tool, and waits until it has connected to an endpoint that never responds. */
async function launchWaitingTool(t: TestContext, command: readonly string[]): Promise<ChildProcessWithoutNullStreams> {
  const server = createServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const tool = launchTool(t, [...command, `--endpoints=http://127.0.0.1:${(server.address() as AddressInfo).port}`]);
  await once(server, "connection");
  return tool;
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

testWithBoth("as PID 1, etcdctl exits with 2 on a signal that its command does not handle", async (t, { etcdctl }) => {
  if (!hasNamespaces) return t.skip("needs PID namespaces");
  for (const signal of ["SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT"] as const) {
    const tool = await launchWaitingTool(t, [etcdctl, "watch", "key", "--dial-timeout=10m"]);
    assert.equal(await toolExitCodeAfter(tool, signal), 2, signal);
  }
});

testWithBoth("as PID 1, etcdctl stops while it reads input, and releases its locks", async (t, { etcd, etcdctl }) => {
  if (!hasNamespaces) return t.skip("needs PID namespaces");
  const member = await launch(t, etcd, []);
  await member.ready();
  const endpoints = `--endpoints=127.0.0.1:${member.port}`;
  const reader = launchTool(t, [etcdctl, endpoints, "txn", "--interactive"]);
  await once(reader.stdout, "data");
  assert.equal(await toolExitCodeAfter(reader, "SIGTERM"), 2);

  const holder = launchTool(t, [etcdctl, endpoints, "lock", "name", "--ttl=600"]);
  await once(holder.stdout, "data");
  assert.equal(await toolExitCodeAfter(holder, "SIGTERM"), 0);

  // The read between two signals keeps the kernel from merging them.
  const program = ["sh", "-c", 'for i in 1 2 3; do kill -TERM 1; "$@" get name; done', "sh", etcdctl, endpoints];
  const runner = launchTool(t, [etcdctl, endpoints, "lock", "name", "--ttl=600", "--", ...program]);
  assert.deepEqual(await once(runner, "exit"), [0, null], "repeated signals let the program finish");
  const { status, stdout } = spawnSync(etcdctl, [endpoints, "get", "--prefix", "name"], { encoding: "utf8" });
  assert.deepEqual([status, stdout], [0, ""]);
});

test("as PID 1, etcd-bench exits with 2 on SIGINT while it connects", async (t) => {
  if (!hasNamespaces) return t.skip("needs PID namespaces");
  const tool = await launchWaitingTool(t, [process.execPath, join(packageRoot, "dist/bench/load/etcd-bench.js")]);
  assert.equal(await toolExitCodeAfter(tool, "SIGINT"), 2);
});

test("as PID 1, a program exits with 2 on a signal whose last listener has been removed", async (t) => {
  if (!hasNamespaces) return t.skip("needs PID namespaces");
  const script = `(await import(process.argv[1])).exitOnSignalsAsInit();
    process.once("SIGINT", () => console.log("handled")).stdin.resume();
    console.log("ready");`;
  const native = join(packageRoot, "dist/src/platform/native/index.js");
  const tool = launchTool(t, [process.execPath, "--input-type=module", "--eval", script, native]);
  await once(tool.stdout, "data");
  signalChildOf(tool.pid!, "SIGINT");
  await once(tool.stdout, "data");
  assert.equal(await toolExitCodeAfter(tool, "SIGINT"), 2);
});
