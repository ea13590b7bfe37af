/** `etcdctl du` and the usage module, with the key index of etcd-ts and with a scan of etcd. */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { EtcdClient } from "../../../src/client/index.js";
import { encodeTxnRequest } from "../../../src/proto/index.js";
import { UsageReader } from "../../../src/tools/usage/index.js";
import {
  Cluster,
  etcdTest,
  freePorts,
  Member,
  ourCommand,
  readMetric,
  test,
  testWithBoth,
} from "../../support/index.js";
import { waitForLine } from "../audited-member.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";
import { ToolHarness } from "./harness.js";

interface Report {
  readonly isPartial: boolean;
  readonly isRestricted: boolean;
  readonly total: { readonly keys: number; readonly bytes: number; readonly oldBytes: number };
  readonly inUseBytes: number;
  readonly remainderBytes: number;
  readonly largestKeys: readonly { readonly name: string }[];
  readonly rows: readonly Readonly<Record<string, string | number | boolean>>[];
}

async function start(t: TestContext, etcd: string): Promise<{ client: EtcdClient; endpoint: string }> {
  const cluster = await Cluster.start([[etcd]], ["--unsafe-no-fsync", "--max-txn-ops=5000"]);
  const endpoint = `127.0.0.1:${cluster.members[0]!.clientPort}`;
  const client = new EtcdClient({ endpoints: [endpoint] });
  cluster.onStop(() => client.close());
  t.after(() => cluster.stop());
  return { client, endpoint };
}

async function putAll(client: EtcdClient, keys: readonly string[], valueBytes: number): Promise<void> {
  const value = Buffer.alloc(valueBytes);
  const batch = Math.min(2000, Math.floor(1e6 / valueBytes));
  for (let from = 0; from < keys.length; from += batch) {
    const success = keys
      .slice(from, from + batch)
      .map((key) => ({ request: { case: "requestPut" as const, value: { key: Buffer.from(key), value } } }));
    await client.call("/etcdserverpb.KV/Txn", encodeTxnRequest({ success }));
  }
}

const numbered = (prefix: string, count: number, suffix = ""): string[] =>
  Array.from({ length: count }, (_, i) => `${prefix}${String(i).padStart(6, "0")}${suffix}`);

async function du(endpoint: string, ...args: readonly string[]): Promise<Report & { code: number; stderr: string }> {
  const { stdout, stderr, code } = await runOwnEtcdctl([`--endpoints=${endpoint}`, "du", "-w", "json", ...args]);
  assert.notEqual(stdout, "", stderr);
  return { ...(JSON.parse(stdout) as Report), code, stderr };
}

const columns = ({ rows }: Report, ...names: readonly string[]): unknown[][] =>
  rows.map((row) => names.map((name) => row[name]));

testWithBoth("du sums prefixes, and pages list every child once", async (t, { etcd }) => {
  const { client, endpoint } = await start(t, etcd);
  await putAll(client, [...numbered("/a/x/", 300), ...numbered("/a/y/", 2), "/b/1", "/c/1", "top"], 10);
  const report = await du(endpoint, "--depth=2", "--limit=2");
  assert.deepEqual(columns(report, "kind", "name", "keys", "bytes"), [
    ["prefix", "/a/", 302, 6342],
    ["prefix", "/a/x/", 300, 6300],
    ["prefix", "/a/y/", 2, 42],
    ["prefix", "/b/", 1, 14],
    ["other", "", 1, 14],
    ["ungrouped", "", 1, 13],
  ]);
  assert.deepEqual([report.code, report.stderr, report.total.keys, report.total.bytes], [0, "", 305, 6383]);
  assert.deepEqual(columns(await du(endpoint, "/", "--separator=x/"), "name", "keys"), [
    ["/a/x/", 300],
    ["/", 4],
  ]);
  assert.deepEqual((await du(endpoint, "/none/")).rows, []);

  const names = [...numbered("/p/d", 700, "/"), ...numbered("/p/k", 700)];
  await putAll(
    client,
    names.flatMap((name) => (name.endsWith("/") ? [`${name}1`, `${name}2`, `${name}3`] : name)),
    1,
  );
  const listed: [string, number][] = [];
  let next: Uint8Array | null = null;
  do {
    const page = await new UsageReader(client).children({
      prefix: Buffer.from("/p/"),
      limit: 333,
      start: next,
      deadline: Infinity,
    });
    assert.ok(page.children.length <= 333 && !page.isPartial);
    listed.push(...page.children.map(({ name, keys }): [string, number] => [Buffer.from(name).toString(), keys]));
    ({ next } = page);
  } while (next !== null);
  assert.deepEqual(
    listed,
    names.map((name) => [name, name.endsWith("/") ? 3 : 1]),
  );
});

testWithBoth("du names the largest keys at any depth, among thousands", async (t, { etcd }) => {
  const { client, endpoint } = await start(t, etcd);
  await putAll(client, [...numbered("/a/deep/", 5000), ...numbered("/a/k", 5000)], 1);
  await putAll(client, ["/a/deep/004000"], 3000);
  await putAll(client, ["/a/k004000"], 2000);
  const { largestKeys, total, inUseBytes, remainderBytes } = await du(endpoint, "/a/", "--keys=2");
  assert.deepEqual(
    largestKeys.map(({ name }) => name),
    ["/a/deep/004000", "/a/k004000"],
  );
  assert.equal(total.bytes + total.oldBytes + remainderBytes, inUseBytes);
});

