/**
 * Checks at the system call level what reaches the disk, and when: directory entries on a first start, a put whose
 * client gives up while the disk is slow, and a failing disk. All tests need strace and are skipped without it.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, realpathSync } from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { test } from "node:test";
import {
  base64,
  callAt,
  encodeMessage,
  frame,
  FrameFlag,
  FrameKind,
  GrpcClient,
  hasStrace,
  type JsonObject,
  longTimeoutFlags,
  Member,
  type MemberOptions,
  optionsWithFixedIds,
  ourBinDir,
  ourCommand,
  rawFrame,
  RawHttp2,
  requestBlock,
  type SystemCall,
  temporaryDir,
  TracedMember,
  uint32,
} from "../support/index.js";

const skip = hasStrace ? false : "strace is not installed";
const putPath = "/etcdserverpb.KV/Put";

/** Wraps a test body so that it runs in a temporary directory, which is removed afterwards. */
const inTempDir = (run: (dir: string) => Promise<void>) => async (): Promise<void> => {
  const { path, remove } = await temporaryDir();
  try {
    await run(realpathSync(path));
  } finally {
    await remove();
  }
};

/** Returns the path of the file descriptor that a system call operates on. */
const descriptorPath = (call: SystemCall): string => /^\d+<([^>]*)>/.exec(call.args)?.[1] ?? "";

const createsFile = ({ name, args }: SystemCall): boolean => name.startsWith("open") && args.includes("O_CREAT");

/**
 * Returns whether a crash may safely lose this file. Lock files and sockets hold no data. The spare WAL segment is
 * created in the background, and nothing is written to it before it has been synced. The history file is rebuilt from
 * the WAL.
 */
const mayBeLost = (path: string): boolean =>
  /\/(lock(\.mdb)?|http\.sock(-.)?|backup-lineage(\.tmp)?|0{15}2-[^/]*)$/.test(path);

/** Tracks which directory entries and which file contents would survive a crash. */
class DurabilityModel {
  readonly #root: string;
  readonly #cwd: string;
  /** Entries that were created or removed and are not yet durable, because their directory has not been fsynced. */
  readonly #pending = new Set<string>();
  readonly #made = new Set<string>();
  readonly #syncedFiles = new Set<string>();
  /** Directory fsyncs in flight, each with the entries that it will make durable. */
  readonly #confirming = new Map<SystemCall, readonly string[]>();

  constructor(root: string, cwd: string) {
    this.#root = root;
    this.#cwd = cwd;
  }

