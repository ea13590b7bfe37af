/** Long-lived streams of etcdctl, directly and through the gRPC proxy, when their auth tokens expire. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { until } from "../../support/index.js";
import { programEnv } from "../pair.js";
import { programPath, ToolRig } from "./rig.js";

const tokenTtlMs = 2000;
const user = "--user=root:pw";

// Unlike a simple token, a JWT expires even while it is in use.
const rig = await ToolRig.start((directory) => {
  writeFileSync(join(directory, "secret"), "secret");
  return ["--bcrypt-cost=4", `--auth-token=jwt,sign-method=HS256,priv-key=${directory}/secret,ttl=${tokenTtlMs}ms`];
});
after(() => rig.stop());
for (const line of ["user add root:pw", "user grant-role root root", "auth enable"]) await rig.ctl(...line.split(" "));

/** Starts a program, and returns a function that waits until its output matches. */
function launch(
  t: TestContext,
  name: "etcd" | "etcdctl",
  args: readonly string[],
): (pattern: RegExp) => Promise<string[]> {
  const child = spawn(programPath(name), args, { env: programEnv, stdio: ["ignore", "pipe", "pipe"] });
  t.after(() => child.kill());
  let output = "";
  let hasEnded = false;
  child.on("close", () => (hasEnded = true));
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  return async (pattern) => {
    await until(
      () => pattern.test(output) || hasEnded,
      () => output,
    );
    return pattern.exec(output) ?? assert.fail(`${name} exited: ${output}`);
  };
}

/** Returns the proxy's address, as logged for port 0. */
async function startProxy(t: TestContext, kind: "grpc-proxy" | "gateway"): Promise<string> {
  const printed = launch(t, "etcd", [kind, "start", `--endpoints=${rig.endpoint}`, "--listen-addr=127.0.0.1:0"]);
  return (await printed(/"listening for .* client requests".*"address":"(.*?)"/))[1]!;
}

test("a watch resumes after a restart although its token has expired", async (t) => {
  await rig.ctl(user, "put", "k", "before");
  const endpoints = [rig.endpoint, await startProxy(t, "grpc-proxy")];
  const watches = endpoints.map((one) => launch(t, "etcdctl", [`--endpoints=${one}`, user, "watch", "k", "--rev=1"]));
  for (const printed of watches) await printed(/before/);
  await delay(tokenTtlMs);
  await rig.restart();
  await rig.ctl(user, "put", "k", "after");
  for (const printed of watches) await printed(/^PUT\nk\nbefore\n(\{"level".*\n)*PUT\nk\nafter\n$/m);
});

test("lease keep-alive outlives its token", async (t) => {
  const endpoints = [rig.endpoint, await startProxy(t, "grpc-proxy")];
  const keepAlive = async (endpoint: string, i: number): Promise<void> => {
    const id = (await rig.ctl(user, "lease", "grant", "9")).split(" ")[1]!;
    await rig.ctl(user, "put", `leased${i}`, "", `--lease=${id}`);
    // Renewals are 3 s apart, so the second one comes after the token has expired.
    await launch(t, "etcdctl", [`--endpoints=${endpoint}`, user, "lease", "keep-alive", id])(/(keepalived.*){2}/s);
  };
  await Promise.all(endpoints.map(keepAlive));
});

test("listeners on port 0 log their real ports", async (t) => {
  const urls = ["client", "client-http", "metrics", "peer"].map(
    (kind, i) => `--listen-${kind}-urls=http://127.0.0.${i + 1}:0`,
  );
  const flags = [`--data-dir=${join(rig.directory, "zero")}`, "--advertise-client-urls=http://127.0.0.1:0", ...urls];
  const printed = launch(t, "etcd", flags);
  for (const line of ['"traffic":"http"', '"serving metrics"', '"serving peer traffic"']) {
    const [, address] = await printed(new RegExp(`${line}.*"address":"(?:http://)?(.*?)"`));
    assert.equal((await fetch(`http://${address}/${line.includes("peer") ? "version" : "metrics"}`)).status, 200, line);
  }
  const [, grpc] = await printed(/"traffic":"grpc".*"address":"(.*?)"/);
  await launch(t, "etcdctl", [`--endpoints=${grpc}`, "put", "k", "v"])(/^OK/);
  await launch(t, "etcdctl", [`--endpoints=${await startProxy(t, "gateway")}`, user, "put", "k", "v"])(/^OK/);
});
