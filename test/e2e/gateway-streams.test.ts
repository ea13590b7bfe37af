/**
 * Tests streaming RPCs over HTTP/JSON and WebSocket. First compares the responses with etcd's, line by line. Then tests
 * behavior specific to etcd-ts: responding while the client is still sending, and handling clients that disconnect or
 * stop reading.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, before, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { WebSocket } from "ws";
import { hangMs, base64, etcdBinaries, HttpClient, LineStream, metricBecomes, ourCommand } from "../support/index.js";
import { startPair, type PairMember } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "ready" ? false : cache.reason;

let pair: Awaited<ReturnType<typeof startPair>>;

before(async () => {
  if (cache.kind !== "ready") return;
  pair = await startPair(cache.binaries.etcd, ourCommand());
  for (const { member } of [pair.etcd, pair.ours]) {
    await post(member.port, "/v3/kv/put", { key: base64("a"), value: base64("1") });
    await post(member.port, "/v3/kv/put", { key: base64("a"), value: base64("2"), lease: "0" });
    await post(member.port, "/v3/lease/grant", { ID: "7", TTL: "1000" });
  }
});

after(async () => {
  if (cache.kind === "ready") await pair.stop();
});

const post = async (port: number, path: string, body: object): Promise<string> => {
  const client = new HttpClient(port);
  const reply = await client.send({ method: "POST", path, body: Buffer.from(JSON.stringify(body)) });
  client.close();
  assert.equal(reply.status, 200, `${path}: ${reply.body.toString()}`);
  return reply.body.toString();
};

/** Masks what may differ between two members: IDs, the Raft term, and whitespace that depends on the build. */
const normalize = (line: string): string =>
  line
    .replace(/"(cluster_id|member_id|raft_term)":"\d+"/g, '"$1":"n"')
    // etcd's gateway reports an expired deadline with either text, depending on which side notices it first.
    .replace("stream terminated by RST_STREAM with error code: CANCEL", "context deadline exceeded")
    .replaceAll("\u00a0", " ")
    .replaceAll(', "', ',"');

interface Case {
  readonly name: string;
  readonly path: string;
  readonly body: string;
  readonly headers?: Record<string, string>;
  /** Number of lines to wait for. If undefined, the stream is read to its end. */
  readonly lines?: number;
}

const watch = (request: object): string => JSON.stringify({ create_request: request });
const shortDeadline = { "Grpc-Timeout": "300m" };
const cases: readonly Case[] = [
  { name: "history", path: "/v3/watch", body: watch({ key: base64("a"), start_revision: 1 }), lines: 2 },
  {
    name: "several requests in one body, spaces between them",
    path: "/v3/watch",
    body: `${watch({ key: base64("a") })}${watch({ key: base64("b") })} \n{"cancel_request":{"watch_id":0}}`,
    lines: 3,
  },
  {
    name: "options",
    path: "/v3/watch",
    body: watch({ key: base64("a"), startRevision: "3", prevKv: true, watch_id: "9", filters: ["NODELETE"] }),
    lines: 2,
  },
  { name: "the old path", path: "/v3beta/watch", body: watch({ key: base64("a") }), lines: 1 },
  { name: "a deadline", path: "/v3/watch", body: watch({ key: base64("a") }), headers: shortDeadline },
  { name: "a deadline that has passed", path: "/v3/watch", body: "", headers: { "Grpc-Timeout": "-1S" } },
  { name: "a malformed deadline", path: "/v3/watch", body: "", headers: { "Grpc-Timeout": "x" } },
  { name: "a body that is not valid JSON", path: "/v3/watch", body: '{"create_request":', headers: shortDeadline },
  { name: "an empty request", path: "/v3/watch", body: "{}", headers: shortDeadline },
  {
    name: "a token while authentication is disabled",
    path: "/v3/watch",
    body: "{}",
    headers: { ...shortDeadline, Authorization: "x" },
  },
  { name: "an empty range", path: "/v3/watch", body: watch({ key: base64("b"), range_end: base64("a") }), lines: 1 },
  { name: "keepalive", path: "/v3/lease/keepalive", body: '{"ID":7}{"ID":"7"} {"ID":8}' },
  { name: "keepalive with an empty body", path: "/v3/lease/keepalive", body: "" },
  { name: "keepalive, then nonsense", path: "/v3/lease/keepalive", body: '{"ID":7}nonsense{"ID":7}' },
  { name: "keepalive with a wrong type", path: "/v3/lease/keepalive", body: '{"ID":"x"}{"ID":7}' },
  { name: "keepalive of a list", path: "/v3/lease/keepalive", body: '[{"ID":7}]' },
  { name: "a snapshot request that is not valid JSON", path: "/v3/maintenance/snapshot", body: "{x" },
];

