/** The client library behind load balancers, DNS names and NAT gateways, and with credentials that change. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createPrivateKey } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { promisify } from "node:util";
import { AuthError, connect, optionsFromEnv, UnavailableError } from "../../../src/client/library/index.js";
import { decodeAuthenticateResponse, encodeAuthenticateRequest } from "../../../src/proto/index.js";
import { GrpcClient } from "../../../src/client/index.js";
import { freePorts, hangMs, test, until } from "../../support/index.js";
import { startBalancer } from "./balancer.js";
import { balancerTest, faultTest, libraryTest, longTtl, range, reader } from "./harness.js";

const run = promisify(execFile);

balancerTest("views and lock waiters leave a member that hangs", {}, async (fixture, name) => {
  const { admin, cluster, t } = fixture;
  const proxy = await fixture.proxy();
  const backends = [proxy.endpoint, `${cluster.endpoints[0]} backup`];
  const endpoints = await startBalancer(t, name, backends, name === "nginx" ? "" : "default-server check inter 200ms");
  const client = await fixture.connect({ endpoints, keepAlive: { intervalMs: 600, timeoutMs: 300 }, timeoutMs: 2000 });
  const holder = await (await admin.session(longTtl)).lock("job");
  const waiter = (await client.session({ ...longTtl, timeoutMs: hangMs })).lock("job");
  const view = await client.live({ timeoutMs: hangMs });
  await fixture.untilCount("job/", 2);
  await admin.put("flag", "old");
  await until(() => view.has("flag"), "the watch is established");
  proxy.hang();
  await admin.put("flag", "new");
  await holder.close();
  await until(() => view.get("flag") === "new" && view.isCurrent, "the view catches up");
  await waiter;
  assert.equal(await client.leases.renew((await admin.leases.grant(600)).id, { timeoutMs: hangMs }), 600);
});

balancerTest("a rejection by the proxy is final, and is not an unknown outcome", {}, async (fixture, name) => {
  const statuses = { "Watch/Watch": 403, "KV/DeleteRange": 401, "KV/Txn": 404 };
  const rules = Object.entries(statuses).map(([method, status]) =>
    name === "nginx"
      ? `location /etcdserverpb.${method} { return ${status}; }`
      : `http-request deny deny_status ${status} if { path_end ${method} }`,
  );
  rules.push(name === "nginx" ? "client_max_body_size 1m;" : "http-request deny deny_status 413 if { path_end Put }");
  const client = await fixture.connect({
    endpoints: await startBalancer(fixture.t, name, fixture.cluster.endpoints, rules.join("\n")),
  });
  await assert.rejects(client.watch().ready, { name: "AuthError", code: "PermissionDenied" });
  await assert.rejects(client.delete("a"), { name: "AuthError", code: "Unauthenticated" });
  await assert.rejects(client.atomic().put("a", "").commit(), { name: "EtcdError", code: "Unimplemented" });
  await assert.rejects(client.put("a", "x".repeat(1_200_000)), { name: "EtcdError", message: /413/ });
  assert.equal(await client.count(), 0);

  const dead = await startBalancer(
    fixture.t,
    name,
    [`127.0.0.1:${(await freePorts(1))[0]}`],
    name === "nginx" ? "" : "retries 0",
  );
  await fixture.admin.put("a", "1");
  const args = [`--endpoints=${dead},${fixture.cluster.endpoints[0]}`, `--command-timeout=${hangMs}ms`, "get", "a"];
  assert.equal((await run(fixture.programs.etcdctl, args)).stdout, "a\n1\n");
});

balancerTest(
  "a drained member serves writes if the proxy replaces the user agent",
  { members: 3 },
  async (fixture, name) => {
    const { admin, cluster, programs, t } = fixture;
    const leader = await cluster.leader();
    const { endpoint } = cluster.members.find((member) => member !== leader)!;
    const rule = name === "nginx" ? "grpc_set_header User-Agent proxy;" : "http-request set-header User-Agent proxy";
    const client = await fixture.connect({ endpoints: await startBalancer(t, name, [endpoint], rule) });
    const view = await client.live();
    const drain = [
      `--endpoints=${endpoint}`,
      "member",
      "drain",
      (await admin.maintenance.status(endpoint)).memberId.toString(16),
    ];
    await until(() => run(programs.etcdctl, drain).then(Boolean, () => false), "the member is drained");
    for (const _ of range(3)) await view.waitFor(await client.put("a", ""));
    assert.equal(view.entry("a")?.version, 3);
  },
);

libraryTest(
  "an idle watch stream is kept although the server ignores progress requests and rejects its token",
  { auth: true },
  async (fixture) => {
    const { client, proxy } = await fixture.proxied({ keepAlive: { intervalMs: 2000, timeoutMs: 2000 } });
    proxy.isRecording = true;
    await client.watch({ key: "future", from: 1000 }).ready;
    await fixture.admin.auth.changePassword("root", "other");
    await until(() => proxy.recorded.split("future").length > 3, "the stream has been probed twice");
    assert.equal(proxy.connections, 1);
  },
);

libraryTest("the first write after an idle period does not use a connection that was dropped", {}, async (fixture) => {
  const { client, proxy } = await fixture.proxied();
  const now = Date.now;
  let skippedMs = 0;
  fixture.t.mock.method(Date, "now", () => now() + skippedMs);
  // The server must not count the pings on a healthy connection as excessive.
  const faults = [...range(5).map(() => () => {}), () => proxy.cut(), () => proxy.forget()];
  for (const fault of faults) {
    fault();
    skippedMs += 60_000;
    await client.put("a", "");
  }
  assert.equal((await client.get("a"))?.version, faults.length);
});

faultTest("an outage is reported, and does not block tryLock() or the release of a lock", {}, async (fixture) => {
  const events: string[] = [];
  const { client, proxy } = await fixture.proxied({
    closeTimeoutMs: 100,
    onEvent: ({ type }) => type === "connected" || events.push(type),
  });
  const [view, session] = [await client.live(), await client.session(longTtl)];
  const held = [await session.lock("held/job"), await session.register("held", { addr: "a:1" })];
  assert.deepEqual([client.isAvailable, view.isCurrent], [true, true]);
  proxy.refuse();
  await until(() => events.length > 0, "the outage is reported");
  assert.deepEqual([client.isAvailable, view.isCurrent], [false, false]);
  await assert.rejects(session.tryLock("other", { timeoutMs: 50 }), UnavailableError);
  for (const each of held) await each.close();
  proxy.heal();
  await until(() => view.isCurrent, "the view is current again");
  await fixture.untilCount("held/", 0);
  assert.deepEqual(events.slice(0, 2), ["unavailable", "available"]);
  await client.close();
  assert.deepEqual([client.isAvailable, view.isCurrent], [false, false]);
});

libraryTest("passwords and tokens rotate without ending sessions or watches", { auth: true }, async (fixture) => {
  const { admin, cluster } = fixture;
  let user = { name: "app", password: "old" };
  let logins = 0;
  await admin.auth.addUser(user.name, user.password);
  await admin.auth.grantRole(user.name, "root");
  const { client, proxy } = await fixture.proxied({ user: () => (logins++, user) });
  const issuer = new GrpcClient(cluster.endpoints[0]!, hangMs);
  fixture.t.after(() => issuer.close());
  const token = async (): Promise<string> =>
    decodeAuthenticateResponse(await issuer.unary("/etcdserverpb.Auth/Authenticate", encodeAuthenticateRequest(user)))
      .token;
  const bearer = await fixture.connect({ user: undefined, token });
  const lock = await (await client.session(longTtl)).lock("job");
  const watcher = client.watch({ key: "a" });
  await watcher.ready;
  await admin.auth.changePassword(user.name, "new");
  logins = 0;
  proxy.cut();
  await until(() => logins > 1, "the old password has been rejected");
  await assert.rejects(client.get("a"), AuthError);
  user = { ...user, password: "new" };
  const revision = await bearer.put("a", "");
  assert.equal((await reader(watcher)())[0]?.revision, revision);
  assert.equal(lock.signal.aborted, false);
});

libraryTest(
  "reads etcdctl's variables, rereads certificates, and decrypts keys",
  { tls: true, auth: true },
  async (fixture) => {
    const { env, connectOptions } = fixture.cluster;
    const proxy = await fixture.proxy();
    const options = optionsFromEnv({ ...env, ETCDCTL_ENDPOINTS: proxy.endpoint.replace("127.0.0.1", "localhost") });
    await using client = await connect({ ...options, timeoutMs: hangMs });
    const lock = await (await client.session(longTtl)).lock("job");
    const caFile = env["ETCDCTL_CACERT"]!;
    const ca = await readFile(caFile);

    const warned = once(process, "warning");
    await writeFile(caFile, "half written");
    proxy.cut();
    assert.match(String(await warned), /keeps its previous tls option/);
    await client.get("a");
    await writeFile(caFile, connectOptions.tls!.cert!);
    proxy.cut();
    await until(
      () =>
        client.get("a", { timeoutMs: 200 }).then(
          () => false,
          (error: Error) => /certificate/.test(error.message),
        ),
      "the client uses the other CA",
    );
    await writeFile(caFile, ca);
    assert.equal((await client.atomic().check(lock).commit()).ok, true);

    const passphrase = "secret";
    const key = createPrivateKey(String(connectOptions.tls!.key)).export({
      type: "pkcs8",
      format: "pem",
      cipher: "aes-256-cbc",
      passphrase,
    });
    const tls = { ...connectOptions.tls, key };
    assert.equal(await (await fixture.connect({ tls: { ...tls, passphrase } })).count(), 1);
    for (const wrong of [undefined, "wrong"])
      await assert.rejects(fixture.connect({ tls: { ...tls, passphrase: wrong } }), /tls.passphrase/);
  },
);

test("rejects variables and credential functions that cannot work", async () => {
  assert.deepEqual(optionsFromEnv({ ETCDCTL_USER: "a:b:c", ETCDCTL_ENDPOINTS: "" }), {
    user: { name: "a", password: "b:c" },
  });
  assert.deepEqual(optionsFromEnv({ ETCDCTL_USER: "a:b", ETCDCTL_PASSWORD: "c" }).user, { name: "a:b", password: "c" });
  for (const name of ["ETCDCTL_USER", "ETCDCTL_DISCOVERY_SRV", "ETCDCTL_INSECURE_TRANSPORT"])
    assert.throws(() => optionsFromEnv({ [name]: "x" }), new RegExp(name));
  const endpoints = `127.0.0.1:${(await freePorts(1))[0]}`;
  await assert.rejects(connect({ endpoints, token: () => "" }), TypeError);
  await assert.rejects(connect({ endpoints, token: () => new Promise(() => {}), timeoutMs: 10 }), /did not return/);
});
