import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once, EventEmitter } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, beforeEach, test } from "node:test";
import { silentLogger } from "../platform/base/index.js";
import { createTemporaryDir } from "../platform/base/temporary-dir.test-support.js";
import { BoltFile, checkBolt } from "../storage/bolt/index.js";
import { decodeSnapshotResponse } from "../proto/index.js";
import { LmdbBackend, lmdbBackendDefaults, PinnedReader, type PinnedRead } from "../storage/backend/index.js";
import type { FromSnapshots } from "./snapshot-messages.js";
import { JobPool } from "./job-pool.js";
import { SnapshotsJob, type SnapshotDependencies } from "./snapshots-job.js";
import { windowBytes } from "../storage/snap/index.js";

const jobs = new JobPool({
  logger: silentLogger,
  fatal: (message, fields) => assert.fail(`${message} ${JSON.stringify(fields)}`),
});
after(() => jobs.close());

const directory = createTemporaryDir();
const records = 3000;
const unavailable = 14;
const storageVersion = Buffer.from("storageVersion");
let backend: LmdbBackend;
let index = 0;

/** Applies the next entry, which writes one record. */
function putRecord(length: number): void {
  index++;
  const at = backend.beginRecord(index, 0, false, length);
  backend.recordBlock.fill(index, at, at + length);
  backend.endRecord(at + length);
  backend.endEntry(index, 1);
}

before(async () => {
  backend = LmdbBackend.open({
    ...lmdbBackendDefaults,
    dbPath: join(directory, "db"),
    onFatal: (error) => assert.fail(error),
    startRebuild: jobs.startRebuild,
  });
  backend.put("meta", storageVersion, Buffer.from("3.7.0"));
  for (let i = 0; i < records; i++) putRecord(i % 50 === 0 ? 40_000 : 700);
  await backend.flush();
});

after(async () => {
  await backend.close();
  rmSync(directory, { recursive: true });
});

interface Reply {
  readonly callId: number;
  readonly kind: number;
  readonly requestsWritable: boolean;
  readonly code: number;
  readonly remaining: bigint;
  readonly blob: Buffer;
  readonly version: string;
  readonly text: string;
}

/**
 * Runs a `SnapshotsJob` on this thread and records its output. Emits "sent" for each reply batch and "posted" for each
 * message.
 */
class Harness extends EventEmitter {
  readonly replies: Reply[] = [];
  readonly posts: FromSnapshots[] = [];
  readonly job: SnapshotsJob;
  /** Whether the simulated clients consume data immediately. */
  clientsRead = true;

  constructor(bounds: Partial<SnapshotDependencies> = {}) {
    super();
    this.job = new SnapshotsJob({
      stallMsMax: 60_000,
      transferMsMax: 60_000,
      transferMsPerGiB: 0,
      fileStallMsMax: 60_000,
      ...bounds,
      openReader: () => new PinnedReader(join(directory, "db")),
      reply: (bytes, length) => this.#recordBatch(Buffer.from(bytes.subarray(0, length))),
      post: (message) => {
        this.posts.push(message);
        this.emit("posted", message);
      },
    });
  }

