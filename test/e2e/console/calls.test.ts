/** The console's calls, against etcd-ts and against etcd. */
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import type { TestContext } from "node:test";
import { bytes } from "../../../src/client/library/index.js";
import type { ChangeBatch, RequestOf } from "../../../src/tools/console/index.js";
import { ourBinaries, temporaryDir, test, testWithBoth, until } from "../../support/index.js";
import { RunningConsole, startCluster } from "./harness.js";
import { objects, putMany, secretKey } from "./kubernetes-store.js";

async function start(t: TestContext, program?: string) {
  const { client, env } = await startCluster(t, { program, flags: ["--unsafe-no-fsync=false"] });
  return { client, values: client.prefix("", bytes), api: await RunningConsole.start(t, env, ["--allow-writes"]) };
}

/** Returns a function that reads the next batch of changes. */
async function follow(t: TestContext, api: RunningConsole, prefix: string): Promise<() => Promise<ChangeBatch>> {
  const input = Readable.fromWeb((await api.post("changes", { prefix })).body!);
  // The stream breaks when the console stops.
  const lines = createInterface({ input })
    .on("error", () => {})
    [Symbol.asyncIterator]();
  t.after(() => input.destroy());
  const next = async (): Promise<ChangeBatch> => JSON.parse(String((await lines.next()).value)) as ChangeBatch;
  assert.deepEqual(await next(), { changes: [], skipped: 0 });
  return next;
}

testWithBoth("the tree, sizes and search cover every key, in bounded pages", async (t, { etcd }) => {
  const { client, api } = await start(t, etcd);
  await putMany(client, 450, (serial) => [`/app/jobs/${serial}`, Buffer.alloc(100)]);
  await client.put("/app/Jobs.txt", "x");
  await client.put("/app/raw\udcff/key", "y");
  const names: string[] = [];
  for (let next: string | null | undefined; next !== null;) {
    const page = await api.call("children", { prefix: "/app/jobs/", start: next });
    assert.ok(page.children.length <= 200);
    names.push(...page.children.map(({ name }) => name));
    next = page.next;
  }
  assert.deepEqual(
    names,
    (await client.keys({ prefix: "/app/jobs/" }).toArray()).map(({ key }) => key),
  );
  const { children, total } = await api.call("sizes", { prefix: "" });
  const expected = [
    ["/app/jobs/", 450, 450 * 115],
    ["/app/Jobs.txt", 1, 14],
    ["/app/raw\udcff/", 1, 14],
  ];
  assert.deepEqual(children.map(({ name, keys, bytes }) => [name, keys, bytes]).sort(), expected.sort());
  assert.equal(total.keys, 452);
  assert.equal((await api.call("sizes", { prefix: "/app/jobs/" })).rest.keys, 390);
  await putMany(client, 1500, (serial) => [`/many/${serial}`, Buffer.alloc(serial === "01400" ? 999 : 1)]);
  assert.equal((await api.call("sizes", { prefix: "/many/" })).children[0]?.name, "/many/01400");
  assert.equal((await api.call("sizes", { prefix: "" })).largestKeys[0]?.name, "/many/01400");
  await client.put("/many/01400", "done");
  const many = await api.call("sizes", { prefix: "/many/" });
  // etcd does not report the sizes of old revisions, so they are part of the remainder.
  const isOurs = etcd === ourBinaries.etcd;
  const oldBytes = isOurs ? "/many/01400".length + 999 : 0;
  assert.deepEqual(
    [many.hasHistory, many.total.oldBytes, many.children[0]?.name, many.children[0]?.oldBytes],
    [isOurs, oldBytes, "/many/01400", oldBytes],
  );
  const remainder = new RegExp(
    `^The database has .+B in use\\. The remaining .+B are other keys, ${isOurs ? "" : "old revisions, "}leases,`,
  );
  await until(async () => remainder.test((await api.call("sizes", { prefix: "/many/" })).remainder), "the remainder");
  for (const [text, count] of [
    ["/app/jobs", 451],
    ["JOBS/0044", 10],
    ["\udcff", 1],
    ["absent", 0],
  ] as const) {
    const found: string[] = [];
    for (let cursor: RequestOf<"search">["cursor"] | null; cursor !== null;) {
      const page = await api.call("search", { text, cursor });
      found.push(...page.keys);
      cursor = page.next;
    }
    assert.deepEqual([found.length, new Set(found).size], [count, count], text);
  }
});

