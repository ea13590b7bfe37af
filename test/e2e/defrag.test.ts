/**
 * Tests Maintenance.Defragment. The file must shrink while puts, reads, watches, leases and snapshots continue, and a
 * SIGKILL during defragmentation must lose nothing.
 * SEED=<n> replays the timing of the kills, and KILLS=<n> sets their number.
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import {
  base64,
  callOn,
  chooseSeed,
  decodeMessage,
  encodeMessage,
  GrpcClient,
  GrpcStream,
  HttpClient,
  Member,
  optionsWithFixedIds,
  ourCommand,
  Prng,
  rpcTypes,
  temporaryDir,
  test,
  testWithBoth,
  until,
  type JsonObject,
  type TemporaryDir,
} from "../support/index.js";
import { runProgram } from "./pair.js";

const kills = Number(process.env["KILLS"] ?? 4);
const valueBytes = 4000;
const value = (n: number): string => Buffer.alloc(valueBytes, n).toString("base64");

let dir: TemporaryDir;
let member: Member;
let client: GrpcClient;

const call = (path: string, request: JsonObject): Promise<JsonObject> => callOn(client, path, request);
const put = (key: string, n: number): Promise<JsonObject> => call("KV/Put", { key: base64(key), value: value(n) });
const revisionOf = (response: JsonObject): number => Number((response["header"] as JsonObject)["revision"]);
const hashKv = async (revision: number): Promise<unknown> =>
  (await call("Maintenance/HashKV", { revision: String(revision) }))["hash"];
const sizes = async (): Promise<{ total: number; inUse: number }> => {
  const { dbSize, dbSizeInUse } = await call("Maintenance/Status", {});
  return { total: Number(dbSize), inUse: Number(dbSizeInUse) };
};

const startIn = async (name: string, flags: readonly string[]): Promise<void> => {
  client?.close();
  member = await Member.start(await optionsWithFixedIds(ourCommand(), join(dir.path, name), flags));
  client = new GrpcClient(member.port);
};
const start = (...flags: string[]): Promise<void> => startIn("data", flags);

/** Fragments the database by writing many revisions and compacting most of them away. */
const fragmentDatabase = async (): Promise<void> => {
  for (let n = 0; n < 8; n++) {
    await Promise.all(Array.from({ length: 500 }, (_, i) => put(`key ${i % 400}`, n)));
  }
  const revision = revisionOf(await put("last", 0));
  await call("KV/Compact", { revision: String(revision), physical: true });
  // Sizes are refreshed ten times a second.
  await until(async () => {
    const { total, inUse } = await sizes();
    return total - inUse >= 4 << 20;
  }, "compaction frees 4 MiB");
};

before(async () => {
  dir = await temporaryDir();
  await start();
});

after(async () => {
  client.close();
  await member.kill();
  await dir.remove();
});

test("shrinks the file while other requests continue", async () => {
  await fragmentDatabase();
  const from = revisionOf(await put("before", 1));
  const hash = await hashKv(from);
  const watch = new GrpcStream(member.port, "/etcdserverpb.Watch/Watch");
  const types = rpcTypes("etcdserverpb.Watch", "Watch");
  const create = { key: base64("while "), range_end: base64("while~"), start_revision: String(from + 1) };
  watch.send(encodeMessage(types.request, { create_request: create }));
  let done = false;
  const defragmenting = call("Maintenance/Defragment", {}).finally(() => (done = true));
  let written = 0;
  let grants = 0;
  const snapshots: Promise<number>[] = [];
  while (!done || written < 200) {
    const writes = Array.from({ length: 20 }, (_, i) => put(`while ${written + i}`, written + i));
    grants++;
    await Promise.all([
      ...writes,
      call("Lease/LeaseGrant", { TTL: "100" }),
      call("KV/Range", { key: base64("key 7") }),
    ]);
    written += 20;
    if (snapshots.length < 2) {
      const types = rpcTypes("etcdserverpb.Maintenance", "Snapshot");
      const reply = client.unary("/etcdserverpb.Maintenance/Snapshot", encodeMessage(types.request, {}));
      snapshots.push(reply.then(({ status }) => status));
    }
  }
  assert.deepEqual(await defragmenting, {});
  assert.deepEqual(await Promise.all(snapshots), [0, 0]);
  const { total, inUse } = await sizes();
  assert.ok(total - inUse < 2 << 20, `${total} bytes, ${inUse} of them in use`);
  assert.equal(await hashKv(from), hash);
  const leases = (await call("Lease/LeaseLeases", {}))["leases"] as unknown[];
  assert.equal(leases.length, grants);
  const seen: string[] = [];
  while (seen.length < written) {
    for (const bytes of await watch.next()) {
      const { events = [] } = decodeMessage(types.response, bytes).plain as { events?: { kv: { key: string } }[] };
      seen.push(...events.map(({ kv }) => Buffer.from(kv.key, "base64").toString()));
    }
  }
  watch.close();
  assert.equal(new Set(seen).size, written);
});

test("emits the same log lines and metrics as etcd", async () => {
  await member.waitForLog('"finished defragment"');
  const messages = member.log.map((line) => (JSON.parse(line) as { msg: string }).msg);
  const lines = ["starting defragment", "defragmenting", "finished defragmenting directory", "finished defragment"];
  assert.deepEqual(
    messages.filter((message) => message.includes("defragment")),
    lines,
  );
  const finished = JSON.parse(member.log.find((line) => line.includes(lines[2]!))!) as Record<string, number>;
  assert.ok(finished["current-db-size-bytes-diff"]! < 0);
  const http = new HttpClient(member.port);
  const get = async (path: string): Promise<string> =>
    (await http.send({ method: "GET", path, headers: {}, body: Buffer.alloc(0) })).body.toString();
  const metrics = await get("/metrics");
  http.close();
  assert.match(metrics, /^etcd_disk_backend_defrag_duration_seconds_count 1$/m);
  assert.match(metrics, /^etcd_disk_defrag_inflight 0$/m);
});