  #recordBatch(batch: Buffer): void {
    for (let at = 0; at < batch.length; at += batch.readUInt32LE(at)) {
      const kind = batch[at + 8]!;
      const start = at + 16;
      const end = start + batch.readUInt32LE(at + 12);
      const message = decodeSnapshotResponse(batch, start, end);
      this.replies.push({
        callId: batch.readUInt32LE(at + 4),
        kind,
        requestsWritable: kind === 1 && batch[at + 9] === 1,
        code: kind === 2 ? batch[at + 9]! : 0,
        remaining: BigInt(message.remainingBytes),
        blob: Buffer.from(message.blob),
        version: message.version,
        text: batch.toString("utf8", end, end + batch.readUInt16LE(at + 10)),
      });
    }
    this.emit("sent");
    const { requestsWritable, callId } = this.replies.at(-1)!;
    if (this.clientsRead && requestsWritable) void this.job.handle({ type: "writable", transfer: callId });
  }

  /** Starts a transfer that replies to the call with the same ID. */
  start(transfer = 1): Promise<boolean> {
    return this.job.handle({ type: "start", transfer, callId: transfer });
  }

  async ended(transfer = 1): Promise<void> {
    while (!this.posts.some((post) => post.type === "ended" && post.transfer === transfer)) await once(this, "posted");
  }

  /** Returns the file that was sent. */
  file(transfer = 1): Buffer {
    const replies = this.replies.filter(({ callId }) => callId === transfer);
    return Buffer.concat(replies.slice(0, -2).map(({ blob }) => blob));
  }

  /** Returns the entries of a bucket in that file. */
  entries(bucket: string, transfer = 1): { readonly key: Buffer; readonly value: Uint8Array }[] {
    const file = this.file(transfer);
    const bolt = new BoltFile({ size: file.length, read: (at, into) => into.set(file.subarray(at, at + into.length)) });
    assert.deepEqual(checkBolt(bolt), []);
    return [...bolt.entries(bolt.bucket(bucket)!)].map(({ key, value }) => ({ key: Buffer.from(key), value }));
  }
}

let harness: Harness;
beforeEach(() => (harness = new Harness()));
afterEach(() => harness.job.handle({ type: "stop" }));

test("reports the index of a file before it verifies the records", async (t) => {
  const reader = new PinnedReader(join(directory, "db"));
  const read = reader.pin();
  const postedFirst = new Promise((resolve) => {
    t.mock.method(Object.getPrototypeOf(read) as PinnedRead, "verifyRecords", async () => resolve([...harness.posts]));
  });
  read.release();
  await reader.close();
  await harness.job.handle({ type: "file", transfer: 1, isLmdb: true });
  assert.deepEqual(await postedFirst, [{ type: "pinned", transfer: 1, index }]);
  await harness.job.handle({ type: "cancel", transfer: 1 });
  await harness.ended();
});

test("a snapshot holds the state of the commit at which it started", async () => {
  harness.clientsRead = false;
  await harness.start();
  await once(harness, "sent");
  const count = index;
  for (let i = 0; i < 500; i++) putRecord(2000);
  await backend.flush();
  harness.clientsRead = true;
  await harness.job.handle({ type: "writable", transfer: 1 });
  await harness.ended();
  const end = harness.replies.at(-1)!;
  assert.deepEqual([end.kind, end.code], [2, 0]);
  assert.deepEqual(harness.replies.at(-2)!.blob, createHash("sha256").update(harness.file()).digest());
  const entries = harness.entries("key");
  assert.equal(entries.length, count);
  assert.ok(
    entries.every(({ key, value }, i) => key.readBigUInt64BE() === BigInt(i + 1) && value[0] === ((i + 1) & 255)),
  );
  const meta = harness.entries("meta").map(({ key }) => key.toString());
  assert.deepEqual(meta, ["consistent_index", "storageVersion", "term"]);
});