  get pending(): readonly string[] {
    return [...this.#pending];
  }

  wasMade(path: string): boolean {
    return this.#made.has(path);
  }

  begin(call: SystemCall): void {
    if (call.name === "fsync") {
      const directory = descriptorPath(call);
      const confirmed = this.pending.filter((path) => dirname(path) === directory);
      this.#confirming.set(call, confirmed);
      for (const path of confirmed.filter((each) => /\/(bootstrap|pair)$/.test(each) && this.#made.has(each)))
        assert.ok(this.#syncedFiles.has(path), `${path} has unsynced contents`);
    } else if (createsFile(call)) {
      for (
        let ancestor = dirname(this.#paths(call)[0]!);
        ancestor.length > this.#root.length;
        ancestor = dirname(ancestor)
      )
        assert.ok(!this.#pending.has(ancestor), `a file is created in ${ancestor}, which a crash may lose`);
    } else if (call.name.startsWith("rename")) {
      const [from = "", to = ""] = this.#paths(call);
      if (to.endsWith(".seg")) assert.ok(this.#syncedFiles.has(from), `${to} has unsynced contents`);
    }
  }

  end(call: SystemCall): void {
    if (call.result === null || call.result < 0) return;
    if (call.name.endsWith("sync")) {
      this.#syncedFiles.add(descriptorPath(call));
      for (const path of this.#confirming.get(call) ?? []) this.#pending.delete(path);
      return;
    }
    const paths = this.#paths(call).filter((path) => path.startsWith(this.#root) && !mayBeLost(path));
    if (createsFile(call) && this.#made.has(paths[0] ?? "")) return;
    for (const path of paths) this.#pending.add(path);
    const left = /^(unlink|rmdir)/.test(call.name) ? undefined : paths.at(-1);
    for (const path of paths) this.#made.delete(path);
    if (left !== undefined) this.#made.add(left);
  }

  /** Returns the paths (at most two) that a system call creates, renames or removes. */
  #paths(call: SystemCall): string[] {
    if (/sync$|^write|^execve/.test(call.name) || (call.name.startsWith("open") && !createsFile(call))) return [];
    const names = [...call.args.matchAll(/"([^"]*)"/g)].map((found) => found[1]!);
    return names.map((name) => (isAbsolute(name) ? name : resolve(this.#cwd, name)));
  }
}

/** Replays the trace up to the "ready to serve" log line, checking durability at every step. */
function checkDirectories(calls: readonly SystemCall[], root: string): DurabilityModel {
  const entries = new DurabilityModel(root, root);
  const steps = calls
    .flatMap((call) => [
      { at: call.begin, call, ends: false },
      { at: call.end, call, ends: true },
    ])
    .sort((a, b) => a.at - b.at);
  for (const { call, ends } of steps) {
    if (call.name === "write" && call.args.includes("ready to serve client requests")) return entries;
    if (ends) entries.end(call);
    else {
      const isBootstrapMarker = /"[^"]*\/bootstrap"/.test(call.args);
      const createsWal = createsFile(call) && /\/0{15}1-[^"]*\.seg/.test(call.args);
      // The WAL and the database must both be durable before the bootstrap marker is removed, and the marker must be
      // durable before the WAL is created. The second check ignores the database, which another thread creates
      // concurrently.
      const pending = createsWal
        ? entries.pending.filter((path) => !/\/db(\.making)?(-lock)?(\/|$)/.test(path))
        : entries.pending;
      if ((isBootstrapMarker && call.name.startsWith("unlink")) || createsWal)
        assert.deepEqual(pending, [], `directory entries are not durable before ${call.name}(${call.args}`);
      entries.begin(call);
    }
  }
  assert.fail("the ready line is not in the trace");
}

const directoryCalls =
  "mkdir mkdirat open openat rename renameat renameat2 unlink unlinkat rmdir fsync fdatasync write".split(" ");

const firstStarts: readonly { name: string; dataDir: string; walDir: string }[] = [
  { name: "a relative data directory", dataDir: join("new", "data"), walDir: "" },
  { name: "a --wal-dir elsewhere", dataDir: join("new", "deep", "data"), walDir: join("log", "deep", "wal") },
];

for (const { name, dataDir, walDir } of firstStarts) {
  const checksDirectories = inTempDir(async (root) => {
    // Keep the trace file outside the directory under test.
    const cwd = join(root, "cwd");
    mkdirSync(cwd);
    const walPath = walDir === "" ? join(cwd, dataDir, "member", "wal") : join(cwd, walDir);
    const given = walDir === "" ? dataDir : join(cwd, dataDir);
    const flags = walDir === "" ? [] : [`--wal-dir=${walPath}`];
    const traced = new TracedMember(
      { ...(await optionsWithFixedIds(ourCommand(), given, flags)), cwd },
      join(root, "trace"),
      directoryCalls,
    );
    try {
      await traced.member.ready();
      await traced.until(() => traced.calls().some(({ args }) => args.includes("ready to serve client requests")));
      const entries = checkDirectories(traced.calls(), cwd);
      assert.deepEqual(entries.pending, [], "directory entries are not durable when clients are served");
      const member = join(cwd, dataDir, "member");
      for (const path of [dirname(dirname(member)), dirname(member), member, walPath, join(member, "snap", "db.pair")])
        assert.ok(entries.wasMade(path), `the trace shows ${path}`);
    } finally {
      await traced.kill();
    }
  });
  test(`a first start makes every new directory entry durable before serving: ${name}`, { skip }, checksDirectories);
}

/**
 * strace injection that delays fdatasync by 1.5 s, starting with each thread's 13th call. A first start waits for
 * fewer calls than that.
 */
const slowSync = "fdatasync:delay_enter=1500000:when=13+";
/** A gRPC timeout that is well above the time to write the WAL, and well below the delayed fdatasync that follows. */
const shortTimeout = "500m";
const deadlineExceeded = 4;
/** Maximum number of puts to try. It exceeds the number of fdatasync calls that are not delayed. */
const putsMax = 60;

/** Returns whether `key` was written to the WAL. */
const isInWal = (calls: readonly SystemCall[], key: string): boolean =>
  calls.some((call) => call.name === "pwrite64" && descriptorPath(call).endsWith(".seg") && call.args.includes(key));

const putMessage = (key: string): Uint8Array =>
  encodeMessage("etcdserverpb.PutRequest", { key: base64(key), value: base64("value") });

/** Sends puts with a short deadline until one times out after reaching the WAL. Returns the keys that must exist. */
async function putsPastDeadline(traced: TracedMember): Promise<string[]> {
  const client = new GrpcClient(traced.member.port);
  const keys: string[] = [];
  try {
    for (let n = 0; n < putsMax; n++) {
      const key = `deadline-${n}.`;
      const reply = await client.unary(putPath, putMessage(key), { "grpc-timeout": shortTimeout });
      assert.ok(reply.status === 0 || reply.status === deadlineExceeded, reply.message);
      const wasProposed = isInWal(traced.calls(), key);
      // A put that times out before it reaches the WAL may or may not be applied.
      if (wasProposed || reply.status === 0) keys.push(key);
      if (wasProposed && reply.status === deadlineExceeded) return keys;
    }
  } finally {
    client.close();
  }
  return assert.fail(`none of ${putsMax} puts exceeded its deadline`);
}

/**
 * Sends puts and resets each stream once the put is in the WAL, until a reset precedes the response. Returns the keys
 * that must exist.
 */
async function putsCancelled(traced: TracedMember): Promise<string[]> {
  const connection = new RawHttp2(traced.member.port);
  const keys: string[] = [];
  const has = (kind: number, stream: number): boolean =>
    connection.frames.some((got) => got.kind === kind && got.stream === stream);
  try {
    for (let n = 0; n < putsMax; n++) {
      const [key, stream] = [`cancelled-${n}.`, 2 * n + 1];
      const head = rawFrame(FrameKind.Headers, FrameFlag.EndHeaders, stream, requestBlock(putPath));
      connection.send(head, rawFrame(FrameKind.Data, FrameFlag.EndStream, stream, frame(putMessage(key))));
      keys.push(key);
      await traced.until(() => isInWal(traced.calls(), key));
      const pings = connection.frames.filter(({ kind }) => kind === FrameKind.Ping).length;
      connection.send(rawFrame(FrameKind.RstStream, 0, stream, uint32(8)));
      connection.send(rawFrame(FrameKind.Ping, 0, 0, Buffer.alloc(8, n)));
      await connection.until(() => connection.frames.filter(({ kind }) => kind === FrameKind.Ping).length > pings);
      assert.ok(!connection.closed);
      if (!has(FrameKind.Headers, stream)) return keys;
    }
  } finally {
    connection.destroy();
  }
  return assert.fail(`none of ${putsMax} puts could be reset in time`);
}

const slowDisk = inTempDir(async (dir) => {
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"), longTimeoutFlags);
  const inject = ["-e", `inject=${slowSync}`];
  const traced = new TracedMember(options, join(dir, "trace"), ["pwrite64", "fdatasync"], inject);
  try {
    await traced.member.ready();
    const keys = [...(await putsPastDeadline(traced)), ...(await putsCancelled(traced)), "last."];
    // Entries are applied in order, so the response to this put shows that the earlier ones have been applied.
    const { header } = await callAt(options.clientPort, "KV/Put", { key: base64("last."), value: base64("value") });
    const range = { key: base64("\0"), range_end: base64("\0") };
    const { kvs } = await callAt(options.clientPort, "KV/Range", range);
    const versions = new Map((kvs as JsonObject[]).map(({ key, version }) => [key, Number(version)]));
    for (const key of keys) assert.equal(versions.get(base64(key)), 1, `version of ${key}`);
    assert.equal(Number((header as JsonObject)["revision"]), 1 + versions.size, "no key was put twice");
  } finally {
    await traced.kill();
  }
});
test("a deadline or cancellation does not withdraw a proposed write", { skip }, slowDisk);

const restartOnSlowDisk = inTempDir(async (dir) => {
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"));
  await (await Member.start(options)).kill();
  const segments = readdirSync(join(dir, "data/member/wal")).filter((name) => name.endsWith(".seg"));
  const inMember = ["", "snap", "snap/db", "wal", ...segments.map((name) => `wal/${name}`)];
  const paths = [dir, options.dataDir, ...inMember.map((each) => join(dir, "data/member", each))];
  const inject = ["-e", "inject=fsync:delay_enter=300000"];
  const traced = new TracedMember(options, join(dir, "trace"), ["fsync", "pwrite64"], inject);
  try {
    await traced.member.ready();
    const calls = traced.calls();
    const firstWrite = calls.find((call) => call.name === "pwrite64" && /(\.seg|\/db)$/.test(descriptorPath(call)))!;
    const syncs = calls.filter(({ name, end }) => name === "fsync" && end < firstWrite.begin);
    for (const path of paths) assert.ok(syncs.map(descriptorPath).includes(path), `${path} is synced before any write`);
    assert.ok(syncs[1]!.begin < syncs[0]!.end, "the second sync starts before the first one ends");
  } finally {
    await traced.kill();
  }
});
test("a restart syncs the inherited files concurrently, before it writes", { skip }, restartOnSlowDisk);

/**
 * Creates a data directory, and returns strace flags that fail the syncs of its first WAL segment permanently, like a
 * broken disk, starting with the 150th. A start syncs that file less often. The flags must name the file, because the
 * next segment is synced after each write of zeros, which can happen 150 times before the member is ready.
 */
async function prepareFailingWal(options: MemberOptions): Promise<string[]> {
  await (await Member.start(options)).kill();
  const walDir = join(options.dataDir, "member", "wal");
  const [firstSegment] = readdirSync(walDir).filter((name) => /^0{15}1-.*\.seg$/.test(name));
  return ["-P", join(walDir, firstSegment!), "-e", "inject=fdatasync:error=EIO:when=150+"];
}

const lanes = 4;
const putsPerLaneMax = 1000;

/** Sends puts until one fails, and returns the keys that were acknowledged. */
async function putUntilItFails(port: number, lane: number): Promise<string[]> {
  const client = new GrpcClient(port);
  const keys: string[] = [];
  try {
    for (let n = 0; n < putsPerLaneMax; n++) {
      const key = `key-${lane}-${n}.`;
      const reply = await client.unary(putPath, putMessage(key)).catch(() => null);
      if (reply?.status !== 0) return keys;
      keys.push(key);
    }
  } finally {
    client.close();
  }
  return assert.fail("puts are still acknowledged although every fdatasync fails");
}

/**
 * Returns the data of all WAL writes that were followed by a successful fdatasync. The WAL has one write in flight at a
 * time.
 */
function confirmedWrites(calls: readonly SystemCall[]): string {
  const walCalls = calls.filter((call) => descriptorPath(call).endsWith(".seg"));
  const confirmed = walCalls.filter(
    ({ name, end }, i) =>
      name === "pwrite64" &&
      walCalls.slice(i + 1).find((next) => next.begin > end && next.name === "fdatasync")?.result === 0,
  );
  return confirmed.map(({ args }) => args).join("\n");
}

async function keysOf(options: MemberOptions): Promise<Set<string>> {
  const member = await Member.start(options);
  try {
    const { kvs } = await callAt(options.clientPort, "KV/Range", { key: base64("key-"), range_end: base64("key.") });
    return new Set((kvs as JsonObject[]).map(({ key }) => Buffer.from(String(key), "base64").toString()));
  } finally {
    await member.kill();
  }
}

const failingDisk = inTempDir(async (dir) => {
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"));
  const inject = await prepareFailingWal(options);
  const traced = new TracedMember(options, join(dir, "trace"), ["pwrite64", "fdatasync"], inject);
  try {
    await traced.member.ready();
    const puts = Array.from({ length: lanes }, (_, lane) => putUntilItFails(options.clientPort, lane));
    const acknowledged = (await Promise.all(puts)).flat();
    const fatal = await traced.member.waitForLog('"level":"fatal"');
    assert.match(fatal, /Input\/output error|EIO/);
    assert.deepEqual(await traced.member.exited, { code: 1, signal: null });
    const confirmed = confirmedWrites(traced.calls());
    assert.ok(acknowledged.length > 0);
    for (const key of acknowledged) assert.ok(confirmed.includes(key), `${key} was acknowledged, not synced`);
    const found = await keysOf(options);
    for (const key of acknowledged) assert.ok(found.has(key), `${key} was acknowledged and is lost`);
  } finally {
    await traced.kill();
  }
});
test("a failed fdatasync makes the process exit, and no acknowledged write is lost", { skip }, failingDisk);

const defragmentation = inTempDir(async (dir) => {
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"), longTimeoutFlags);
  const names = ["pwrite64", "writev", "fdatasync", "sync_file_range", "rename", "renameat", "renameat2"];
  const traced = new TracedMember(options, join(dir, "trace"), names);
  const put = (key: string): Promise<unknown> =>
    callAt(options.clientPort, "KV/Put", { key: base64(key), value: base64("v".repeat(1 << 20)) });
  const namesOn = (calls: readonly SystemCall[], file: string): string[] =>
    calls.filter((call) => descriptorPath(call).endsWith(file)).map(({ name }) => name);
  try {
    await traced.member.ready();
    for (let n = 0; n < 8; n++) await put(`key-${n}`);
    await callAt(options.clientPort, "Maintenance/Defragment", {});
    await put("after");
    const isSwitch = ({ name, args }: SystemCall): boolean => name.startsWith("rename") && args.includes('.rebuild",');
    const switchAt = (): number => traced.calls().findLastIndex(isSwitch);
    await traced.until(() => switchAt() > 0 && namesOn(traced.calls().slice(switchAt()), "/db").includes("fdatasync"));
    const copy = namesOn(traced.calls().slice(0, switchAt()), "/db.rebuild");
    const bulk = copy.slice(copy.indexOf("sync_file_range"), copy.lastIndexOf("sync_file_range"));
    assert.ok(bulk.includes("writev") && !bulk.includes("fdatasync"), copy.join());
    // The last write is LMDB's record of the flushed transaction, through a descriptor with O_DSYNC.
    assert.deepEqual(copy.slice(-2), ["fdatasync", "pwrite64"]);
  } finally {
    await traced.kill();
  }
});
test("a defragmentation syncs its copy only at the end, and later commits are synced", { skip }, defragmentation);

const failingCopy = inTempDir(async (dir) => {
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"), longTimeoutFlags);
  const inject = ["-e", "inject=sync_file_range:error=EIO"];
  const traced = new TracedMember(options, join(dir, "trace"), ["sync_file_range"], inject);
  try {
    await traced.member.ready();
    await callAt(options.clientPort, "KV/Put", { key: base64("key-1") });
    await assert.rejects(callAt(options.clientPort, "Maintenance/Defragment", {}), /input\/output error/i);
    await callAt(options.clientPort, "KV/Put", { key: base64("key-2") });
  } finally {
    await traced.kill();
  }
  assert.deepEqual(await keysOf(options), new Set(["key-1", "key-2"]));
});
test("a defragmentation whose copy cannot be written back fails, and loses nothing", { skip }, failingCopy);

const snapshotOnFailingDisk = inTempDir(async (dir) => {
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "data"));
  const member = await Member.start(options);
  try {
    const value = base64("v".repeat(1 << 20));
    for (let i = 0; i < 10; i++) await callAt(options.clientPort, "KV/Put", { key: base64(`key-${i}`), value });
    // Only the syncs of the parts fail. The last one is an fsync.
    const strace = ["-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO"];
    const save = [`--endpoints=127.0.0.1:${options.clientPort}`, "snapshot", "save", join(dir, "backup.db")];
    const { status, stderr } = spawnSync("strace", [...strace, join(ourBinDir, "etcdctl"), ...save]);
    assert.notEqual(status, 0);
    assert.match(String(stderr), /fdatasync: i\/o error/);
    assert.deepEqual(readdirSync(dir), ["data"]);
  } finally {
    await member.kill();
  }
});
test("snapshot save syncs its file in parts, and keeps none if one of them fails", { skip }, snapshotOnFailingDisk);
