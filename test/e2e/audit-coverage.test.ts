/** Checks that every audited request produces an audit log line, whatever its size, encoding, transport or result. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { gzipSync } from "node:zlib";
import {
  base64,
  callAt,
  encodeMessage,
  frame,
  GrpcClient,
  GrpcStream,
  HttpClient,
  LineStream,
  ourBinaries,
  rpcTypes,
  temporaryDirOf,
  until,
  type JsonObject,
  type Member,
} from "../support/index.js";
import { readLines, startAudited, waitForLine, type AuditLine } from "./audited-member.js";
import { runProgram } from "./pair.js";

const incomplete = { incomplete: true };
const secret = base64("/secret/a");
const putOp = (key: string, bytes = 1): JsonObject => ({
  request_put: { key: base64(key), value: base64("v".repeat(bytes)) },
});
const encode = (service: string, method: string, request: JsonObject): Uint8Array =>
  encodeMessage(rpcTypes(service, method).request, request);

async function start(t: TestContext): Promise<{ member: Member; path: string }> {
  const path = join(temporaryDirOf(t), "audit.log");
  return { member: await startAudited(t, path, "--audit-prefixes=/config/, /secret/", "--bcrypt-cost=4"), path };
}

async function post(member: Member, path: string, body: string): Promise<void> {
  const http = new HttpClient(member.port);
  await http.send({ method: "POST", path, body: Buffer.from(body) });
  http.close();
}

test("requests of every size and encoding are matched, and rejected ones are logged", async (t) => {
  const { member, path } = await start(t);
  const client = new GrpcClient(member.port);
  t.after(() => client.close());
  let seen = 0;
  /** Returns the only line that has been added since the last call. */
  const nextLine = async (): Promise<AuditLine> => {
    let lines: AuditLine[] = [];
    await until(async () => (lines = await readLines(path)).length > seen, "another line");
    assert.equal(lines.length, ++seen);
    return lines.at(-1)!;
  };
  const expectLine = async (request: JsonObject, result: string | undefined): Promise<void> => {
    const line = await nextLine();
    assert.deepEqual([line.request, line.result], [request, result]);
  };
  const rawPut = (body: Uint8Array, headers = {}): Promise<unknown> =>
    client.raw({ path: "/etcdserverpb.KV/Put", body, headers });
  const put = encode("etcdserverpb.KV", "Put", { key: secret });

  await t.test("a key after the first 16 KiB of a transaction, over gRPC and JSON", async () => {
    const others = Array.from({ length: 20 }, (_, i) => putOp(`/other/${i}`, 2000));
    await callAt(member.port, "KV/Txn", { success: others });
    const txn = { success: [...others, { request_txn: { failure: [putOp("/secret/a")] } }] };
    await callAt(member.port, "KV/Txn", txn);
    const { request } = await nextLine();
    assert.match(JSON.stringify(request), /"\/other\/19".*"\/secret\/a"/);
    await post(member, "/v3/kv/txn", JSON.stringify(txn));
    await expectLine(request, "OK");
  });

  await t.test("a key in a deeply nested transaction", async () => {
    for (const [depth, expected] of [
      [6, /\/secret\/a/],
      [7, /incomplete/],
    ] as const) {
      let operation = putOp("/secret/a");
      for (let i = 0; i < depth; i++) operation = { request_txn: { success: [operation] } };
      await callAt(member.port, "KV/Txn", { success: [operation] });
      assert.match(JSON.stringify((await nextLine()).request), expected);
    }
  });

  await t.test("a long key, and a range that starts with one", async () => {
    const key = `/a${"a".repeat(50_000)}`;
    await callAt(member.port, "KV/DeleteRange", { key: base64(key), range_end: base64("/b") });
    await callAt(member.port, "KV/DeleteRange", { key: base64(key), range_end: base64("/t") });
    await expectLine({ key, range_end: "/t" }, "OK");
  });

  await t.test("a compressed request, and a key after an unknown group", async () => {
    await rawPut(frame(gzipSync(put), 1), { "grpc-encoding": "gzip" });
    await expectLine({ key: "/secret/a" }, "OK");
    await rawPut(frame(Buffer.concat([Buffer.from([0x0a, 1, 0x78, 0x7b, 0x7c]), put])));
    await expectLine({ key: "/secret/a" }, "OK");
  });

  await t.test("malformed, oversized and unsupported gRPC requests", async () => {
    await rawPut(frame(Buffer.from([0x0a, 1, 0x78, 0x12, 99])));
    await expectLine({ key: "x", ...incomplete }, "Internal");
    await rawPut(frame(put, 1), { "grpc-encoding": "gzip" });
    await expectLine(incomplete, "Internal");
    await rawPut(frame(Buffer.alloc(3 << 20)));
    await expectLine(incomplete, "ResourceExhausted");
    await rawPut(frame(put, 1), { "grpc-encoding": "snappy" });
    await expectLine(incomplete, "Unimplemented");
    await client.raw({ path: "/etcdserverpb.Watch/Watch", body: frame(put, 1) });
    await expectLine(incomplete, "Internal");
  });

  await t.test("malformed and oversized JSON requests", async () => {
    await post(member, "/v3/kv/put", '{"key":');
    await expectLine(incomplete, "InvalidArgument");
    await post(member, "/v3/kv/put", JSON.stringify({ key: secret, value: base64("v".repeat(3 << 20)) }));
    await expectLine(incomplete, "ResourceExhausted");
    const stream = new LineStream({ port: member.port, path: "/v3/watch", body: '{"create_request":7}' });
    await expectLine(incomplete, "InvalidArgument");
    stream.close();
  });
});