test("with StopGRPCServiceOnDefrag, health checks report NOT_SERVING during defragmentation", async () => {
  await member.stop();
  await start("--feature-gates=StopGRPCServiceOnDefrag=true");
  const stream = new GrpcStream(member.port, "/grpc.health.v1.Health/Watch");
  stream.send(Buffer.alloc(0));
  stream.halfClose();
  const received: string[] = [];
  const expectStatuses = async (...statuses: string[]): Promise<void> => {
    while (received.length < statuses.length) {
      received.push(...(await stream.next()).map((message) => message.toString("hex")));
    }
    assert.deepEqual(received, statuses);
  };
  const [serving, notServing] = ["0801", "0802"];
  await expectStatuses(serving);
  assert.deepEqual(await call("Maintenance/Defragment", {}), {});
  const { messages } = await client.unary("/grpc.health.v1.Health/Check", Buffer.alloc(0));
  assert.deepEqual(
    messages.map((message) => message.toString("hex")),
    [serving],
  );
  await expectStatuses(serving, notServing, serving);
  stream.close();
  const changes = member.log
    .map((line) => JSON.parse(line) as { msg: string; status?: string; reason?: string })
    .filter(({ msg }) => msg === "grpc service status changed")
    .map(({ status, reason }) => [status, reason]);
  assert.deepEqual(changes, [
    ["SERVING", undefined],
    ["NOT_SERVING", "defrag is active"],
    ["SERVING", undefined],
  ]);
});

testWithBoth("works through the gateway and with etcdctl", async (_, { etcdctl }) => {
  const http = new HttpClient(member.port);
  const request = { method: "POST", path: "/v3/maintenance/defragment", headers: {}, body: Buffer.from("{}") };
  const reply = await http.send(request);
  http.close();
  assert.deepEqual([reply.status, reply.body.toString()], [200, "{}"]);
  const endpoint = `127.0.0.1:${member.port}`;
  const { stdout, code } = await runProgram(etcdctl, [`--endpoints=${endpoint}`, "defrag"]);
  assert.equal(code, 0);
  assert.match(stdout, new RegExp(`^Finished defragmenting etcd member\\[${endpoint}\\]\\. took `));
});

test(`survives ${kills} SIGKILLs during defragmentation`, async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  for (let round = 0; round < kills; round++) {
    await fragmentDatabase();
    const revision = revisionOf(await put("before", round));
    const hash = await hashKv(revision);
    let acknowledged = 0;
    let alive = true;
    const writing = (async (): Promise<void> => {
      for (let n = 0; alive; n++) {
        const reply = await put(`round ${round} ${n}`, n).catch(() => null);
        if (reply !== null) acknowledged = n + 1;
      }
    })();
    void call("Maintenance/Defragment", {}).catch(() => {});
    await member.waitForLog("defragmenting");
    // A fixed delay is intended here: it picks a random moment during the defragmentation.
    await delay(prng.below(400));
    await member.kill();
    alive = false;
    await writing;
    await start();
    assert.equal(existsSync(join(dir.path, "data", "member", "snap", "db.rebuild")), false);
    assert.equal(await hashKv(revision), hash, `SEED=${seed}, round ${round}`);
    const prefix = { key: base64(`round ${round} `), range_end: base64(`round ${round}~`), count_only: true };
    const { count } = await call("KV/Range", prefix);
    assert.ok(
      Number(count ?? 0) >= acknowledged,
      `${String(count)} of ${acknowledged} writes, SEED=${seed}, round ${round}`,
    );
  }
});

test("defragments at startup if that frees enough space", async () => {
  await fragmentDatabase();
  await member.stop();
  await start("--bootstrap-defrag-threshold-megabytes=100000");
  await member.waitForLog("Skipping defragmentation");
  const before = await sizes();
  await member.stop();
  await start("--bootstrap-defrag-threshold-megabytes=1");
  await member.waitForLog("finished defragmenting directory");
  const { total } = await sizes();
  assert.ok(total < before.total, `${before.total} → ${total}`);
  assert.equal((await call("KV/Range", { key: base64("key 7"), count_only: true }))["count"], "1");
});

test("a 13-page quota, as in etcd's tests, can be exceeded and then recovered by compaction and defragmentation", async () => {
  await member.stop();
  await startIn("small", ["--quota-backend-bytes=53248"]);
  await call("KV/Put", { key: base64("small"), value: base64("a") });
  let revision = 0;
  let puts = 0;
  // As in etcd, the quota is checked against the size at the last commit, so many puts may succeed before it takes
  // effect.
  const fill = async (): Promise<void> => {
    for (; puts < 5000; puts++) revision = revisionOf(await put("large", puts));
  };
  await assert.rejects(fill, /mvcc: database space exceeded/);
  assert.ok(puts >= 1, `${puts} page-sized values were stored`);
  await assert.rejects(call("KV/Put", { key: base64("refused") }), /mvcc: database space exceeded/);
  await call("KV/Compact", { revision, physical: true });
  await call("Maintenance/Defragment", {});
  const { alarms } = await call("Maintenance/Alarm", { action: "GET" });
  for (const alarm of alarms as JsonObject[]) await call("Maintenance/Alarm", { action: "DEACTIVATE", ...alarm });
  await call("KV/Put", { key: base64("small"), value: base64("b") });
});