etcdTest("a scan of etcd says when it extrapolates, and when it stops early", async (t, { etcd }) => {
  const { client, endpoint } = await start(t, etcd);
  await putAll(client, [...numbered("/a/", 110_000), ...numbered("/b/", 5)], 1);
  const estimated = await du(endpoint);
  assert.deepEqual(columns(estimated, "name", "keys", "bytes", "isEstimate"), [
    ["/a/", 110_000, 1_100_000, true],
    ["/b/", 5, 50, false],
  ]);
  assert.match(estimated.stderr, /extrapolated/);
  const partial = await du(endpoint, "/a/");
  assert.deepEqual([partial.code, partial.isPartial, partial.total.keys], [7, true, 110_000]);
  assert.match(partial.stderr, /the result is partial/);
});

test("du shows history until it is compacted, and escapes names", async (t) => {
  const tools = await ToolHarness.start();
  t.after(() => tools.stop());
  for (const key of ["/hot/k", "/hot/k", "/hot/k", "/gone\x1b/k"]) await tools.ctl("put", key, "v".repeat(994));
  await tools.ctl("del", "--prefix", "/gone");
  const expected = [
    "PREFIX      KEYS    SIZE  OLD REVISIONS  OLD SIZE",
    "/hot/          1  1.0 kB              2    2.0 kB",
    "/gone\\x1b/     0     0 B              2    1.0 kB",
    "total          1  1.0 kB              4    3.0 kB",
    "",
    "LARGEST KEYS    SIZE  OLD REVISIONS  OLD SIZE",
    "/hot/k        1.0 kB              2    2.0 kB",
    "/gone\\x1b/k      0 B              2    1.0 kB",
    "",
  ];
  const lines = (await tools.ctl("du")).trimEnd().split("\n");
  assert.match(
    lines.pop()!,
    /^The database has \S+ kB in use\. The remaining \S+ kB are leases, users and overhead\.$/,
  );
  assert.deepEqual(lines, expected);
  await tools.ctl("put", "/hot/other", "");
  await tools.ctl("compact", "--physical", "7");
  assert.deepEqual(columns(await du(tools.endpoint), "name", "oldRevisions"), [["/hot/", 0]]);
  for (const args of [["a", "b"], ["--depth=0"], ["--separator="], ["--consistency=x"]])
    assert.equal((await tools.run(["du", ...args])).code, 128);
});

test("a user sees only readable keys, and the call is audited and counted", async (t) => {
  const tools = await ToolHarness.start((directory) => [
    "--bcrypt-cost=4",
    `--audit-log=${join(directory, "audit.log")}`,
  ]);
  t.after(() => tools.stop());
  const setup = [
    ...["/app/open/1", "/app/open/2", "/app/secret/1", "/app/single", "/other/1", "/written/1"].map(
      (key) => `put ${key} v`,
    ),
    "del /other/1",
    "user add root:r",
    "user grant-role root root",
    "user add ann:a",
    "role add reader",
    "role grant-permission reader read --prefix /app/open/",
    "role grant-permission reader read /app/single",
    "role grant-permission reader write --prefix /written/",
    "user grant-role ann reader",
    "auth enable",
  ];
  for (const line of setup) await tools.ctl(...line.split(" "));
  const own = await du(tools.endpoint, "--user=ann:a", "--depth=2");
  assert.deepEqual(columns(own, "name", "keys"), [
    ["/app/", 3],
    ["/app/open/", 2],
    ["/app/", 1],
  ]);
  assert.deepEqual([own.total.keys, own.isRestricted], [3, true]);
  assert.equal((await du(tools.endpoint, "--user=ann:a", "--history=false")).total.keys, 3);
  assert.equal((await du(tools.endpoint, "--user=ann:a", "/app/open/")).isRestricted, false);
  assert.equal((await du(tools.endpoint, "--user=root:r")).total.keys, 5);
  for (const prefix of ["/app/secret/", "/written/"])
    assert.match((await tools.run(["du", "--user=ann:a", prefix])).stderr, /permission denied/);
  assert.match((await tools.run(["du"])).stderr, /user name is empty/);

  const line = await waitForLine(
    join(tools.directory, "audit.log"),
    ({ method, result }) => method === "Usage/List" && result === "PermissionDenied",
  );
  assert.deepEqual([line.user, line.request], ["ann", { prefix: "/app/secret/" }]);
  const denied =
    'grpc_server_handled_total\\{grpc_code="PermissionDenied",grpc_method="List",grpc_service="usagepb.Usage".*\\}';
  assert.equal(await readMetric(tools.member.port, denied), 2);
});

testWithBoth("du stays inside the namespace of a gRPC proxy", async (t, { etcd }) => {
  const { client, endpoint } = await start(t, etcd);
  await putAll(client, [...numbered("team/a/", 5000), "team/b/1", "other/a/1"], 1);
  const [port = 0] = await freePorts(1);
  const args = [
    "grpc-proxy",
    "start",
    `--endpoints=${endpoint}`,
    `--listen-addr=127.0.0.1:${port}`,
    "--namespace=team/",
  ];
  const proxy = Member.launchBare({ command: ourCommand(), dataDir: "", clientPort: port, peerPort: 0 }, args);
  t.after(() => proxy.kill());
  await proxy.waitForLog("started gRPC proxy");
  const report = await du(`127.0.0.1:${port}`);
  assert.equal(report.largestKeys[0]?.name, "a/000000");
  assert.deepEqual(columns(report, "name", "keys"), [
    ["a/", 5000],
    ["b/", 1],
  ]);
});
