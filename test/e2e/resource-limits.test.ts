/**
 * Tests members under cgroup limits (docs/tuning.md#memory-limits). Where a private cgroup can be created, the kernel
 * enforces the memory limit. Otherwise the limit files are mocked, and only the assertion on peak memory enforces it.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { promisify } from "node:util";
import { encodePutRequest, encodeRangeRequest, encodeTxnRequest } from "../../src/proto/index.js";
import {
  base64,
  callAt,
  canMockLimits,
  type Cluster,
  GrpcClient,
  Member,
  optionsWithFixedIds,
  ourBinaries,
  ourCommand,
  temporaryDir,
  temporaryDirOf,
  test,
  until,
  withMockLimits,
  type GrpcReply,
  skipUnlessLong,
} from "../support/index.js";
import { assertWithinLimit, limitedCluster } from "./limited-cluster.js";

const mib = 2 ** 20;
const skip = !canMockLimits() && "needs mount namespaces";
const skipLong = skip || skipUnlessLong;
const resourceExhausted = 8;

interface Load {
  readonly connections: number;
  /** Calls in flight on each connection. */
  readonly streams: number;
  readonly calls: number;
}

/** Makes calls as fast as the member accepts them, and asserts that all succeed. */
async function saturate(port: number, method: string, load: Load, request: (n: number) => Uint8Array): Promise<void> {
  const clients = Array.from({ length: load.connections }, () => new GrpcClient(port));
  let next = 0;
  const run = async (client: GrpcClient): Promise<void> => {
    while (next < load.calls) {
      const { status, message } = await client.unary(`/etcdserverpb.KV/${method}`, request(next++));
      assert.equal(status, 0, message);
    }
  };
  try {
    await Promise.all(clients.flatMap((client) => Array.from({ length: load.streams }, () => run(client))));
  } finally {
    for (const client of clients) client.close();
  }
}

const prefixRange = (prefix: string) => ({ key: Buffer.from(`${prefix}/`), rangeEnd: Buffer.from(`${prefix}0`) });

function puts(port: number, prefix: string, valueBytes: number, load: Load): Promise<void> {
  const value = randomBytes(valueBytes);
  return saturate(port, "Put", load, (n) => encodePutRequest({ key: Buffer.from(`${prefix}/${n}`), value }));
}

async function callOnce(port: number, method: string, request: Uint8Array): Promise<GrpcReply> {
  const client = new GrpcClient(port);
  return client.unary(`/etcdserverpb.KV/${method}`, request).finally(() => client.close());
}

async function etcdctl(port: number, ...args: string[]): Promise<void> {
  const flags = [`--endpoints=127.0.0.1:${port}`, "--command-timeout=10m", "--dial-timeout=1m"];
  await promisify(execFile)(ourBinaries.etcdctl, [...flags, ...args]);
}

test("a member with 256 MiB survives saturating puts, lists, a snapshot and a defragmentation", { skip }, async (t) => {
  const { cluster, peakBytes } = await limitedCluster(t, 1);
  const [{ clientPort: port, dataDir }] = cluster.members as [Cluster["members"][number]];
  await puts(port, "small", 4000, { connections: 20, streams: 100, calls: 7000 });
  await puts(port, "large", mib, { connections: 16, streams: 16, calls: 300 });
  const lists = { connections: 10, streams: 2, calls: 20 };
  await Promise.all([
    saturate(port, "Range", lists, () => encodeRangeRequest(prefixRange("small"))),
    puts(port, "more", 100_000, { connections: 10, streams: 20, calls: 600 }),
    etcdctl(port, "snapshot", "save", join(dataDir, "saved.db")).then(() => etcdctl(port, "defrag")),
  ]);

  const everything = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) };
  for (const [method, request] of [
    ["Range", encodeRangeRequest(everything)],
    ["Range", encodeRangeRequest({ ...everything, sortTarget: 4, sortOrder: 2 })],
    ["Range", encodeRangeRequest(prefixRange("large"))],
    ["Txn", encodeTxnRequest({ success: [{ request: { case: "requestRange", value: everything } }] })],
  ] as const) {
    const { status, message } = await callOnce(port, method, request);
    assert.equal(status, resourceExhausted);
    assert.match(message, /larger than max \(\d+ vs\. 33554432\)/);
  }
  const lastKeys = { key: base64("large/"), range_end: base64("large0"), sort_order: "DESCEND", limit: "2" };
  const { kvs } = await callAt(port, "KV/Range", lastKeys);
  assert.deepEqual(
    (kvs as { key: string }[]).map(({ key }) => key),
    ["large/99", "large/98"].map(base64),
  );
  const { count } = await callAt(port, "KV/Range", { key: base64("\0"), range_end: base64("\0"), count_only: true });
  assert.equal(count, "7900");
  assertWithinLimit(t, peakBytes());
});

