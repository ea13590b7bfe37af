/** Tests sending one member's store to another, with real databases, threads and files, but no network. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { open as openHandle, type FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, test, type TestContext } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import { formatConfState, formatMember } from "../../state/membership/index.js";
import { Registry } from "../../platform/metrics/index.js";
import { encodeLease } from "../../proto/index.js";
import type { SnapshotBytes } from "../../peer/index.js";
import type { SnapshotMessage } from "../../raft/index.js";
import {
  encodeUint64,
  isEnvironmentFile,
  LmdbBackend,
  lmdbBackendDefaults,
  metaKey,
  smallBuckets,
  type Backend,
} from "../../storage/backend/index.js";
import { JobPool, SnapshotClient } from "../../jobs/index.js";
import { SnapshotFileError, snapshotPath } from "../../storage/snap/index.js";
import { SnapshotFiles } from "./snapshot-files.js";
import type { OpenSnapshot } from "../raft/snapshot-sender.js";

const jobs = new JobPool({
  logger: silentLogger,
  fatal: (message, fields) => assert.fail(`${message} ${JSON.stringify(fields)}`),
});
after(() => jobs.close());

const confState = { voters: [1n, 2n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
const entries = 3000;

function open(dbPath: string): LmdbBackend {
  return LmdbBackend.open({
    ...lmdbBackendDefaults,
    dbPath,
    onFatal: (error) => assert.fail(error),
    startRebuild: jobs.startRebuild,
  });
}

function fill(backend: Backend, from: number, to: number, bytes: number): void {
  for (let index = from; index <= to; index++) {
    // A KeyValue with a key and a value.
    const at = backend.beginRecord(index + 1, 0, index % 9 === 0, bytes + 8);
    const value = Buffer.alloc(bytes, index);
    backend.recordBlock.set([0x0a, 1, 107, 0x2a, 0x80 | (bytes & 127), bytes >> 7], at);
    backend.recordBlock.set(value, at + 6);
    backend.endRecord(at + 6 + bytes);
    if (index % 100 === 0) backend.put("lease", encodeUint64(index), encodeLease({ ID: BigInt(index), TTL: 60 }));
    if (index === from) {
      const member = { id: 0x77n, name: "a", peerURLs: ["http://a:1"], clientURLs: [], isLearner: false };
      backend.put("members", Buffer.from("77"), formatMember(member));
      backend.put("members_removed", Buffer.from("88"), Buffer.from("removed"));
      backend.put("cluster", Buffer.from("clusterVersion"), Buffer.from("3.7.0"));
    }
    backend.endEntry(index, 3, index === from ? formatConfState(confState) : undefined);
  }
}

function contentsOf(backend: Backend): unknown {
  const records: string[] = [];
  const position = { main: 0, sub: 0 };
  const visitor = {
    visit: (main: number, sub: number, dead: boolean, bytes: Uint8Array, start: number, end: number): void => {
      records.push(`${main} ${sub} ${dead} ${Buffer.from(bytes.subarray(start, end)).toString("base64")}`);
    },
  };
  while (backend.scanRecords(position, { records: 1000, bytes: 1 << 20 }, visitor));
  return {
    records,
    small: smallBuckets.map((bucket) => backend.entries(bucket).map(({ key, value }) => [key, value])),
  };
}

/** The file formats sent to etcd members and to etcd-ts members. */
const kinds = ["bbolt", "lmdb"] as const;

/** Creates a source store, a target store, and the `SnapshotFiles` that transfers between them. */
async function createHarness(t: TestContext, kind: (typeof kinds)[number] = "bbolt", sourceEntries = entries) {
  const dir = createTemporaryDir();
  const source = open(join(dir, "source"));
  fill(source, 1, sourceEntries, 700);
  const target = open(join(dir, "target"));
  fill(target, 1, 10, 50);
  await target.flush();
  const client = new SnapshotClient({
    dbPath: join(dir, "source"),
    quotaBytes: Infinity,
    flush: () => source.flush(),
    logger: silentLogger,
    jobs,
  });
  t.after(async () => {
    await client.stop();
    await Promise.all([source.close(), target.close()]);
    rmSync(dir, { recursive: true, force: true });
  });
  const snapDir = join(dir, "snap");
  const volume = { freeBytes: 2 ** 40, volumeBytes: 2 ** 40 };
  const files = new SnapshotFiles({
    directory: snapDir,
    client,
    jobs,
    network: { acceptsLmdb: () => kind === "lmdb" },
    progress: { dbSize: 100, dbSizeInUse: 90 },
    registry: new Registry(),
    logger: silentLogger,
    space: async () => ({ ...volume }),
  });
  /** Opens a snapshot of the source, with the message that would carry it. */
  const openSnapshot = async (): Promise<OpenSnapshot & { readonly message: SnapshotMessage }> => {
    const result = await new Promise<OpenSnapshot | Error>((resolve) => files.open(2n, resolve));
    if (result instanceof Error) throw result;
    return { ...result, message: { kind: "snapshot", from: 1n, to: 2n, term: 3, snapshot: result.snapshot } };
  };
  return { source, target, snapDir, files, openSnapshot, volume };
}

