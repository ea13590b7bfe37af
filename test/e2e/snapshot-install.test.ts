/**
 * Tests a member that crashed after writing a `SnapshotMark` to its WAL but before finishing the installation. The next
 * start repeats the installation, however often it is killed along the way. If the snapshot file is missing, the member
 * reports that and changes nothing.
 */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { BoltFile } from "../../src/storage/bolt/index.js";
import { parseConfState } from "../../src/state/membership/index.js";
import { snapshotPath } from "../../src/storage/snap/index.js";
import { Wal } from "../../src/storage/wal/index.js";
import {
  base64,
  callAt,
  decodeMessage,
  encodeMessage,
  GrpcClient,
  GrpcStream,
  Member,
  optionsWithFixedIds,
  ourBinaries,
  ourCommand,
  rpcTypes,
  temporaryDir,
  until,
  type JsonObject,
  type TemporaryDir,
} from "../support/index.js";
import type { HardState, SnapshotMark } from "../../src/proto/index.js";
import { runProgram, type ProgramResult } from "./pair.js";

let dir: TemporaryDir;
const running = new Set<Member>();

/**
 * Launches a member in the directory `name`. Members with the same advertised URLs get the same ID, so one can use
 * another's snapshot.
 */
const launch = async (name: string): Promise<Member> => {
  const member = Member.launch(await optionsWithFixedIds(ourCommand(), join(dir.path, name)));
  running.add(member);
  return member;
};
const start = async (name: string): Promise<Member> => {
  const member = await launch(name);
  await member.ready();
  return member;
};

/**
 * Returns HashKV, which only covers applied entries. After a start, the linearizable read first waits for the last WAL
 * entries to be applied.
 */
const hashKv = async ({ port }: Member): Promise<unknown> => {
  await callAt(port, "KV/Range", { key: base64("any") });
  return (await callAt(port, "Maintenance/HashKV", {}))["hash"];
};

/**
 * Returns all events since the first revision, as a watch delivers them, and checks that each appears once and in
 * order.
 */
const historyOf = async ({ port }: Member): Promise<JsonObject[]> => {
  const stream = new GrpcStream(port, "/etcdserverpb.Watch/Watch");
  const send = (request: JsonObject): void => stream.send(encodeMessage("etcdserverpb.WatchRequest", request));
  const everything = { key: base64("\0"), range_end: base64("\0"), start_revision: "2", prev_kv: true };
  send({ create_request: everything });
  const events: JsonObject[] = [];
  for (let gotProgress = false; !gotProgress;) {
    for (const message of await stream.next(() => send({ progress_request: {} }))) {
      const { plain } = decodeMessage("etcdserverpb.WatchResponse", message);
      events.push(...((plain["events"] ?? []) as JsonObject[]));
      gotProgress ||= plain["watch_id"] === "-1";
    }
  }
  stream.close();
  const revisions = events.map(({ kv }) => Number((kv as JsonObject)["mod_revision"]));
  assert.deepEqual(
    revisions,
    revisions.map((_, i) => i + 2),
    "one event per revision",
  );
  return events;
};

/** Returns a member's database as sent by Maintenance.Snapshot, without the digest. */
const snapshotOf = async ({ port }: Member): Promise<Buffer> => {
  const types = rpcTypes("etcdserverpb.Maintenance", "Snapshot");
  const client = new GrpcClient(port);
  const reply = await client.unary("/etcdserverpb.Maintenance/Snapshot", encodeMessage(types.request, {}));
  client.close();
  const blobs = reply.messages.map((bytes) => decodeMessage(types.response, bytes).plain["blob"] as string);
  return Buffer.concat(blobs.slice(0, -1).map((blob) => Buffer.from(blob, "base64")));
};

const markOf = (file: string): SnapshotMark => {
  const bolt = BoltFile.open(file);
  const meta = new Map(
    [...bolt.entries(bolt.bucket("meta")!)].map(({ key, value }) => [Buffer.from(key).toString(), value]),
  );
  bolt.close();
  const numberOf = (name: string): number => Number(Buffer.from(meta.get(name)!).readBigUInt64BE());
  return {
    index: numberOf("consistent_index"),
    term: numberOf("term"),
    confState: parseConfState(meta.get("confState")!),
  };
};

