/** The client library's reads, writes and transactions. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { getEventListeners } from "node:events";
import { bytes, json, AuthError, ClosedError, CompactedError, DecodeError } from "../../../src/client/library/index.js";
import { connect, EtcdError, OutcomeUnknownError, UnavailableError } from "../../../src/client/library/index.js";
import { freePorts, hangMs, ourBinaries, test, until } from "../../support/index.js";
import { faultTest, libraryTest, range, reader } from "./harness.js";

libraryTest("gets, puts and deletes with codecs and namespaces", {}, async ({ admin, cluster }) => {
  await using etcd = await connect({ ...cluster.connectOptions, namespace: "app/" });
  const config = etcd.prefix("config/", json<{ port: number }>());
  const revision = await config.put("a", { port: 1 });
  const expected = { key: "a", value: { port: 1 }, createRevision: revision, modRevision: revision, version: 1 };
  assert.deepEqual({ ...(await config.get("a")) }, { ...expected, lease: undefined });
  assert.equal((await admin.get("app/config/a"))?.value, '{"port":1}');
  await config.put("a", { port: 2 });
  assert.deepEqual((await config.get("a", { revision }))?.value, { port: 1 });
  assert.deepEqual(
    [await config.delete("a"), await config.delete("a"), await config.get("a")],
    [true, false, undefined],
  );

  const large = new Uint8Array(1 << 20).map((_, i) => i % 251);
  await etcd.prefix("", bytes).put("bin\udcff\0", large);
  assert.deepEqual(
    (await etcd.prefix("", bytes).list().toArray()).map(({ key, value }) => [key, value]),
    [["bin\udcff\0", large]],
  );
  await assert.rejects(etcd.get("bin\udcff\0"), DecodeError);
  await assert.rejects(etcd.put("huge", "x".repeat(3 << 20)), { name: "EtcdError", code: "ResourceExhausted" });

  await admin.put("outside", "1");
  assert.equal(await etcd.deleteAll({ prefix: "" }), 1);
  assert.equal(await admin.count(), 1);
});

libraryTest("rejects mistaken arguments instead of widening a request", { seed: { a: "1" } }, async ({ admin }) => {
  const mistakes: (() => Promise<unknown>)[] = [
    () => admin.deleteAll({}),
    () => admin.deleteAll({ prefix: undefined }),
    () => admin.deleteAll({ start: "", end: undefined }),
    () => admin.deleteAll({ prefx: "b" } as never),
    () => admin.deleteAll({ start: "", ned: "a" } as never),
    async () => admin.watch({ key: "" }),
    async () => admin.watch({ key: undefined as never }),
    () => admin.prefix("", { encode: JSON.stringify, decode: String } as never).put("a", 1),
    ...[Number.NaN, { nested: admin.count() }, new Map()].map(
      (value) => () => admin.prefix("", json()).put("a", value),
    ),
    () => admin.put("a", "\ud83d"),
    () => admin.put("a", "2", { lease: null as never }),
    async () =>
      admin
        .atomic()
        .check({ key: "a", exists: true, version: undefined as never })
        .delete("a")
        .commit(),
    () =>
      admin
        .atomic()
        .delete("a")
        .commit({ timeout: 5 } as never),
    () => admin.deleteAll("b" as never),
    () => admin.deleteAll({ start: "", end: "\0" }),
    () => admin.delete("a", { prefix: true } as never),
    () => admin.put("a", undefined as never),
    () => admin.put("a", "2", { ttl: 5 } as never),
    () => admin.put("a", "2", { lease: 5 } as never),
    () => admin.put(undefined as never, "2"),
    () => admin.prefix("", json()).put("a", undefined),
    async () =>
      admin
        .atomic()
        .check(undefined as never)
        .delete("a")
        .commit(),
    async () =>
      admin
        .atomic()
        .check({ key: "a", modRevision: undefined as never })
        .delete("a")
        .commit(),
    async () =>
      admin
        .atomic()
        .check({ key: "a", revision: 9 } as never)
        .delete("a")
        .commit(),
    () => admin.put("a", "2", AbortSignal.abort() as never),
    () => admin.put("a", "2", { signal: new AbortController(), timeoutMs: 1 } as never),
    () => admin.barrier("b").wait(AbortSignal.abort() as never),
    () => admin.maintenance.status(admin.endpoints[0]!, { signal: new AbortController(), timeoutMs: 1 } as never),
    () => admin.cluster.members(AbortSignal.abort() as never),
    () => admin.get("a", { revision: 0 }),
    async () => admin.watch({ from: Number.NaN }),
  ];
  for (const mistake of mistakes) await assert.rejects(mistake, /TypeError|RangeError/, String(mistake));
  assert.equal((await admin.get("a"))?.value, "1");
});

libraryTest("a transaction stores the bytes that a buffer held when it was put", {}, async ({ admin }) => {
  const raw = admin.prefix("", bytes);
  const buffer = Buffer.alloc(1);
  await raw.atomic().put("a", buffer.fill("a")).put("b", buffer.fill("b")).commit();
  await raw.transact(async (transaction) => {
    for (const key of "cd") transaction.put(key, buffer.fill(key));
  });
  for (const key of "abcd") assert.equal((await admin.get(key))?.value, key);
});

test("connect reports bad options at once, and an unreachable cluster after its timeout", async () => {
  const pem = "-----BEGIN CERTIFICATE-----\n";
  const mistakes = [
    { hosts: "localhost:2379" },
    { endpoints: [] },
    { endpoints: new URL("http://localhost:1") },
    { endpoints: "localhost" },
    { endpoints: "etcd://localhost:1" },
    { endpoints: "http://localhost:1", tls: {} },
    { endpoints: "localhost:1", tls: { ca: "/etc/ca.crt" } },
    { endpoints: "localhost:1", tls: { cert: pem } },
    { endpoints: "localhost:1", user: { name: "a" } },
    { endpoints: "localhost:1", timeoutMs: 0 },
  ];
  for (const options of mistakes) await assert.rejects(connect(options as never), /TypeError|RangeError/);
  await assert.rejects(connect({ endpoints: "http://root:secret@localhost:1" }), /^(?!.*secret).*credentials/);
  const [port] = await freePorts(1);
  await assert.rejects(connect({ endpoints: `127.0.0.1:${port}`, timeoutMs: 100 }), UnavailableError);
  const reason = new Error("enough");
  await assert.rejects(connect({ endpoints: `127.0.0.1:${port}`, signal: AbortSignal.abort(reason) }), reason);
});

libraryTest("lists in pages at one revision", {}, async ({ admin }) => {
  const keys = range(25).map((i) => `k/${String(i).padStart(2, "0")}`);
  for (const key of keys) await admin.put(key, "old");
  const listing = admin.list({ prefix: "k/", pageSize: 4 });
  const seen: string[] = [];
  for await (const { key, value } of listing) {
    seen.push(`${key}=${value}`);
    await admin.atomic().put("k/24", "new").delete("k/20").put("k/99", "new").commit();
  }
  assert.deepEqual(
    seen,
    keys.map((key) => `${key}=old`),
  );
  assert.equal(listing.revision, 26);
  const some = await admin.prefix("k/").keys({ start: "03", end: "10", limit: 5, pageSize: 2 }).toArray();
  assert.deepEqual(
    some.map(({ key }) => key),
    ["03", "04", "05", "06", "07"],
  );
  await assert.rejects(async () => {
    for await (const _ of admin.list({ pageSize: 1 })) await admin.maintenance.compact(await admin.put("z", ""));
  }, CompactedError);
});

libraryTest("transactions check entries and properties, and span keyspaces", {}, async ({ admin }) => {
  const [numbers, names] = [admin.prefix("n/", json<number>()), admin.prefix("s/")];
  const create = () => numbers.atomic().check({ key: "a", exists: false }).put("a", 1).otherwise().get("a").commit();
  assert.equal((await create()).ok, true);
  const { ok, entries } = await create();
  assert.deepEqual([ok, entries[0]?.value], [false, 1]);

  assert.equal(
    (
      await admin
        .atomic()
        .check(...(await numbers.keys().toArray()))
        .commit()
    ).ok,
    true,
  );
  const swap = names.atomic().check(entries[0]!).put("a", "one").in(numbers).put("a", 2).get("a").get("b");
  assert.deepEqual(
    (await swap.commit()).entries.map((entry) => entry?.value),
    [2, undefined],
  );
  assert.equal((await swap.commit()).ok, false);
  assert.equal((await names.get("a"))?.value, "one");

  const holds = async (condition: object) =>
    (
      await numbers
        .atomic()
        .check({ key: "a", ...condition })
        .commit()
    ).ok;
  const conditions = [
    { value: 2 },
    { value: 1 },
    { version: 1, compare: ">" },
    { version: 2, compare: "<" },
    { lease: 0n },
  ];
  assert.deepEqual(await Promise.all(conditions.map(holds)), [true, false, true, false, true]);
});

libraryTest("transact retries on conflicts and compactions, and preserves an invariant", {}, async ({ admin }) => {
  const accounts = admin.prefix("accounts/", json<number>());
  await Promise.all(range(3).map((i) => accounts.put(`${i}`, 100)));
  let runs = 0;
  const transfer = (i: number) =>
    accounts.transact(async (transaction) => {
      const [from, to] = [`${i % 3}`, `${(i + 1) % 3}`];
      const balance = await transaction.get(from);
      if (++runs === 1) await admin.maintenance.compact(await admin.put("other", ""));
      transaction.put(to, (await transaction.get(to))! + i);
      transaction.put(from, balance! - i);
      assert.equal(await transaction.get(from), balance! - i);
    });
  await transfer(0);
  assert.equal(runs, 2);
  await Promise.all(range(9).map(transfer));
  assert.deepEqual(
    (await accounts.list().toArray()).map(({ value }) => value),
    [106, 97, 97],
  );
  assert.ok(runs > 11);
});

faultTest("a write whose response is lost has an unknown outcome, and is never repeated", {}, async (fixture) => {
  const { client, proxy } = await fixture.proxied();
  const writes = {
    put: () => client.put("put", "1"),
    txn: () => client.atomic().put("txn", "1").commit(),
    stm: () => client.transact((transaction) => transaction.put("stm", "1")),
  };
  for (const [key, write] of Object.entries(writes)) {
    proxy.loseResponseTo(key);
    const rejected = assert.rejects(write(), OutcomeUnknownError);
    await fixture.untilCount(key, 1);
    proxy.cut();
    await rejected;
    assert.equal((await client.get(key))?.version, 1);
  }
  // A read is repeated.
  proxy.isRecording = true;
  proxy.loseResponseTo("put");
  const read = client.get("put");
  await until(() => proxy.recorded.includes("put"), "the read is sent");
  proxy.cut();
  assert.equal((await read)?.version, 1);

  const aborter = new AbortController();
  proxy.loseResponseTo("aborted");
  const aborted = client.put("aborted", "1", { signal: aborter.signal });
  await fixture.untilCount("aborted", 1);
  aborter.abort("too late");
  await assert.rejects(aborted, { name: "OutcomeUnknownError", cause: "too late" });
  proxy.loseResponseTo("timed out");
  await assert.rejects(client.put("timed out", "1", { timeoutMs: 50 }), OutcomeUnknownError);
});

libraryTest("a write that was never sent is reported as such, or waits for a connection", {}, async (fixture) => {
  const { client, proxy } = await fixture.proxied();
  proxy.refuse();
  await assert.rejects(client.get("a", { timeoutMs: 100 }), UnavailableError);
  await assert.rejects(client.put("a", "1", { timeoutMs: 100 }), UnavailableError);
  await assert.rejects(client.put("a", "1", { signal: AbortSignal.timeout(20) }), { name: "TimeoutError" });
  const waiting = client.put("a", "2");
  proxy.heal();
  await waiting;
  assert.equal((await client.get("a"))?.version, 1);
  await client.close();
  await assert.rejects(client.put("a", "3"), ClosedError);
});

libraryTest("TLS and passwords", { tls: true, auth: true }, async (fixture) => {
  const { admin, cluster } = fixture;
  await admin.auth.addUser("app", "secret");
  await admin.auth.addRole("app");
  await admin.auth.grantRole("app", "app");
  await admin.auth.grantPermission("app", { access: "readwrite", prefix: "app/" });
  const app = await fixture.connect({ user: { name: "app", password: "secret" } });
  await app.put("app/a", "1");
  await assert.rejects(app.put("other", "1"), { name: "AuthError", code: "PermissionDenied" });
  const allowed = app.watch({ prefix: "app/" });
  await assert.rejects(app.watch({ prefix: "other" }).ready, AuthError);
  await allowed.ready;
  await assert.rejects(fixture.connect({ user: { name: "app", password: "wrong" } }), AuthError);
  await assert.rejects((await fixture.connect({ user: undefined })).get("app/a"), AuthError);
  await assert.rejects((await fixture.connect({ user: undefined, token: "forged.1" })).get("a"), {
    code: "Unauthenticated",
  });
  const { cert, key } = cluster.connectOptions.tls!;
  const rejection = async (tls: object): Promise<string> =>
    String(await fixture.connect({ tls, timeoutMs: 1500 }).catch((error: unknown) => error));
  const wrongName = { ...cluster.connectOptions.tls, serverName: "elsewhere.test" };
  for (const text of await Promise.all([rejection({ cert, key }), rejection(wrongName)]))
    assert.match(text, /^UnavailableError/);
  await fixture.connect({ tls: { cert, key, skipVerify: true } });
});

libraryTest("administers leases, members, maintenance, users and tenants", {}, async ({ admin, cluster, programs }) => {
  const { leases, maintenance, auth, tenants } = admin;
  const { id } = await leases.grant(600);
  await admin.put("a", "1", { lease: id });
  assert.equal((await admin.get("a"))?.lease, id);
  assert.deepEqual([await leases.list(), (await leases.get(id))?.keys], [[id], ["a"]]);
  assert.deepEqual([await leases.revoke(id), await leases.revoke(id), await leases.get(id)], [true, false, undefined]);
  await assert.rejects(admin.put("a", "1", { lease: id }), { name: "SessionLostError" });

  const [endpoint] = cluster.endpoints as [string];
  const status = await maintenance.status(endpoint);
  assert.deepEqual(
    (await admin.cluster.members()).map((m) => [m.id, m.clientUrls]),
    [[status.leaderId, [endpoint]]],
  );
  const learner = await admin.cluster.addMember(["http://127.0.0.1:7"], { learner: true });
  await admin.cluster.updateMember(learner.id, ["http://127.0.0.1:9"]);
  await assert.rejects(admin.cluster.promoteMember(learner.id), { code: "FailedPrecondition" });
  await admin.cluster.removeMember(learner.id);
  await maintenance.moveLeader(endpoint, status.memberId);
  await maintenance.compact(2, { physical: true });
  await maintenance.defragment(endpoint);
  assert.equal((await maintenance.hash(endpoint)).compactRevision, 2);
  assert.deepEqual(await maintenance.alarms(), []);
  await assert.rejects(maintenance.downgrade("validate", "3.1"), EtcdError);

  await auth.addUser("u", null);
  await auth.addRole("r");
  await auth.grantRole("u", "r");
  const permissions = [
    { access: "read", prefix: "" },
    { access: "write", key: "a" },
    { access: "readwrite", start: "b", end: "d" },
    { access: "read", prefix: "p/" },
  ] as const;
  for (const permission of permissions) await auth.grantPermission("r", permission);
  assert.deepEqual([await auth.rolesOf("u"), await auth.permissionsOf("r")], [["r"], permissions]);
  for (const permission of permissions) await auth.revokePermission("r", permission);
  await auth.revokeRole("u", "r");
  assert.deepEqual([await auth.rolesOf("u"), await auth.permissionsOf("r")], [[], []]);

  if (programs.etcd !== ourBinaries.etcd) return assert.rejects(tenants.list(), { code: "Unimplemented" });
  await admin.atomic().put("u/a/1", "x").put("u/a/2", "x").put("u/b", "xyz").commit();
  const usage = [];
  for await (const child of admin.prefix("u/").usage()) usage.push(Object.values(child));
  assert.deepEqual(usage, [
    ["a/", true, 2, 12],
    ["b", false, 1, 6],
  ]);
  await assert.rejects(
    tenants.set({ type: "quota", prefix: "t/", maxKeys: 1 } as never),
    /unknown quota option "maxKeys"/,
  );
  await tenants.set({ type: "quota", prefix: "t/", keys: 1 });
  await admin.put("t/a", "1");
  await assert.rejects(admin.put("t/b", "1"), { code: "ResourceExhausted" });
  assert.deepEqual(await tenants.list(), [
    { type: "quota", prefix: "t/", keys: 1, bytes: 0, used: { keys: 1, bytes: 4 } },
  ]);
});

libraryTest(
  "calls leave a member that lets them time out, and leave no listener on their signal",
  {},
  async (fixture) => {
    const proxy = await fixture.proxy();
    const keepAlive = { intervalMs: hangMs, timeoutMs: hangMs };
    const client = await fixture.connect({ endpoints: [proxy.endpoint, ...fixture.cluster.endpoints], keepAlive });
    const { signal } = new AbortController();
    proxy.silence();
    await Promise.allSettled(range(3).map(() => client.put("a", "lost", { timeoutMs: 20, signal })));
    // On the silent connection, this would fail when the probing ping does.
    await client.put("a", "1", { signal });
    assert.deepEqual(getEventListeners(signal, "abort"), []);
  },
);

libraryTest(
  "works through a gRPC proxy, whose cached responses are not mistaken for a restore",
  {},
  async (fixture) => {
    const [port] = await freePorts(1);
    const flags = [
      `--endpoints=${fixture.cluster.endpoints[0]}`,
      `--listen-addr=127.0.0.1:${port}`,
      "--experimental-leasing-prefix=leases/",
    ];
    const proxy = spawn(fixture.programs.etcd, ["grpc-proxy", "start", ...flags], {
      stdio: "ignore",
      cwd: fixture.cluster.members[0]!.dataDir,
    });
    fixture.t.after(() => proxy.kill("SIGKILL"));
    const client = await fixture.connect({ endpoints: `127.0.0.1:${port}` });
    const session = await client.session({ ttl: 600 });
    const watchers = ["a", "b"].map((key) => client.watch({ key, from: 1 }));
    for (const key of ["a", "b", "b"]) {
      await client.put(key, key);
      assert.equal((await client.get("a"))?.value, "a");
    }
    assert.deepEqual(await Promise.all(watchers.map(async (watcher) => (await reader(watcher)())[0]?.key)), ["a", "b"]);
    assert.equal(session.signal.aborted, false);
    await client.close();
  },
);

libraryTest("previous entries, sorted lists, ranges in transactions, renewals and traces", {}, async ({ admin, t }) => {
  const keysOf = (entries: readonly { key: string }[]): string => entries.map(({ key }) => key).join("");
  for (const key of "bca") assert.equal((await admin.getAndPut(key, "old")).previous, undefined);
  assert.equal((await admin.getAndPut("b", "new")).previous?.value, "old");
  assert.equal(keysOf(await admin.keys({ descending: true, pageSize: 1 }).toArray()), "cba");
  assert.equal(keysOf(await admin.list({ sortBy: "createRevision" }).toArray()), "bca");
  assert.equal(keysOf(await admin.list({ sortBy: "modRevision", descending: true, limit: 2 }).toArray()), "ba");
  assert.throws(() => admin.list({ sortBy: "size" as never }), TypeError);
  const { lists, entries } = await admin
    .atomic()
    .list({ start: "b" })
    .get("a")
    .list({ sortBy: "value", limit: 1 })
    .commit();
  assert.deepEqual([lists.map(keysOf), entries.map((entry) => entry?.key)], [["bc", "b"], ["a"]]);
  assert.equal((await admin.getAndDelete("b")).previous?.value, "new");
  const undecodable = await admin.prefix("", json()).getAndDelete("c");
  assert.throws(() => undecodable.previous, DecodeError);

  const { id } = await admin.leases.grant(600);
  await admin.put("a", "leased", { lease: id });
  assert.match(JSON.stringify(await admin.get("a")), new RegExp(`"value":"leased","lease":"${id}"`));
  assert.equal(await admin.leases.renew(id), 600);
  await admin.leases.revoke(id);
  await assert.rejects(admin.leases.renew(id), { name: "SessionLostError" });

  const traces: unknown[] = [];
  const record = (trace: unknown): void => void traces.push(trace);
  subscribe("tracing:etcd-ts:request:asyncEnd", record);
  t.after(() => unsubscribe("tracing:etcd-ts:request:asyncEnd", record));
  await admin.get("a");
  const error = await admin.put("a", "", { lease: id }).catch((thrown: unknown) => thrown);
  assert.deepEqual(traces, [
    { method: "/etcdserverpb.KV/Range", result: undefined },
    { method: "/etcdserverpb.KV/Put", error },
  ]);
});