const outcome = async ({ member }: PairMember, one: Case): Promise<object> => {
  const { path, body, headers = {} } = one;
  const stream = new LineStream({ port: member.port, path, body, headers });
  const head = await stream.head();
  const lines: (string | undefined)[] = [];
  let whole: boolean | undefined;
  if (one.lines === undefined) {
    const rest = await stream.rest();
    lines.push(...rest.lines);
    ({ whole } = rest);
  } else for (let i = 0; i < one.lines; i++) lines.push(normalize((await stream.line()) ?? "the end"));
  stream.close();
  const {
    "content-type": type,
    "grpc-metadata-content-type": inner,
    "access-control-allow-origin": cors,
  } = head.headers;
  return { status: head.status, type, inner, cors, whole, lines: lines.map((line) => normalize(line ?? "")) };
};

test("HTTP streams return the same lines as in etcd", { skip }, async () => {
  const runOnBoth = (one: Case): Promise<[object, object]> =>
    Promise.all([outcome(pair.etcd, one), outcome(pair.ours, one)]);
  for (const one of cases) {
    let [theirs, ours] = await runOnBoth(one);
    // On a slow machine the deadline may expire before a server has responded, so retry with longer deadlines.
    for (
      let seconds = 1;
      one.headers?.["Grpc-Timeout"] === shortDeadline["Grpc-Timeout"] && seconds < 100;
      seconds *= 4
    ) {
      if (isDeepStrictEqual(ours, theirs)) break;
      [theirs, ours] = await runOnBoth({ ...one, headers: { ...one.headers, "Grpc-Timeout": `${seconds}S` } });
    }
    assert.deepEqual(ours, theirs, one.name);
  }
});

test("a snapshot over HTTP consists of the file and its checksum", { skip }, async () => {
  const stream = new LineStream({ port: pair.ours.member.port, path: "/v3/maintenance/snapshot", body: "{}" });
  const { lines, whole } = await stream.rest();
  assert.ok(whole);
  const parts = lines.map((line) => (JSON.parse(line) as { result: { blob?: string; version?: string } }).result);
  const bytes = Buffer.concat(parts.map(({ blob = "" }) => Buffer.from(blob, "base64")));
  const sum = createHash("sha256").update(bytes.subarray(0, -32)).digest();
  assert.ok(sum.equals(bytes.subarray(-32)), "the last 32 bytes are the SHA-256 of the rest");
  assert.equal(parts.at(-1)?.version, "3.7.0");
});

/** Returns what a WebSocket client observes: the subprotocol, the messages and the close code. */
const socketOutcome = async (
  { member }: PairMember,
  one: { path: string; protocols?: string[]; messages: (string | Buffer)[]; count?: number; headers?: object },
): Promise<object> => {
  const socket = new WebSocket(`ws://127.0.0.1:${member.port}${one.path}`, one.protocols ?? [], {
    headers: { ...one.headers },
  });
  const seen: string[] = [];
  socket.on("error", () => {});
  socket.on("open", () => {
    for (const message of one.messages) socket.send(message);
  });
  socket.on("message", (data: Buffer, isBinary) => {
    seen.push(`${isBinary ? "binary" : "text"} ${normalize(data.toString())}`);
    if (seen.length === one.count) socket.close(1000);
  });
  // Terminate a connection that hangs. Its close code then shows that.
  const guard = setTimeout(() => socket.terminate(), hangMs);
  const code = await new Promise((resolve) => socket.once("close", resolve));
  clearTimeout(guard);
  return { protocol: socket.protocol, seen, code };
};

const socketCases = [
  { path: "/v3/watch", messages: [watch({ key: base64("a"), start_revision: 1 })], count: 2 },
  { path: "/v3/watch", messages: [watch({ key: base64("a") }) + watch({ key: base64("b") })], count: 2 },
  { path: "/v3/watch", messages: ['{"create_request":', `{"key":"${base64("a")}"}}`], count: 1 },
  { path: "/v3/watch", messages: [Buffer.from(watch({ key: base64("a") }))], count: 1 },
  { path: "/v3beta/watch", messages: [watch({ key: base64("a") })], count: 1 },
  { path: "/v3/watch?method=GET", messages: [watch({ key: base64("a") })], count: 1 },
  { path: "/v3/watch", protocols: ["Bearer", "token"], messages: [watch({ key: base64("a") })], count: 1 },
  { path: "/v3/watch", headers: { Cookie: "token=x" }, messages: [watch({ key: base64("a") })], count: 1 },
  { path: "/v3/watch", protocols: ["other"], messages: [] },
  { path: "/v3/lease/keepalive", messages: ['{"ID":7}', '{"ID":8}'], count: 2 },
  { path: "/v3/lease/keepalive", messages: ["x"] },
  { path: "/v3/kv/range", messages: ['{"key":7}'] },
  { path: "/v3/nope", messages: [] },
];

