/**
 * Runs the whole server on each supported Node.js release line. V8 flags and functions, the lmdb binaries, the addon
 * and the HTTP server must work on each.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { delimiter } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import {
  base64,
  callAt,
  decodeMessage,
  encodeMessage,
  freePorts,
  GrpcStream,
  sourceBinaries,
  type JsonObject,
  LineStream,
  Member,
  type MemberOptions,
  nodeBinDir,
  nodeVersions,
  temporaryDir,
  type TemporaryDir,
} from "../support/index.js";

const keys = 200;

let dir: TemporaryDir;
let member: Member | undefined;

beforeEach(async () => {
  dir = await temporaryDir();
});

afterEach(async () => {
  await member?.kill();
  await dir.remove();
});

const start = async (options: MemberOptions): Promise<Member> => (member = await Member.start(options));

const put = async (port: number, key: string): Promise<void> => {
  await callAt(port, "KV/Put", { key: base64(key), value: base64(`value of ${key}`) });
};

const keysOf = (events: unknown): string[] =>
  (events as { kv: { key: string } }[]).map(({ kv }) => Buffer.from(kv.key, "base64").toString());

const createRequest = { create_request: { key: base64("k"), range_end: base64("l"), start_revision: 2 } };

/** Watches from the first revision over gRPC, and returns the keys of the events. */
const watchedByGrpc = async (port: number): Promise<string[]> => {
  const stream = new GrpcStream(port, "/etcdserverpb.Watch/Watch");
  stream.send(encodeMessage("etcdserverpb.WatchRequest", createRequest));
  const seen: string[] = [];
  while (seen.length < keys) {
    for (const bytes of await stream.next())
      seen.push(...keysOf(decodeMessage("etcdserverpb.WatchResponse", bytes).plain["events"] ?? []));
  }
  stream.close();
  return seen;
};

/** Like `watchedByGrpc`, through the JSON gateway. */
const watchedByJson = async (port: number): Promise<string[]> => {
  const stream = new LineStream({ port, path: "/v3/watch", body: JSON.stringify(createRequest) });
  const seen: string[] = [];
  while (seen.length < keys) {
    const { result } = JSON.parse((await stream.line()) ?? "{}") as { result: { events?: unknown } };
    seen.push(...keysOf(result.events ?? []));
  }
  stream.close();
  return seen;
};

/** Returns the names of the threads with the policy SCHED_BATCH, which is 3 in field 41 of proc_pid_stat(5). */
const batchThreads = ({ pid }: Member): string[] =>
  readdirSync(`/proc/${pid}/task`).flatMap((id) => {
    try {
      return /\((.*)\)(?: \S+){38} 3 /.exec(readFileSync(`/proc/${pid}/task/${id}/stat`, "latin1"))?.[1] ?? [];
    } catch {
      // The thread has exited.
      return [];
    }
  });

for (const version of nodeVersions) {
  test(`Node ${version}: puts, watches, SIGKILL, restart, maintenance and shutdown`, async (t) => {
    const node = await nodeBinDir(version);
    if (node === null) return t.skip(`skipped: no Node ${version} for this platform`);
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const env = { PATH: [node, process.env["PATH"]].join(delimiter) };
    const options = { command: [sourceBinaries.etcd], dataDir: dir.path, clientPort, peerPort, env };
    const first = await start(options);
    assert.match(await first.waitForLog("starting an etcd server"), new RegExp(`Node\\.js v${version}`));
    const names = Array.from({ length: keys }, (_, index) => `k${String(index).padStart(4, "0")}`);
    await Promise.all(names.map((name) => put(first.port, name)));
    if (Number.parseInt(version, 10) >= 24)
      assert.match(batchThreads(first).toSorted().join(), /^(?=.*V8Worker)((node-)?V8Worker,?|libuv-worker,?|job,?)+$/);
    await first.kill();

    const { port } = await start(options);
    const { kvs } = await callAt(port, "KV/Range", { key: base64("k"), range_end: base64("l") });
    assert.deepEqual(
      (kvs as JsonObject[]).map(({ key }) => key),
      names.map(base64),
    );
    const [byGrpc, byJson] = await Promise.all([watchedByGrpc(port), watchedByJson(port)]);
    assert.deepEqual(byGrpc.toSorted(), names);
    assert.deepEqual(byJson, byGrpc);
    await callAt(port, "KV/Compact", { revision: keys, physical: true });
    await callAt(port, "Maintenance/Defragment", {});
    const { hash } = await callAt(port, "Maintenance/HashKV", {});
    assert.ok(Number(hash) > 0);
    assert.deepEqual(await member!.stop(), { code: null, signal: "SIGTERM" });
    // Every line must be JSON. Node's deprecation warnings would appear on stderr as plain text.
    assert.deepEqual(
      member!.log.filter((line) => !line.startsWith("{")),
      [],
    );
  });
}