testWithBoth("an edit preserves the bytes and the lease, and a stale write changes nothing", async (t, { etcd }) => {
  const { client, values, api } = await start(t, etcd);
  const { id: lease } = await client.leases.grant(3600);
  const key = "k\udc80";
  for (const value of [
    objects.pod,
    ...["", "a\r\nb\r\n", "a\r\nb\n", "\ufeff{ }\n\n", "\0"].map((text) => Buffer.from(text)),
  ]) {
    await values.put(key, value, { lease });
    const { modRevision: expected, lease: leaseId, ...source } = await api.call("source", { key });
    assert.doesNotMatch(source.content, /\r/);
    assert.equal((await api.call("put", { key, expected, ...source })).ok, true);
    const entry = (await values.get(key))!;
    assert.deepEqual([Buffer.from(entry.value), entry.lease], [value, lease]);
    const conflict = { ok: false, revision: entry.modRevision, lease: leaseId };
    assert.deepEqual(await api.call("put", { key, expected, encoding: "text", content: "lost" }), conflict);
    assert.deepEqual(await api.call("put", { key, expected: 0, encoding: "text", content: "lost" }), conflict);
    assert.deepEqual(await api.call("delete", { key, expected }), conflict);
    assert.deepEqual(await api.call("revert", { key, expected, revision: expected }), conflict);
    assert.deepEqual(await values.get(key), entry);
  }
  await assert.rejects(
    api.call("put", { key: "new", expected: 0, encoding: "hex", content: "abc" }),
    /pairs of hexadecimal/,
  );

  const { modRevision: revision } = (await values.get(key))!;
  await api.call("delete", { key, expected: revision });
  await api.call("revert", { key, expected: 0, revision });
  assert.equal((await values.get(key))?.lease, lease);
  assert.deepEqual((await api.call("lease", { id: lease.toString(16) }))?.keys, [key]);
  await client.leases.revoke(lease);
  await api.call("revert", { key, expected: 0, revision });
  assert.deepEqual([(await client.get(key))?.value, (await client.get(key))?.lease], ["\0", undefined]);
});

testWithBoth("a recursive delete removes no more than it counted", async (t, { etcd }) => {
  const { client, api } = await start(t, etcd);
  for (const key of ["a/1", "a/2", "a0"]) await client.put(key, "");
  const prefix = "a/";
  const stale = await api.call("countPrefix", { prefix });
  await client.put("a/3", "");
  assert.deepEqual(await api.call("deletePrefix", { prefix, revision: stale.revision }), {
    ok: false,
    deleted: 0,
    revision: 5,
  });
  const { keys, revision } = await api.call("countPrefix", { prefix });
  await client.put("b", "");
  assert.deepEqual([stale.keys, keys], [2, 3]);
  assert.deepEqual(await api.call("deletePrefix", { prefix, revision }), { ok: true, deleted: 3, revision: 7 });
  await assert.rejects(api.call("deletePrefix", { prefix: "", revision }), /must not be empty/);
  assert.equal(await client.count(), 2);
});

test("reverting a prefix leaves locks alone, and needs confirmation to delete all keys", async (t) => {
  const { client, api } = await start(t);
  const empty = { prefix: "a/", revision: await client.put("other", ""), onlyMissing: false };
  await assert.rejects(api.call("revertPrefix", empty), /No key had this prefix/);
  await client.put("a/setting", "");
  await client.put("a/lock", "", { lease: (await client.leases.grant(3600)).id });
  const { revision: previewedAt, deleted, skippedKeys, warnings } = await api.call("revertPrefix", empty);
  assert.deepEqual([deleted, skippedKeys], [1, [{ key: "a/lock", reason: "leased" }]]);
  assert.match(warnings.join(), /deletes all selected keys/);
  await assert.rejects(api.call("revertPrefix", { ...empty, previewedAt }), /needs confirmation/);
  assert.equal(await client.count(), 3);
  await api.call("revertPrefix", { ...empty, previewedAt, isConfirmed: true });
  assert.deepEqual([await client.count(), (await client.get("a/lock"))?.key], [2, "a/lock"]);
  assert.equal((await api.call("revertPrefix", { ...empty, includeLeased: true })).deleted, 1);
});