for (const kind of kinds)
  test(`the receiver's store matches the sender's at the time of the snapshot (${kind})`, async (t) => {
    const { source, target, snapDir, files, openSnapshot } = await createHarness(t, kind);
    const { message, bytes } = await openSnapshot();
    const expected = contentsOf(source);
    // Write to the store during the transfer, which frees pages that the snapshot still uses.
    for (let index = entries; index < entries + 1000; index += 100) {
      for (let main = index - entries + 2; main < index - entries + 102; main++)
        source.deleteRecord(main, 0, (main - 1) % 9 === 0);
      fill(source, index + 1, index + 100, 700);
      await source.flush();
    }
    await files.keep(message, bytes);
    const { index, term, confState: sent } = message.snapshot;
    assert.deepEqual([index, term, sent], [entries, 3, confState]);
    const { Root } = JSON.parse(Buffer.from(message.snapshot.data).toString()) as {
      Root: {
        Children: Record<string, { Children: Record<string, { Children: Record<string, unknown>; Value: string }> }>;
      };
    };
    const { members, removed_members: removed, version } = Root.Children["0"]!.Children;
    const membership = [Object.keys(members!.Children), Object.keys(removed!.Children), version!.Value];
    assert.deepEqual(membership, [["77"], ["88"], "3.7.0"], "older etcd members read the membership from the message");
    assert.equal(isEnvironmentFile(snapshotPath(snapDir, index)), kind === "lmdb");
    const fresh = await target.beginInstall(snapshotPath(snapDir, index));
    assert.equal(target.consistentIndex, 10);
    let adopted = 0;
    await target.finishInstall(fresh, () => (adopted = target.consistentIndex));
    assert.deepEqual(
      [adopted, target.consistentIndex, target.flushedIndex, target.term],
      [entries, entries, entries, 3],
    );
    assert.deepEqual(contentsOf(target), expected);
    fill(target, entries + 1, entries + 20, 30);
    await target.flush();
    assert.equal(target.get("meta", metaKey.consistentIndex)?.at(-1), (entries + 20) & 255);
    await files.dropUpTo(entries);
    assert.deepEqual(readdirSync(snapDir), []);
  });

for (const kind of kinds)
  test(`rejects a file that is truncated, corrupt or for a different entry (${kind})`, async (t) => {
    const { files, openSnapshot, snapDir } = await createHarness(t, kind);
    const corruptions: Record<string, (bytes: Buffer) => Buffer> = {
      truncated: (bytes) => bytes.subarray(0, bytes.length / 2),
      "pages overwritten": (bytes) => bytes.fill(0xee, 40_960, 1 << 20),
      empty: () => Buffer.alloc(0),
    };
    for (const [name, corrupt] of Object.entries(corruptions)) {
      const { message, bytes } = await openSnapshot();
      const whole: Uint8Array[] = [];
      for await (const chunk of bytes) whole.push(chunk);
      const sent = corrupt(Buffer.concat(whole));
      const corruptBytes = async function* (): AsyncGenerator<Uint8Array, void> {
        yield sent;
      };
      await assert.rejects(files.keep(message, corruptBytes()), SnapshotFileError, name);
    }
    const { message, bytes } = await openSnapshot();
    const other = files.keep({ ...message, snapshot: { ...message.snapshot, term: 4 } }, bytes);
    await assert.rejects(other, /entry 3000 of term 3, not at entry 3000 of term 4/);
    assert.deepEqual(readdirSync(snapDir), []);
  });

for (const kind of kinds)
  test(`rejects a snapshot that cannot fit at its first chunk, and names the space for it (${kind})`, async (t) => {
    const { files, openSnapshot, snapDir, volume } = await createHarness(t, kind);
    let receivedBytes = 0;
    /** Resolves to the free space that the rejection names, or to 0 if the snapshot is kept. */
    const send = async (freeBytes: number): Promise<number> => {
      const snapshot = await openSnapshot();
      [volume.freeBytes, receivedBytes] = [freeBytes, 0];
      async function* sectors(): AsyncGenerator<Uint8Array> {
        for await (const chunk of snapshot.bytes) {
          for (const part of [chunk.subarray(0, 512), chunk.subarray(512)]) {
            receivedBytes += part.length;
            volume.freeBytes -= part.length;
            yield part;
          }
        }
      }
      return files
        .keep(snapshot.message, sectors())
        .then(
          () => 0,
          ({ message }: Error) => Number(/to install the snapshot: (\d+) MiB must be free/.exec(message)![1]) * 2 ** 20,
        )
        .finally(() => snapshot.drop());
    };
    const probe = await openSnapshot();
    probe.drop();
    const fileOnlyBytes = probe.size + (17 << 20);
    const neededBytes = await send(fileOnlyBytes - 1);
    assert.deepEqual([receivedBytes, readdirSync(snapDir)], [512, []]);
    // Only the whole bbolt file shows how large the database will be.
    for (const bytes of kind === "lmdb" ? [] : [probe.size, 512]) {
      assert.notEqual(await send(fileOnlyBytes), 0);
      assert.deepEqual([receivedBytes, readdirSync(snapDir)], [bytes, []]);
    }
    // The member takes a reserve and a WAL segment from the space that was freed.
    assert.equal(await send(neededBytes - (128 << 20)), 0);
    assert.equal(readdirSync(snapDir).length, 1);
  });

