/**
 * Tests Maintenance.Snapshot. etcd's tools accept our snapshot, and a real etcd restored from it has the same data. Our
 * reader accepts etcd's snapshot, which can be installed as our store. Clients that do not read neither consume
 * unbounded memory nor block puts.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { statSync, truncateSync } from "node:fs";
import http2 from "node:http2";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { silentLogger } from "../../src/platform/base/index.js";
import { BoltError, BoltFile, checkBolt } from "../../src/storage/bolt/index.js";
import { LeaseTable } from "../../src/state/lease/index.js";
import { crc32c } from "../../src/platform/native/index.js";
import { LmdbBackend, lmdbBackendDefaults } from "../../src/storage/backend/index.js";
import { MvccStore } from "../../src/storage/mvcc/index.js";
import { JobPool } from "../../src/jobs/index.js";
import { SnapshotFileError } from "../../src/storage/snap/index.js";
import {
  base64,
  callOn,
  decodeMessage,
  etcdBinaries,
  frame,
  freePorts,
  GrpcClient,
  Member,
  ourCommand,
  temporaryDir,
  type EtcdBinaries,
  type JsonObject,
  type TemporaryDir,
} from "../support/index.js";
import { runProgram, startPair } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;
const binaries = cache.kind === "ready" ? cache.binaries : ({} as EtcdBinaries);

const blobBytes = 32 << 10;

const jobs = new JobPool({ logger: silentLogger, fatal: (message) => assert.fail(message) });
after(() => jobs.close());

let pair: Awaited<ReturnType<typeof startPair>>;
let dir: TemporaryDir;

/** One connection per member. Connecting for every call would take most of the test's time. */
const clients = new Map<number, GrpcClient>();

const call = (port: number, path: string, request: JsonObject): Promise<JsonObject> => {
  const client = clients.get(port) ?? new GrpcClient(port);
  clients.set(port, client);
  return callOn(client, path, request);
};
const put = (port: number, key: string, value: Uint8Array): Promise<JsonObject> =>
  call(port, "KV/Put", { key: base64(key), value: Buffer.from(value).toString("base64") });

/** Writes keys with several revisions, tombstones, and empty and large values. */
const fill = async (port: number): Promise<void> => {
  const writes: Promise<unknown>[] = [];
  for (let i = 0; i < 3000; i++) {
    writes.push(put(port, `key ${i % 1700}`, Buffer.alloc((i * 37) % 900, i)));
    // On a busy machine, a longer queue could exceed the request timeout.
    if (writes.length === 100) await Promise.all(writes.splice(0));
  }
  for (const bytes of [4096, 70_000, 1_400_000]) writes.push(put(port, `large ${bytes}`, Buffer.alloc(bytes, 7)));
  await Promise.all(writes);
  await call(port, "KV/DeleteRange", { key: base64("key 1"), range_end: base64("key 2") });
  await put(port, "key 1", Buffer.alloc(0));
};

const etcdctl = async (port: number, ...args: string[]): Promise<string> => {
  const result = await runProgram(binaries.etcdctl, [`--endpoints=127.0.0.1:${port}`, ...args]);
  assert.equal(result.code, 0, result.stderr);
  return result.stdout;
};

interface SnapshotStatus {
  readonly hash: number;
  readonly revision: number;
  readonly totalKey: number;
  readonly totalSize: number;
  readonly version: string;
}

const statusOf = async (path: string): Promise<SnapshotStatus> => {
  const result = await runProgram(binaries.etcdutl, ["snapshot", "status", path, "-w", "json"]);
  assert.equal(result.code, 0, result.stderr);
  return JSON.parse(result.stdout) as SnapshotStatus;
};

/** Opens the database inside a file written by `etcdctl snapshot save`, ignoring the trailing digest. */
const openSnapshot = (path: string): BoltFile => BoltFile.open(path, statSync(path).size - 32);

const hashKv = (port: number): Promise<JsonObject> => call(port, "Maintenance/HashKV", {});

/** Restores a real etcd from the file and checks that it has the same hash and keys as our member. */
const checkRestoredEtcd = async (file: string, hash: unknown): Promise<void> => {
  const { port } = pair.ours.member;
  const dataDir = `${file}.restored`;
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const peer = `http://127.0.0.1:${peerPort}`;
  const restored = await runProgram(binaries.etcdutl, [
    ...["snapshot", "restore", file, `--data-dir=${dataDir}`],
    ...[`--initial-cluster=default=${peer}`, `--initial-advertise-peer-urls=${peer}`],
  ]);
  assert.equal(restored.code, 0, restored.stderr);
  const etcd = await Member.start({ command: [binaries.etcd], dataDir, clientPort, peerPort });
  try {
    assert.equal((await hashKv(clientPort))["hash"], hash);
    const range = { key: base64("\0"), range_end: base64("\0") };
    const [theirs, mine] = await Promise.all([clientPort, port].map((one) => call(one, "KV/Range", range)));
    assert.deepEqual(theirs!["kvs"], mine!["kvs"]);
    await put(clientPort, "after", Buffer.from("x"));
  } finally {
    clients.get(clientPort)?.close();
    clients.delete(clientPort);
    await etcd.kill();
  }
};