test("WebSocket streams return the same messages as etcd's WebSocket proxy", { skip }, async () => {
  for (const one of socketCases) {
    const [theirs, ours] = await Promise.all([socketOutcome(pair.etcd, one), socketOutcome(pair.ours, one)]);
    assert.deepEqual(ours, theirs, JSON.stringify(one));
  }
});

test("rejects invalid WebSocket handshakes as etcd does", { skip }, async () => {
  const key = "AAAAAAAAAAAAAAAAAAAAAA==";
  const good = { Connection: "Upgrade", Upgrade: "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": key };
  const bad: readonly (readonly [method: string, path: string, headers: Record<string, string>])[] = [
    ["GET", "/v3/watch", { "Sec-WebSocket-Version": "8" }],
    ["GET", "/v3/watch", { "Sec-WebSocket-Key": "abc" }],
    ["GET", "/v3/watch", { "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAAA=" }],
    ["GET", "/v3/watch", { Upgrade: "h2c" }],
    ["GET", "/v3/watch", { Connection: "keep-alive" }],
    ["POST", "/v3/watch", {}],
    ["GET", "/v3//watch", {}],
    ["GET", "/health", {}],
    ["GET", "/nope", {}],
  ];
  for (const [method, path, headers] of bad) {
    const replies = [];
    for (const { member } of [pair.etcd, pair.ours]) {
      const client = new HttpClient(member.port);
      const reply = await client.send({ method, path, headers: { ...good, ...headers } });
      client.close();
      replies.push({ status: reply.status, body: reply.body.toString().replace(/, "/g, ',"') });
    }
    assert.deepEqual(replies[1], replies[0], `${method} ${path} ${JSON.stringify(headers)}`);
  }
});

test("a unary call over WebSocket gets its response after the first message", { skip }, async () => {
  const message = JSON.stringify({ key: base64("a") });
  const outcome = await socketOutcome(pair.ours, { path: "/v3/kv/range", messages: [message] });
  const { seen, code } = outcome as { seen: string[]; code: number };
  assert.match(seen[0] ?? "", /"kvs":\[\{"key":"YQ=="/);
  assert.equal(code, 1006);
});

test("responds to requests while the client is still sending", { skip }, async () => {
  const stream = new LineStream({ port: pair.ours.member.port, path: "/v3/watch", body: '{"crea', keepsOpen: true });
  stream.send(`te_request":{"key":"${base64("open")}"}}`);
  assert.match((await stream.line()) ?? "", /"created":true/);
  await post(pair.ours.member.port, "/v3/kv/put", { key: base64("open"), value: base64("x") });
  assert.match((await stream.line()) ?? "", /"events":\[\{"kv":\{"key":"b3Blbg=="/);
  stream.send('{"cancel_request":{}}');
  assert.match((await stream.line()) ?? "", /"canceled":true/);
  stream.close();
});

test("cancels the watches of a client that disconnects", { skip }, async () => {
  const { port } = pair.ours.member;
  const watchers = "etcd_debugging_mvcc_watcher_total";
  // Wait until the watches of earlier tests are gone.
  await metricBecomes(port, watchers, 0);
  const stream = new LineStream({ port, path: "/v3/watch", body: watch({ key: base64("gone") }) });
  await stream.line();
  const socket = new WebSocket(`ws://127.0.0.1:${port}/v3/watch`);
  socket.on("open", () => socket.send(watch({ key: base64("gone") })));
  await new Promise((resolve) => socket.once("message", resolve));
  await metricBecomes(port, watchers, 2);
  stream.close();
  socket.terminate();
  await metricBecomes(port, watchers, 0);
});

test(
  "a stalled reader becomes a slow watcher, delays no other client, and eventually gets every event",
  { skip },
  async () => {
    const { port } = pair.ours.member;
    const stream = new LineStream({ port, path: "/v3/watch", body: watch({ key: base64("slow") }) });
    await stream.line();
    await stream.pause(true);
    const value = "v".repeat(256 << 10);
    const count = 400;
    for (let i = 0; i < count; i++) {
      await post(port, "/v3/kv/put", { key: base64("slow"), value: base64(i % 2 === 0 ? value : `${i}`) });
    }
    // Unread events are not buffered: the watcher becomes unsynced and later reads them from the store.
    await metricBecomes(port, "etcd_debugging_mvcc_slow_watcher_total", 1);
    await stream.pause(false);
    let events = 0;
    let version = 0;
    while (events < count) {
      const line = await stream.line();
      assert.ok(line !== undefined, "the stream has ended");
      const { result } = JSON.parse(line) as { result: { events: { kv: { version: string } }[] } };
      for (const { kv } of result.events) {
        assert.equal(Number(kv.version), ++version);
        events++;
      }
    }
    stream.close();
  },
);