test("saves a snapshot durably: syncs its directory, then its bytes, then its final name", async (t) => {
  const { snapDir, files, openSnapshot } = await createHarness(t);
  const { message, bytes } = await openSnapshot();
  const path = snapshotPath(snapDir, entries);
  const some = await openHandle(tmpdir());
  const handles = Object.getPrototypeOf(some) as Pick<FileHandle, "sync">;
  await some.close();
  const { sync } = handles;
  const synced: string[] = [];
  t.mock.method(handles, "sync", async function (this: FileHandle) {
    const name = basename(readlinkSync(`/proc/self/fd/${this.fd}`));
    const isNamed = existsSync(path);
    await sync.call(this);
    if (name.includes(".tmp-")) synced.push("bytes");
    else synced.push(name === "snap" && isNamed ? "name" : "directory");
  });
  await files.keep(message, bytes);
  assert.deepEqual(synced, ["directory", "bytes", "name"]);
});

test("a broken connection leaves no file behind, and later transfers succeed", async (t) => {
  const { files, openSnapshot, snapDir } = await createHarness(t);
  const broken = async function* (bytes: SnapshotBytes): AsyncGenerator<Uint8Array, void> {
    for await (const chunk of bytes) {
      yield chunk;
      throw new Error("connection reset");
    }
  };
  const first = await openSnapshot();
  await assert.rejects(files.keep(first.message, broken(first.bytes)), /connection reset/);
  assert.deepEqual(readdirSync(snapDir), []);
  const second = await openSnapshot();
  const withConcurrentCleanup = async function* (bytes: SnapshotBytes): AsyncGenerator<Uint8Array, void> {
    for await (const chunk of bytes) {
      yield chunk;
      // An older snapshot is installed during the transfer.
      await files.dropUpTo(entries - 1);
    }
  };
  await files.keep(second.message, withConcurrentCleanup(second.bytes));
  assert.equal(readdirSync(snapDir).length, 1);
});

test("removes a snapshot that Raft does not need, and obsolete ones", async (t) => {
  const { files, openSnapshot, snapDir } = await createHarness(t);
  const { message, bytes } = await openSnapshot();
  await files.keep(message, bytes);
  await files.drop(message.snapshot.index);
  assert.deepEqual(readdirSync(snapDir), []);
  for (const index of [5, 6, 7]) writeFileSync(snapshotPath(snapDir, index), "x");
  writeFileSync(`${snapshotPath(snapDir, 9)}.tmp-1`, "x");
  await files.dropUpTo(6);
  assert.deepEqual(readdirSync(snapDir), ["0000000000000007.snap.db"]);
  rmSync(snapDir, { recursive: true });
  await files.dropUpTo(6);
});

for (const kind of kinds)
  test(`corruption found during installation leaves the store unchanged (${kind})`, async (t) => {
    const { target, snapDir, files, openSnapshot } = await createHarness(t, kind);
    const { message, bytes } = await openSnapshot();
    await files.keep(message, bytes);
    const path = snapshotPath(snapDir, message.snapshot.index);
    const corrupted = readFileSync(path);
    corrupted.fill(0xee, 40_960, 1 << 20);
    writeFileSync(path, corrupted);
    const before = contentsOf(target);
    await assert.rejects(target.beginInstall(path), kind === "lmdb" ? /file is corrupt/ : /bolt/);
    assert.deepEqual(contentsOf(target), before);
    await assert.rejects(target.beginInstall(snapshotPath(snapDir, 1)), /ENOENT/);
    assert.equal(existsSync(`${snapDir}/../target.rebuild`), false);
  });

for (const kind of kinds)
  test(`reports an error for the empty store of a leader that still installs its first snapshot (${kind})`, async (t) => {
    const { openSnapshot } = await createHarness(t, kind, 0);
    await assert.rejects(openSnapshot(), /the store is empty/);
  });