test("concurrent lists and large puts over JSON wait for memory, and all succeed", { skip }, async (t) => {
  const { cluster, peakBytes } = await limitedCluster(t, 1);
  const port = cluster.members[0]!.clientPort;
  await puts(port, "routes", 10_000, { connections: 1, streams: 50, calls: 300 });
  const post = async (path: string, body: string): Promise<Response> => {
    const response = await fetch(`http://127.0.0.1:${port}/v3/kv/${path}`, { method: "POST", body });
    assert.equal(response.status, 200);
    return response;
  };
  const list = JSON.stringify({ key: base64("routes/"), range_end: base64("routes0") });
  const lists = Array.from({ length: 32 }, () => post("range", list));
  // No client reads until the responses have used up their budget of 16 MiB.
  let startedCount = 0;
  for (const started of lists) started.then(() => startedCount++).catch(() => (startedCount = Infinity));
  await until(() => startedCount >= 5, "the first lists");
  await Promise.all(lists.map(async (response) => assert.ok((await (await response).text()).endsWith('"300"}'))));
  const put = JSON.stringify({ key: base64("large"), value: randomBytes(mib).toString("base64") });
  await Promise.all(Array.from({ length: 64 }, async () => (await post("put", put)).text()));
  assertWithinLimit(t, peakBytes());
});

test("three members with 256 MiB survive saturating puts while one catches up", { skip: skipLong }, async (t) => {
  const { cluster, peakBytes } = await limitedCluster(t, 3);
  const leader = await cluster.leader();
  const follower = cluster.members.find((member) => member !== leader)!;
  const behind = cluster.members.find((member) => member !== leader && member !== follower)!.member!;
  behind.signal("SIGSTOP");
  await puts(leader.clientPort, "leader", 500_000, { connections: 16, streams: 16, calls: 400 });
  behind.signal("SIGCONT");
  await puts(follower.clientPort, "follower", 500_000, { connections: 16, streams: 16, calls: 400 });
  assert.equal(new Set(await cluster.hashes("801")).size, 1);
  await behind.waitForLog("applied snapshot");
  assertWithinLimit(t, peakBytes());
});

test(
  "puts are rejected while the key index is full, also after a restart, and resume after a compaction",
  { skip },
  async (t) => {
    const { cluster, peakBytes } = await limitedCluster(t, 1);
    const member = cluster.members[0]!;
    const port = member.clientPort;
    let keys = 0;
    const putKeys = (): Promise<GrpcReply> => {
      const put = () => ({
        request: { case: "requestPut" as const, value: { key: Buffer.from(`key/${keys++}`.padEnd(1000, "x")) } },
      });
      return callOnce(port, "Txn", encodeTxnRequest({ success: Array.from({ length: 128 }, put) }));
    };
    let reply = await putKeys();
    while (reply.status === 0 && keys < 200_000) reply = await putKeys();
    assert.equal(reply.status, resourceExhausted);
    assert.match(reply.message, /database space exceeded: the key index is too large/);
    assert.ok(keys > 25_000, `only ${keys} keys fit`);
    assert.deepEqual((await member.status())["errors"], [reply.message]);

    const stopping = member.member!;
    member.member = null;
    await stopping.stop();
    await member.relaunch().ready();
    // A rebuilt index can be slightly smaller.
    await until(async () => /key index is too large/.test((await putKeys()).message), "puts are rejected again");
    const { header } = await callAt(port, "KV/DeleteRange", { key: base64("key/"), range_end: base64("key0") });
    await callAt(port, "KV/Compact", { revision: (header as { revision: string }).revision, physical: true });
    const put = await member.callWithRetry("KV/Put", { key: base64("any") });
    await callAt(port, "KV/Compact", { revision: (put["header"] as { revision: string }).revision, physical: true });
    for (let i = 0; i < 20; i++) await until(async () => (await putKeys()).status === 0, "puts are accepted again");
    assertWithinLimit(t, peakBytes());
  },
);

async function launch(
  t: TestContext,
  limits: Parameters<typeof withMockLimits>[0],
  flags: string[] = [],
): Promise<Member> {
  const dir = await temporaryDir();
  const member = Member.launch(await optionsWithFixedIds(withMockLimits(limits, ourCommand()), dir.path, flags));
  t.after(() => member.kill().then(dir.remove));
  return member;
}

test("the minimum includes the backup process", { skip }, async (t) => {
  const backups = temporaryDirOf(t);
  const member = await launch(t, { memoryBytes: 383 * mib }, [`--backup-to=${backups}`]);
  assert.equal((await member.exited).code, 1);
  assert.match(member.log.at(-1)!, /a member with --backup-to needs at least 384 MiB/);
});

test("a member does not start below the minimum, and writes nothing", { skip }, async (t) => {
  const member = await launch(t, { memoryBytes: 255 * mib });
  assert.equal((await member.exited).code, 1);
  assert.match(member.log.at(-1)!, /memory limit is too low.*allows 255 MiB, but a member needs at least 256 MiB/);
  assert.deepEqual(readdirSync(member.options.dataDir), []);
});

test("a limit of one core gives one reader thread", { skip }, async (t) => {
  const member = await launch(t, { cores: 1 });
  await member.ready();
  await puts(member.port, "key", 1000, { connections: 1, streams: 100, calls: 5000 });
  const readers = (): string[] =>
    readdirSync(`/proc/${member.pid}/task`)
      .map((thread) => readFileSync(`/proc/${member.pid}/task/${thread}/comm`, "utf8"))
      .filter((name) => /^read-\d/.test(name));
  const lists = { connections: 4, streams: 1, calls: 8 };
  await until(async () => {
    await saturate(member.port, "Range", lists, () => encodeRangeRequest(prefixRange("key")));
    return readers().length > 0;
  }, "a reader thread starts");
  assert.equal(readers().length, 1);
  assert.ok(!member.log.some((line) => line.includes("memory limit")));
});