test("the line for a stream's first message includes the user, over gRPC and JSON", async (t) => {
  const { member, path } = await start(t);
  await callAt(member.port, "Auth/UserAdd", { name: "root", password: "pass" });
  await callAt(member.port, "Auth/UserGrantRole", { user: "root", role: "root" });
  await callAt(member.port, "Auth/AuthEnable", {});
  const newToken = async (): Promise<string> =>
    String((await callAt(member.port, "Auth/Authenticate", { name: "root", password: "pass" }))["token"]);
  const watchOf = (key: string): JsonObject => ({ create_request: { key: base64(key) } });

  const grpc = new GrpcStream(member.port, "/etcdserverpb.Watch/Watch", { token: await newToken() });
  t.after(() => grpc.close());
  grpc.send(encode("etcdserverpb.Watch", "Watch", watchOf("/secret/grpc")));
  const [headers, body] = [{ Authorization: await newToken() }, JSON.stringify(watchOf("/secret/json"))];
  const json = new LineStream({ port: member.port, path: "/v3/watch", headers, body });
  t.after(() => json.close());
  for (const key of ["/secret/grpc", "/secret/json"]) {
    const line = await waitForLine(path, ({ request }) => JSON.stringify(request).includes(key));
    assert.equal(line.user, "root", key);
  }
});

test("the line for a tenant change includes the setting", async (t) => {
  const { member, path } = await start(t);
  const setting = (name: string, fields: JsonObject): JsonObject => ({ setting: [{ [name]: [fields] }] });
  const changes: readonly (readonly [string, JsonObject])[] = [
    ["quota set /shop/ --keys=5 --bytes=900", setting("quota", { prefix: "/shop/", keys: 5, bytes: 900 })],
    ["quota delete /shop/", { ...setting("quota", { prefix: "/shop/" }), remove: 1 }],
    ["rate set /shop/ 7", setting("rate", { prefix: "/shop/", per_second: 7 })],
    ["role include guest reader", setting("inclusion", { role: "guest", included: "reader" })],
    ["role anonymous guest", setting("anonymous", { role: "guest" })],
  ];
  for (const name of ["guest", "reader"]) await callAt(member.port, "Auth/RoleAdd", { name });
  const { etcdctl } = ourBinaries;
  for (const [command] of changes) {
    const { code, stderr } = await runProgram(etcdctl, [`--endpoints=127.0.0.1:${member.port}`, ...command.split(" ")]);
    assert.equal(code, 0, stderr);
  }
  const logged = async (): Promise<JsonObject[]> =>
    (await readLines(path)).filter(({ method }) => method === "Tenants/Change").map(({ request }) => request);
  await until(async () => (await logged()).length >= changes.length, "a line for each change");
  assert.deepEqual(
    await logged(),
    changes.map(([, request]) => request),
  );
});

test("calls that are in flight at shutdown are logged, over gRPC and JSON", async (t) => {
  const { member, path } = await start(t);
  for (const ID of ["1", "2", "3"]) await callAt(member.port, "Lease/LeaseGrant", { ID, TTL: "9000" });
  const name = base64("lock");
  const client = new GrpcClient(member.port);
  t.after(() => client.close());
  const lock = (lease: string): Promise<unknown> =>
    client.unary("/v3lockpb.Lock/Lock", encode("v3lockpb.Lock", "Lock", { name, lease }));
  await lock("1");
  const waiting = Promise.allSettled([lock("2"), post(member, "/v3/lock/lock", JSON.stringify({ name, lease: "3" }))]);
  const holders = { key: base64("lock/"), range_end: base64("lock0"), count_only: true };
  await until(async () => (await callAt(member.port, "KV/Range", holders))["count"] === "3", "two waiting calls");
  await member.stop();
  await waiting;
  const locks = (await readLines(path)).filter(({ method }) => method === "Lock/Lock");
  assert.deepEqual(new Set(locks.map(({ request }) => request["lease"])), new Set(["1", "2", "3"]));
  assert.equal(locks.length, 3);
});

test("a transaction that responds in parts arrives whole, and is logged with its revision", async (t) => {
  const { member, path } = await start(t);
  // A part that starts within these values can look like a header with revision 99.
  const value = base64(Buffer.alloc(300_000, Uint8Array.of(0x0a, 2, 0x18, 99)));
  for (let i = 0; i < 8; i++) await callAt(member.port, "KV/Put", { key: base64(`/list/${i}`), value });
  const list = { request_range: { key: base64("/list/"), range_end: base64("/list0") } };
  const txn = { success: [putOp("/secret/a"), list] };
  const overGrpc = JSON.stringify(await callAt(member.port, "KV/Txn", txn));
  assert.equal((await waitForLine(path, ({ method }) => method.endsWith("Txn"))).revision, 10);
  const url = `http://127.0.0.1:${member.port}/v3/kv/txn`;
  const overJson = await (await fetch(url, { method: "POST", body: JSON.stringify(txn) })).text();
  await waitForLine(path, ({ revision }) => revision === 11);
  for (const text of [overGrpc, overJson]) {
    assert.equal(text.split(value).length - 1, 8);
    assert.match(text, /"responses":\[\{"response_put"/);
  }
});