before(async () => {
  if (skip !== false) return;
  dir = await temporaryDir();
  pair = await startPair(binaries.etcd, ourCommand());
  await Promise.all([fill(pair.etcd.member.port), fill(pair.ours.member.port)]);
});

after(async () => {
  if (skip !== false) return;
  for (const client of clients.values()) client.close();
  await pair.stop();
  await dir.remove();
});

describe("etcd's tools and ours", { skip }, () => {
  test("a real etcd restored from our snapshot has the same data", async () => {
    const { port } = pair.ours.member;
    const file = join(dir.path, "ours.db");
    const output = await etcdctl(port, "snapshot", "save", file);
    assert.equal(output, `Snapshot saved at ${file}\nServer version 3.7.0\n`);
    const status = await statusOf(file);
    const { header, hash } = await hashKv(port);
    assert.equal(String(status.revision), (header as JsonObject)["revision"]);
    assert.equal(status.version, "3.7.0");

    await checkRestoredEtcd(file, hash);
  });

  test("our bbolt reader finds the same buckets and keys in etcd's snapshot as in ours", async () => {
    const file = join(dir.path, "theirs.db");
    await etcdctl(pair.etcd.member.port, "snapshot", "save", file);
    const bolt = openSnapshot(file);
    assert.deepEqual(checkBolt(bolt), []);
    const names = [...bolt.buckets()].map(({ name }) => Buffer.from(name).toString());
    assert.deepEqual(names, "alarm auth authRoles authUsers cluster key lease members members_removed meta".split(" "));
    const ours = join(dir.path, "ours again.db");
    await etcdctl(pair.ours.member.port, "snapshot", "save", ours);
    const mine = openSnapshot(ours);
    assert.deepEqual(checkBolt(mine), []);
    assert.deepEqual(
      [...mine.buckets()].map(({ name }) => Buffer.from(name).toString()),
      names,
    );
    assert.equal([...bolt.entries(bolt.bucket("key")!)].length, [...mine.entries(mine.bucket("key")!)].length);
    const metaKeys = (one: BoltFile): string[] =>
      [...one.entries(one.bucket("meta")!)].map(({ key }) => Buffer.from(key).toString());
    assert.deepEqual(metaKeys(mine), metaKeys(bolt));
    bolt.close();
    mine.close();
  });

  test("a snapshot received from a real etcd can be installed as our store, with the same HashKV", async () => {
    const { port } = pair.etcd.member;
    await call(port, "Lease/LeaseGrant", { ID: "77", TTL: "600" });
    await call(port, "KV/Put", { key: base64("leased"), value: base64("x"), lease: "77" });
    const file = join(dir.path, "received.db");
    await etcdctl(port, "snapshot", "save", file);
    // A peer sends the database without the digest.
    truncateSync(file, statSync(file).size - 32);
    const response = await hashKv(port);
    const bolt = BoltFile.open(file);
    const meta = new Map(
      [...bolt.entries(bolt.bucket("meta")!)].map(({ key, value }) => [Buffer.from(key).toString(), value]),
    );
    bolt.close();
    const numberOf = (name: string): number => Number(Buffer.from(meta.get(name)!).readBigUInt64BE());
    const position = { index: numberOf("consistent_index"), term: numberOf("term") };
    await jobs.checkSnapshot(file, position);
    await assert.rejects(jobs.checkSnapshot(file, { ...position, index: position.index + 1 }), SnapshotFileError);

    const backend = LmdbBackend.open({
      ...lmdbBackendDefaults,
      dbPath: join(dir.path, "installed"),
      onFatal: (error) => assert.fail(error),
      startRebuild: jobs.startRebuild,
    });
    const mvcc = { yield: () => new Promise<void>((resolve) => setImmediate(resolve)), crc32c };
    const fresh = await backend.beginInstall(file);
    const leases = new LeaseTable(fresh, 1, 1);
    const store = await MvccStore.open({ ...mvcc, backend: fresh, keyLeases: leases });
    const before = await store.hashKv(0);
    await backend.finishInstall(fresh, () => {});
    const reopened = await MvccStore.open({ ...mvcc, backend });
    for (const { hash, currentRevision } of [before, await reopened.hashKv(0)]) {
      assert.equal(String(hash), String(response["hash"]));
      assert.equal(String(currentRevision), (response["header"] as JsonObject)["revision"]);
    }
    assert.deepEqual(
      leases.keysOf(77, 0).map((key) => Buffer.from(key).toString()),
      ["leased"],
    );
    assert.equal(backend.consistentIndex, position.index);
    await backend.close();
  });

  test("a truncated file is rejected by etcdutl and by our reader", async () => {
    const file = join(dir.path, "short.db");
    await etcdctl(pair.ours.member.port, "snapshot", "save", file);
    truncateSync(file, statSync(file).size - 32 - 4096);
    assert.notEqual((await runProgram(binaries.etcdutl, ["snapshot", "status", file])).code, 0);
    assert.throws(() => BoltFile.open(file), BoltError);
  });

  test("a real etcd restored from our snapshot after a compaction has the same data", async () => {
    const { port } = pair.ours.member;
    const { header } = await hashKv(port);
    const revision = Number((header as JsonObject)["revision"]);
    await call(port, "KV/Compact", { revision: String(revision - 900), physical: true });
    const file = join(dir.path, "compacted.db");
    await etcdctl(port, "snapshot", "save", file);
    const bolt = openSnapshot(file);
    assert.deepEqual(checkBolt(bolt), []);
    const keys = [...bolt.entries(bolt.bucket("meta")!)].map(({ key }) => Buffer.from(key).toString());
    assert.ok(keys.includes("finishedCompactRev") && keys.includes("scheduledCompactRev"));
    bolt.close();
    const response = await hashKv(port);
    assert.equal(response["compact_revision"], String(revision - 900));
    await checkRestoredEtcd(file, response["hash"]);
  });
});