testWithBoth("history is paged, and ends at the key's creation or at a compaction", async (t, { etcd }) => {
  const { client, api } = await start(t, etcd);
  const revisions: number[] = [];
  for (let i = 0; i < 25; i++) revisions.push(await client.put("k", JSON.stringify({ same: true, i })));
  const summary = async (revision?: number): Promise<unknown> => {
    const { versions, end } = await api.call("history", { key: "k", revision });
    return [versions[0]?.version, versions.length, end];
  };
  assert.deepEqual(
    [await summary(), await summary(revisions[4])],
    [
      [25, 20, "more"],
      [5, 5, "created"],
    ],
  );
  const { lines } = await api.call("diff", { key: "k", from: revisions[0], to: revisions[1] });
  assert.deepEqual(
    lines.filter((line) => /^[-+]/.test(line)),
    ['-  "i": 0', '+  "i": 1'],
  );
  assert.deepEqual(await api.call("revision", {}), { revision: revisions[24] });
  await api.call("compact", { revision: revisions[22]! });
  assert.deepEqual(
    [await summary(), await summary(revisions[4])],
    [
      [25, 3, "compacted"],
      [undefined, 0, "compacted"],
    ],
  );
  await assert.rejects(api.call("value", { key: "k", revision: revisions[0] }), /^Error: compacted/);
});

testWithBoth("the overview has members, findings and measurements", async (t, { etcd }) => {
  const { client, api } = await start(t, etcd);
  await until(async () => {
    await Promise.all([client.put("a", "1"), client.get("a")]);
    const { readsPerSecond, writesPerSecond, members } = (await api.call("overview", {})).samples.at(-1)!;
    return [readsPerSecond, writesPerSecond, ...Object.values(Object.values(members)[0]!)].every((value) => value! > 0);
  }, "a sample with all measurements");
  const [member] = await client.cluster.members();
  const { quorum, members, skipped } = await api.call("overview", {});
  assert.deepEqual([quorum, members[0]?.name, members[0]?.status?.isLeader], ["held", member!.name, true]);
  assert.ok(!skipped.some(({ name }) => name === "quota"));
  assert.ok("rows" in (await api.call("access", {})).users);
  await client.cluster.addMember(["http://127.0.0.1:1"], { learner: true });
  await until(async () => (await api.call("overview", {})).members.length === 2, "the new member");
});

test("the overview's latency budget is the members' heartbeat interval", async (t) => {
  const { env } = await startCluster(t, { flags: ["--heartbeat-interval=500", "--election-timeout=5000"] });
  const api = await RunningConsole.start(t, env);
  assert.equal((await api.call("overview", {})).budgets.latencyMs, 500);
});

test("the overview has the age of the backup, and compares hashes only on request", async (t) => {
  const directory = await temporaryDir();
  const startMs = Date.now() - 1000;
  const { env } = await startCluster(t, { members: 3, seed: { a: "1" }, flags: [`--backup-to=${directory.path}`] });
  t.after(() => directory.remove());
  const api = await RunningConsole.start(t, env);
  await until(async () => (await api.call("overview", {})).backupMs! >= startMs, "a backup");
  assert.ok((await api.call("overview", {})).skipped.some(({ name }) => name === "consistency"));
  assert.ok((await api.call("overview", { thorough: true })).passed.includes("consistency"));
});

