/** Tests that the main thread authorizes lease renewals without the apply thread. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { decodeLeaseKeepAliveResponse, encodeLeaseKeepAliveRequest } from "../../src/proto/index.js";
import {
  base64,
  callAt,
  frame,
  GrpcClient,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  sourceBinaries,
  temporaryDir,
  until,
  type JsonObject,
} from "../support/index.js";

/** Returns a script for `node --require` that blocks the apply thread while `file` exists, and creates `file`.seen. */
const blockingHook = (file: string): string => `
  const { existsSync, readFileSync, writeFileSync } = require("node:fs");
  const file = ${JSON.stringify(file)};
  setInterval(() => {
    if (!existsSync(file) || !readFileSync("/proc/thread-self/comm", "utf8").includes("apply")) return;
    writeFileSync(file + ".seen", "");
    while (existsSync(file)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  }, 10).unref();
`;

test("renewals are accepted and rejected while the apply thread is blocked", async (t) => {
  const { path, remove } = await temporaryDir();
  const [block, hook] = [join(path, "block"), join(path, "hook.cjs")];
  await writeFile(hook, blockingHook(block));
  const command = [process.execPath, "--require", hook, sourceBinaries.etcd];
  const options = await optionsWithFixedIds(command, join(path, "data"), [...longTimeoutFlags, "--bcrypt-cost=4"]);
  let member = await Member.start(options);
  const client = new GrpcClient(member.port);
  t.after(() => (client.close(), member.kill().then(remove)));
  await member.ready();

  let root = {};
  const call = (method: string, request: JsonObject) => callAt(member.port, method, request, root);
  const login = async (name: string) => ({
    token: String((await call("Auth/Authenticate", { name, password: "p" }))["token"]),
  });
  const put = (key: string, lease: number) => ({ key: base64(key), lease: String(lease) });
  /** Renews leases on a new stream. Returns the renewed IDs, followed by the stream's error. */
  const renewBlocked = async (headers: Record<string, string>, ...ids: bigint[]): Promise<string> => {
    // The call waits until a new leader has applied the earlier entries.
    await call("Lease/LeaseTimeToLive", { ID: "1" });
    await writeFile(block, "");
    await until(() => existsSync(`${block}.seen`), "the apply thread is blocked");
    const body = Buffer.concat(ids.map((ID) => frame(encodeLeaseKeepAliveRequest({ ID }))));
    const { messages, message } = await client.raw({ path: "/etcdserverpb.Lease/LeaseKeepAlive", body, headers });
    await rm(block);
    await rm(`${block}.seen`);
    const renewed = messages.map((each) => decodeLeaseKeepAliveResponse(each)).filter(({ TTL }) => TTL > 0);
    return [...renewed.map(({ ID }) => ID), message].join(" ").trim();
  };

  const range = { key: base64("a/"), range_end: base64("a0") };
  for (const name of ["root", "alice"]) {
    await call("Auth/UserAdd", { name, password: "p" });
    await call("Auth/RoleAdd", { name });
    await call("Auth/UserGrantRole", { user: name, role: name });
  }
  await call("Auth/RoleGrantPermission", { name: "alice", perm: { permType: "WRITE", ...range } });
  for (const ID of ["1", "2", "3"]) await call("Lease/LeaseGrant", { ID, TTL: "3600" });
  await call("KV/Put", put("a/early", 1));
  await call("Auth/AuthEnable", {});
  root = await login("root");
  let alice = await login("alice");
  const denied = "etcdserver: permission denied";

  // The check of lease 2 takes several steps, and reaches its oldest key last.
  await call("KV/Put", put("secret", 2));
  for (let txn = 0; txn < 20; txn++)
    await call("KV/Txn", {
      success: Array.from({ length: 128 }, (_, i) => ({ request_put: put(`a/${txn}/${i}`, 2) })),
    });
  assert.equal(await renewBlocked(alice, 1n, 2n, 3n), `1 ${denied}`);
  await call("KV/Put", put("secret", 0));
  assert.equal(await renewBlocked(alice, 2n, 1n, 2n, 3n), "2 1 2 3");
  await call("KV/Put", put("secret", 1));
  assert.equal(await renewBlocked(alice, 2n, 1n), `2 ${denied}`);
  assert.equal(await renewBlocked(root, 1n), "1");
  assert.equal(await renewBlocked({}, 3n), "etcdserver: user name is empty");
  assert.equal(await renewBlocked({ token: "invalid" }, 3n), "etcdserver: invalid auth token");

  await call("Lease/LeaseRevoke", { ID: "2" });
  await call("KV/Put", put("a/late", 3));
  client.close();
  await member.stop();
  member = await Member.start(options);
  await member.ready();
  root = {};
  root = await login("root");
  alice = await login("alice");
  assert.equal(await renewBlocked(alice, 3n, 1n), `3 ${denied}`);
  await call("Auth/RoleRevokePermission", { role: "alice", ...range });
  assert.equal(await renewBlocked(alice, 3n), denied);
});
