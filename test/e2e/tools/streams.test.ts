/** Tests etcdctl's long-lived streams, directly and through the gRPC proxy, when their auth tokens expire. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { until } from "../../support/index.js";
import { programEnv } from "../pair.js";
import { programPath, ToolHarness } from "./harness.js";

const tokenTtlMs = 2000;
const user = "--user=root:pw";

// Unlike a simple token, a JWT expires even while it is in use.
const harness = await ToolHarness.start((directory) => {
  writeFileSync(join(directory, "secret"), "secret");
  return ["--bcrypt-cost=4", `--auth-token=jwt,sign-method=HS256,priv-key=${directory}/secret,ttl=${tokenTtlMs}ms`];
});
after(() => harness.stop());
for (const line of ["user add root:pw", "user grant-role root root", "auth enable"])
  await harness.ctl(...line.split(" "));

/** Starts a program, and returns a function that waits until its output matches. */
function launch(
  t: TestContext,
  name: "etcd" | "etcdctl",
  args: readonly string[],
): (pattern: RegExp) => Promise<string[]> {
  const child = spawn(programPath(name), args, { env: programEnv, stdio: ["ignore", "pipe", "pipe"] });
  const closed = once(child, "close");
  // A member writes to its data directory until it has exited.
  t.after(async () => {
    child.kill("SIGKILL");
    await closed;
  });
  let output = "";
  let hasExited = false;
  child.on("close", () => (hasExited = true));
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  return async (pattern) => {
    await until(
      () => pattern.test(output) || hasExited,
      () => output,
    );
    return pattern.exec(output) ?? assert.fail(`${name} exited: ${output}`);
  };
}

/** Starts a proxy on port 0 and returns the address that it logs. */
async function startProxy(t: TestContext, kind: "grpc-proxy" | "gateway"): Promise<string> {
  const waitForOutput = launch(t, "etcd", [
    kind,
    "start",
    `--endpoints=${harness.endpoint}`,
    "--listen-addr=127.0.0.1:0",
  ]);
  return (await waitForOutput(/"listening for .* client requests".*"address":"(.*?)"/))[1]!;
}

test("a watch resumes after a restart although its token has expired", async (t) => {
  await harness.ctl(user, "put", "k", "before");
  const endpoints = [harness.endpoint, await startProxy(t, "grpc-proxy")];
  const watches = endpoints.map((one) => launch(t, "etcdctl", [`--endpoints=${one}`, user, "watch", "k", "--rev=1"]));
  for (const waitForOutput of watches) await waitForOutput(/before/);
  await delay(tokenTtlMs);
  await harness.restart();
  await harness.ctl(user, "put", "k", "after");
  for (const waitForOutput of watches) await waitForOutput(/^PUT\nk\nbefore\n(\{"level".*\n)*PUT\nk\nafter\n$/m);
});

test("lease keep-alive outlives its token", async (t) => {
  const endpoints = [harness.endpoint, await startProxy(t, "grpc-proxy")];
  const keepAlive = async (endpoint: string, i: number): Promise<void> => {
    const id = (await harness.ctl(user, "lease", "grant", "9")).split(" ")[1]!;
    await harness.ctl(user, "put", `leased${i}`, "", `--lease=${id}`);
    // Renewals are 3 s apart, so the second one comes after the token has expired.
    await launch(t, "etcdctl", [`--endpoints=${endpoint}`, user, "lease", "keep-alive", id])(/(keepalived.*){2}/s);
  };
  await Promise.all(endpoints.map(keepAlive));
});

test("listeners on port 0 log their real ports", async (t) => {
  const urls = ["client", "client-http", "metrics", "peer"].map(
    (kind, i) => `--listen-${kind}-urls=http://127.0.0.${i + 1}:0`,
  );
  const flags = [
    `--data-dir=${join(harness.directory, "zero")}`,
    "--advertise-client-urls=http://127.0.0.1:0",
    ...urls,
  ];
  const waitForOutput = launch(t, "etcd", flags);
  for (const line of ['"traffic":"http"', '"serving metrics"', '"serving peer traffic"']) {
    const [, address] = await waitForOutput(new RegExp(`${line}.*"address":"(?:http://)?(.*?)"`));
    assert.equal((await fetch(`http://${address}/${line.includes("peer") ? "version" : "metrics"}`)).status, 200, line);
  }
  const [, grpc] = await waitForOutput(/"traffic":"grpc".*"address":"(.*?)"/);
  await launch(t, "etcdctl", [`--endpoints=${grpc}`, "put", "k", "v"])(/^OK/);
  await launch(t, "etcdctl", [`--endpoints=${await startProxy(t, "gateway")}`, user, "put", "k", "v"])(/^OK/);
});