test("no call returns a secret until it is revealed", async (t) => {
  const { values, api } = await start(t);
  const json = { apiVersion: "v1", kind: "Secret", metadata: { name: "s" }, stringData: { password: "hunter2" } };
  const secrets = [
    [secretKey, objects.secrets[1]!],
    ["/elsewhere/protobuf", objects.secrets[1]!],
    ["/elsewhere/truncated", objects.secrets[1]!.subarray(0, -20)],
    ["/elsewhere/json", JSON.stringify(json)],
    ["/elsewhere/list", JSON.stringify({ items: [json] })],
    ["/elsewhere/embedded", JSON.stringify({ manifest: JSON.stringify(json) })],
    ["/elsewhere/yaml", "apiVersion: v1\nkind: Secret\nstringData:\n  password: hunter2\n"],
    ["app/secrets/text", "hunter2"],
    ["app/secrets/json", '{"password":"hunter2"}'],
  ] as const;
  const leak = /hunter2|aHVudGVy|68 75 6e|74 65 72 32/;
  const nextBatch = await follow(t, api, "");
  for (const [key, value] of secrets) {
    const from = await values.put(key, key === secretKey ? objects.secrets[0]! : Buffer.from("plain"));
    const to = await values.put(key, Buffer.from(value));
    const responses: unknown[] = [
      await api.call("diff", { key, from, to }),
      await api.call("diff", { key, to }),
      await api.call("history", { key }),
    ];
    for (const view of ["yaml", "json", "text", "hex"] as const) responses.push(await api.call("value", { key, view }));
    for (let last = 0; last < to;) {
      const { changes } = await nextBatch();
      responses.push(changes);
      last = changes.at(-1)!.revision;
    }
    assert.doesNotMatch(JSON.stringify(responses), leak, key);
    await assert.rejects(api.call("source", { key }), /Reveal it first/);
    assert.match((await api.call("value", { key, reveal: true }))!.content, leak, key);
  }
  assert.match(
    (await api.call("value", { key: secretKey }))!.content,
    /name: database\n[^]*password: •+\ntype: Opaque/,
  );
});

test("a flood of changes is counted, and only the latest are sent", async (t) => {
  const { client, api } = await start(t);
  await putMany(client, 3000, (serial) => [`flood/${serial}`, Buffer.from("x")]);
  const nextBatch = await follow(t, api, "flood/");
  await client.deleteAll({ prefix: "flood/" });
  const { changes, skipped } = await nextBatch();
  assert.deepEqual([changes.length, skipped, changes.at(-1)?.key], [50, 2950, "flood/02999"]);
});

test("a large value is returned in parts that add up to it", async (t) => {
  const { client, api } = await start(t);
  const text = `${"line\n".repeat(5000)}x${"😀".repeat(200_000)}`;
  await client.put("large", text);
  let joined = "";
  for (let offset: number | null = 0; offset !== null;) {
    const page: Awaited<ReturnType<typeof api.call<"value">>> = await api.call("value", { key: "large", offset });
    assert.ok(page!.content.length <= 100_000 && !/\p{Surrogate}/u.test(page!.content));
    joined += page!.content;
    offset = page!.next;
  }
  assert.ok(joined === text);
  assert.match((await api.call("diff", { key: "large" })).note!, /too large|too much/);
});

test("a user sees only what it may read", async (t) => {
  const { client, env } = await startCluster(t, { auth: true, seed: { "team/a": "1", "other/b": "2" } });
  await client.auth.addRole("team");
  await client.auth.grantPermission("team", { access: "read", prefix: "team/" });
  await client.auth.addUser("ada", "secret");
  await client.auth.grantRole("ada", "team");
  const api = await RunningConsole.start(t, { ETCDCTL_ENDPOINTS: env["ETCDCTL_ENDPOINTS"]! }, [
    "--user=ada:secret",
    "--allow-writes",
  ]);
  const { children, caveats } = await api.call("children", { prefix: "" });
  assert.deepEqual([children.map(({ name }) => name), caveats.length], [["team/"], 1]);
  assert.deepEqual((await api.call("search", { text: "team/" })).keys, ["team/a"]);
  assert.equal((await api.call("search", { text: "other" })).isRestricted, true);
  await assert.rejects(api.call("value", { key: "other/b" }), /^Error: denied/);
  await assert.rejects(api.call("deletePrefix", { prefix: "team/", revision: 1000 }), /^Error: denied/);
  assert.ok("failure" in (await api.call("access", {})).users);
  assert.equal((await api.call("overview", {})).quorum === "lost", false);
});