test("sends 32 KiB messages with the remaining bytes and the storage version, then the digest", async () => {
  for (const version of ["3.6.0", ""]) {
    if (version === "") backend.delete("meta", storageVersion);
    else backend.put("meta", storageVersion, Buffer.from(version));
    putRecord(10);
    await backend.flush();
    harness = new Harness();
    await harness.start();
    await harness.ended();
    const messages = harness.replies.slice(0, -1);
    assert.ok(messages.every((message) => message.version === version));
    const blobs = messages.slice(0, -1).map(({ blob }) => blob.length);
    assert.ok(blobs.every((length, i) => length === 32 << 10 || (i === blobs.length - 1 && length < 32 << 10)));
    const bytes = harness.file().length;
    let remaining = bytes;
    for (const message of messages.slice(0, -1)) {
      remaining -= message.blob.length;
      assert.equal(message.remaining, BigInt(remaining));
    }
    assert.deepEqual([messages.at(-1)!.remaining, messages.at(-1)!.blob.length], [0n, 32]);
    const logged = harness.posts.flatMap((post) => (post.type === "log" ? [post] : []));
    assert.deepEqual(
      logged.map(({ level, message }) => `${level} ${message}`),
      [
        "info sending database snapshot to client",
        "info sending database sha256 checksum to client",
        "info successfully sent database snapshot to client",
      ],
    );
    assert.equal(logged[0]!.fields["storage-version"], version);
    assert.ok(logged.every(({ fields }) => fields["total-bytes"] === bytes));
  }
  backend.put("meta", storageVersion, Buffer.from("3.7.0"));
});

test("after a rebuild, a running snapshot keeps reading the old database and the next one reads the new database", async () => {
  harness.clientsRead = false;
  await harness.start();
  await once(harness, "sent");
  const count = index;
  putRecord(10);
  await backend.flush();
  await backend.defragment();
  putRecord(10);
  await backend.flush();
  harness.clientsRead = true;
  await harness.start(2);
  await harness.ended(2);
  assert.equal(harness.entries("key", 2).length, count + 2);
  await harness.job.handle({ type: "writable", transfer: 1 });
  await harness.ended(1);
  assert.equal(harness.entries("key", 1).length, count);
});

test("sends at most one window until the client has consumed it", async () => {
  harness.clientsRead = false;
  await harness.start();
  for (let windows = 1; windows <= 3; windows++) {
    await once(harness, "sent");
    await new Promise((resolve) => setImmediate(resolve));
    assert.equal(Buffer.concat(harness.replies.map(({ blob }) => blob)).length, windows * windowBytes);
    assert.equal(harness.replies.filter(({ requestsWritable }) => requestsWritable).length, windows);
    await harness.job.handle({ type: "writable", transfer: 1 });
  }
});

test("aborts the snapshot of a client that stops reading", async () => {
  harness = new Harness({ stallMsMax: 5 });
  harness.clientsRead = false;
  await harness.start();
  await harness.ended();
  const end = harness.replies.at(-1)!;
  assert.deepEqual([end.code, end.text], [unavailable, "etcdserver: snapshot is not being read"]);
});

test("aborts a snapshot that exceeds the time limit", async () => {
  harness = new Harness({ transferMsMax: 0 });
  await harness.start();
  await harness.ended();
  const end = harness.replies.at(-1)!;
  assert.deepEqual([end.code, end.text], [unavailable, "etcdserver: snapshot took too long"]);
});

test("the time limit grows with the snapshot's size", async (t) => {
  // The snapshot has a few megabytes, and so gets several more minutes.
  harness = new Harness({ transferMsPerGiB: 1024 * 60_000 });
  const now = performance.now.bind(performance);
  harness.once("sent", () => t.mock.method(performance, "now", () => now() + 120_000));
  await harness.start();
  await harness.ended();
  assert.equal(harness.replies.at(-1)!.code, 0);
});

test("sends nothing more after the client cancels", async () => {
  harness.clientsRead = false;
  await harness.start();
  await once(harness, "sent");
  const sent = harness.replies.length;
  await harness.job.handle({ type: "cancel", transfer: 1 });
  await harness.ended();
  assert.equal(harness.replies.length, sent);
});

test("interleaves concurrent snapshots, and a stop ends all of them", async () => {
  harness.clientsRead = false;
  for (const transfer of [1, 2, 3]) await harness.start(transfer);
  while (harness.replies.filter(({ requestsWritable }) => requestsWritable).length < 3) await once(harness, "sent");
  assert.equal(await harness.job.handle({ type: "stop" }), true);
  assert.deepEqual(harness.posts.filter(({ type }) => type === "ended").length, 3);
  harness = new Harness();
});