/** Writes to a stopped member's WAL what Raft writes when it receives a snapshot. */
const writeMark = async (name: string, mark: SnapshotMark): Promise<void> => {
  let resolveDurable: () => void = () => {};
  const durable = new Promise<void>((resolve) => (resolveDurable = resolve));
  const walDir = join(dir.path, name, "member", "wal");
  const wal = await Wal.open({
    dir: walDir,
    onDurable: (token) => token === 1 && resolveDurable(),
    onFatal: (error) => assert.fail(error),
  });
  let hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  await wal.replay({
    entriesRecord: () => {},
    hardStateRecord: (state) => (hardState = state),
    snapshotMark: () => {},
  });
  const term = Math.max(hardState.term, mark.term);
  wal.appendInstall(mark, { term, vote: 0n, commit: mark.index }, 1);
  await durable;
  await wal.close();
};

before(async () => {
  dir = await temporaryDir();
});

after(async () => {
  await Promise.all([...running].map((member) => member.kill()));
  await dir.remove();
});

test("an interrupted installation is repeated at every start until it completes", async () => {
  const source = await start("source");
  for (let n = 0; n < 40; n++) {
    const puts = Array.from({ length: 50 }, (_, i) =>
      callAt(source.port, "KV/Put", { key: base64(`key ${i}`), value: Buffer.alloc(3000, n).toString("base64") }),
    );
    await Promise.all(puts);
  }
  const hash = await hashKv(source);
  const history = await historyOf(source);
  assert.equal(history.length, 2000);
  const bytes = await snapshotOf(source);
  await source.stop();
  const target = await start("target");
  await callAt(target.port, "KV/Put", { key: base64("old"), value: base64("x") });
  await target.stop();

  const dataDir = join(dir.path, "target");
  const snapDir = join(dataDir, "member", "snap");
  mkdirSync(snapDir, { recursive: true });
  const stagedFile = join(dir.path, "loose.db");
  writeFileSync(stagedFile, bytes);
  const mark = markOf(stagedFile);
  await writeMark("target", mark);

  const rejected = await launch("target");
  await rejected.waitForLog("do not belong together");
  assert.equal((await rejected.exited).code, 1);
  const received = snapshotPath(snapDir, mark.index);
  const etcdutl = (...args: string[]): Promise<ProgramResult> =>
    runProgram(ourBinaries.etcdutl, [...args, `--data-dir=${dataDir}`]);
  // Peers send snapshots in bbolt's or LMDB's format. The old database is intact, but at the wrong entry.
  const database = readFileSync(join(snapDir, "db"));
  for (const unusable of [bytes.subarray(0, bytes.length / 2), database, database.subarray(0, database.length / 2)]) {
    writeFileSync(received, unusable);
    const { code, stdout } = await etcdutl("check");
    assert.match(stdout, /^snapshot +damaged/m);
    assert.equal(code, 1);
  }
  renameSync(stagedFile, received);
  const checked = await etcdutl("check");
  assert.match(checked.stdout, /^snapshot +ok .* not installed yet$/m);
  assert.equal(checked.code, 0);
  writeFileSync(join(snapDir, "db"), database.subarray(0, database.length / 2));
  assert.match((await etcdutl("check")).stdout, /^database +damaged[^]*^snapshot +ok/m);
  writeFileSync(join(snapDir, "db"), database);
  const converted = await etcdutl("convert", "--to=etcd");
  assert.match(converted.stderr, /stopped while it was installing the snapshot/);
  assert.equal(converted.code, 1);
  for (let n = 0; n < 2; n++) {
    const killed = await launch("target");
    await killed.waitForLog("repeating an interrupted snapshot installation");
    await killed.kill();
  }
  const installed = await start("target");
  assert.equal(await hashKv(installed), hash);
  assert.deepEqual(await historyOf(installed), history);
  const old = await callAt(installed.port, "KV/Range", { key: base64("old") });
  assert.equal(old["count"], undefined);
  await callAt(installed.port, "KV/Put", { key: base64("new"), value: base64("y") });
  // The file is removed in the background.
  await until(() => !existsSync(snapshotPath(snapDir, mark.index)), "the file's removal");
  const after = await hashKv(installed);
  await installed.kill();
  const restarted = await start("target");
  // HashKV only covers applied entries, so a linearizable read first waits for the rest of the WAL to be applied.
  assert.equal((await callAt(restarted.port, "KV/Range", { key: base64("new") }))["count"], "1");
  assert.equal(await hashKv(restarted), after);
  const later = await historyOf(restarted);
  assert.deepEqual(later.slice(0, -1), history);
  assert.equal((later.at(-1)!["kv"] as JsonObject)["key"], base64("new"));
  assert.ok(!restarted.log.some((line) => line.includes("repeating an interrupted snapshot")));
});