test("streams blobs of 32 KiB with the remaining size and version, followed by the digest", { skip }, async () => {
  await put(pair.ours.member.port, "just put", Buffer.from("just before"));
  const client = new GrpcClient(pair.ours.member.port);
  const reply = await client.unary("/etcdserverpb.Maintenance/Snapshot", Buffer.alloc(0));
  client.close();
  assert.equal(reply.status, 0, reply.message);
  const decoded = reply.messages.map((bytes) => decodeMessage("etcdserverpb.SnapshotResponse", bytes));
  const messages = decoded.map(({ plain }) => ({
    remaining: Number(plain["remaining_bytes"] ?? 0),
    blob: Buffer.from((plain["blob"] as string | undefined) ?? "", "base64"),
    version: plain["version"],
  }));
  assert.ok(decoded.every(({ canonical }) => canonical));
  const digest = messages.pop()!;
  const total = messages.reduce((sum, { blob }) => sum + blob.length, 0);
  assert.equal(total % 4096, 0);
  let remaining = total;
  const hash = createHash("sha256");
  for (const [i, { blob, version, ...message }] of messages.entries()) {
    assert.equal(version, "3.7.0");
    assert.equal(blob.length, i + 1 < messages.length ? blobBytes : blob.length);
    remaining -= blob.length;
    assert.equal(message.remaining, remaining);
    hash.update(blob);
  }
  assert.deepEqual(digest, { remaining: 0, blob: hash.digest(), version: "3.7.0" });
  const file = Buffer.concat(messages.map(({ blob }) => blob));
  assert.ok(file.includes("just before"), "the snapshot contains the put made before the call");
});

describe("clients that do not read", { skip }, () => {
  const streams: http2.ClientHttp2Stream[] = [];
  let session: http2.ClientHttp2Session;
  const open = (): http2.ClientHttp2Stream => {
    const stream = session.request({
      ":method": "POST",
      ":path": "/etcdserverpb.Maintenance/Snapshot",
      "content-type": "application/grpc",
      te: "trailers",
    });
    stream.on("error", () => {});
    stream.end(frame(Buffer.alloc(0)));
    streams.push(stream);
    return stream;
  };
  const responseHeaders = (stream: http2.ClientHttp2Stream): Promise<http2.IncomingHttpHeaders> =>
    new Promise((resolve) => stream.once("response", resolve));

  before(() => {
    if (skip === false) session = http2.connect(`http://127.0.0.1:${pair.ours.member.port}`);
  });
  after(() => session?.destroy());

  test("hold a bounded number of snapshots and do not block puts", async () => {
    for (let i = 0; i < 4; i++) await responseHeaders(open());
    const rejected = await responseHeaders(open());
    assert.equal(rejected["grpc-message"], "etcdserver: too many requests");
    await Promise.all(
      Array.from({ length: 50 }, (_, i) => put(pair.ours.member.port, `during ${i}`, Buffer.alloc(100))),
    );
  });

  test("release their snapshots when they cancel or finish reading", async () => {
    const [canceled, ...rest] = streams.slice(0, 4);
    const closed = new Promise((resolve) => canceled!.once("close", resolve));
    canceled!.close(http2.constants.NGHTTP2_CANCEL);
    await closed;
    // The job thread learns of the cancellation a moment later. If it never did, it would only free the slot by its
    // one-minute timeout, which is after this deadline.
    const deadline = Date.now() + 30_000;
    let next = open();
    while ((await responseHeaders(next))["grpc-message"] === "etcdserver: too many requests") {
      assert.ok(Date.now() < deadline, "the canceled stream's slot was not released");
      next = open();
    }
    rest.push(next);
    const trailers = await Promise.all(
      rest.map(
        (stream) =>
          new Promise<http2.IncomingHttpHeaders>((resolve) => {
            stream.once("trailers", resolve);
            stream.resume();
          }),
      ),
    );
    assert.deepEqual(
      trailers.map((one) => one["grpc-status"]),
      ["0", "0", "0", "0"],
    );
    // By now the main thread has processed the cancellation and the ends of the streams, so a new snapshot succeeds.
    await etcdctl(pair.ours.member.port, "snapshot", "save", join(dir.path, "later.db"));
  });
});
