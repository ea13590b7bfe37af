/**
 * Compares our HTTP API with etcd's. One table of raw requests is sent to a real etcd and to our edge and HTTP thread,
 * and the statuses, headers and bodies must match. Every request either reads or fails, so both servers see the same
 * state.
 * With HTTP_SERVER=node the HTTP thread uses Node's HTTP server, as it does when uWebSockets.js fails to load.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { join } from "node:path";
import type { ServerState } from "../../src/api/http/index.js";
import {
  base64,
  etcdBinaries,
  freePorts,
  hangMs,
  HttpClient,
  Member,
  temporaryDir,
  type HttpReply,
  type HttpRequest,
  type TemporaryDir,
} from "../support/index.js";
import { FakeMain } from "./fake-main.js";

const cache = await etcdBinaries();
const needsEtcd = { skip: cache.kind === "ready" ? false : cache.reason };
const state: ServerState = {
  hasLeader: true,
  isLearner: false,
  isServingLearner: false,
  isAuthOn: false,
  alarms: [],
  isDiverged: false,
  withdrawal: undefined,
  storageStall: undefined,
  clusterVersion: "3.7.0",
  storageVersion: "3.7.0",
};

let dir: TemporaryDir;
let etcd: Member;
let probePort: number;
let main: FakeMain;
let clients: {
  theirs: HttpClient;
  ours: HttpClient;
  ownPort: HttpClient;
  theirProbes: HttpClient;
  ourProbes: HttpClient;
};

before(async () => {
  if (cache.kind !== "ready") return;
  dir = await temporaryDir();
  const [clientPort, peerPort, metricsPort] = (await freePorts(3)) as [number, number, number];
  probePort = metricsPort;
  etcd = await Member.start({
    command: [cache.binaries.etcd],
    dataDir: join(dir.path, "etcd"),
    clientPort,
    peerPort,
    flags: [`--listen-metrics-urls=http://127.0.0.1:${probePort}`],
  });
  const avoidsUws = process.env["HTTP_SERVER"] === "node";
  main = await FakeMain.start({ socketPath: join(dir.path, "http.sock"), etcdPort: clientPort, state, avoidsUws });
  const [theirs, ours, ownPort] = [clientPort, main.port, main.httpPort].map((port) => new HttpClient(port));
  const [theirProbes, ourProbes] = [new HttpClient(probePort), new HttpClient(main.metricsPort)];
  clients = { theirs: theirs!, ours: ours!, ownPort: ownPort!, theirProbes, ourProbes };
  await clients.theirs.send(post("/v3/kv/put", { key: "YQ==", value: "Yg==" }));
  await clients.theirs.send(post("/v3/kv/put", { key: "YWI=", value: "_-8=" }));
});

after(async () => {
  if (cache.kind !== "ready") return;
  for (const client of Object.values(clients)) client.close();
  await main.stop();
  await etcd.stop();
  await dir.remove();
});

function post(path: string, body: unknown, headers: Record<string, string> = {}): HttpRequest {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  return { method: "POST", path, body: Buffer.from(text, "latin1"), headers };
}

function plain(method: string, path: string, headers: Record<string, string> = {}): HttpRequest {
  return { method, path, headers };
}

/** Headers that are not compared: transport-level ones, and those that only one server sends. */
const ignoredHeaders = new Set(["date", "content-length", "transfer-encoding", "connection", "uwebsockets"]);

/**
 * Normalizes no-break spaces and spaces after commas, which Go's protobuf library deliberately varies between builds.
 */
function normalizeSpaces(text: string): string {
  return text.replaceAll("\u00a0", " ").replace(/, (?=["{[\d])/g, ",");
}

/** Returns the parts of a response that must match. Numbers that change on their own are masked. */
function comparable(reply: HttpReply): object {
  const headers = Object.entries(reply.headers).filter(([name]) => !ignoredHeaders.has(name));
  const body = normalizeSpaces(reply.body.toString("utf8")).replace(
    /"(dbSize|dbSizeInUse|raftIndex|raftAppliedIndex)":"[0-9]+"/g,
    '"$1":"n"',
  );
  return { status: reply.status, headers: Object.fromEntries(headers.toSorted()), body };
}

async function compare(request: HttpRequest, label = `${request.method} ${request.path}`): Promise<void> {
  const theirs = comparable(await clients.theirs.send(request));
  assert.deepEqual(comparable(await clients.ours.send(request)), theirs, label);
  assert.deepEqual(comparable(await clients.ownPort.send(request)), theirs, `${label}, HTTP-only port`);
}

const key = { key: "YQ==" };
const requests: readonly HttpRequest[] = [
  ...["GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS"].flatMap((method) =>
    ["/", "/v3", "/v3/", "/v3/kv/range", "/v3/kv/nope", "/v3beta/kv/range", "/health", "/version", "/nope"].map(
      (path) => plain(method, path),
    ),
  ),
  ...["/health/", "/health?serializable=true", "/health?exclude=NOSPACE&exclude=", "/healt%68", "/version?a=b"].map(
    (path) => plain("GET", path),
  ),
  ...[
    "//",
    "/v3?a=b&c=%41",
    "/v3//kv",
    "/v3/kv/..",
    "/v3/kv/.",
    "/a/./b",
    "/a/../..",
    "/a//",
    "/%zz",
    "/a%",
    "/v3/kv%2Frange",
    "/v3/\u00e9",
    "/\u00e9?\u00e9",
  ].map((path) => plain("GET", path)),
  ...[
    "//v3/kv/range",
    "/v3/kv/../kv/range",
    "/v3/kv/range/",
    "/v3/kv%2Frange",
    "/v3%2Fkv/range",
    "/v3/kv/range?x=1",
  ].map((path) => post(path, key)),
  post("/v3beta/kv/range", key),
  post("/v3/kv/range", ""),
  post("/v3/kv/range", " \n"),
  post("/v3/kv/range", key, { Accept: "text/plain", "Content-Type": "application/x-www-form-urlencoded" }),
  post("/v3/kv/range", key, { Origin: "http://elsewhere" }),
  post("/v3/kv/range", key, { Authorization: "none" }),
  post("/v3/kv/range", key, { "Grpc-Timeout": "10S" }),
  post("/v3/kv/range", key, { "Grpc-Timeout": "0S" }),
  post("/v3/kv/range", key, { "Grpc-Timeout": "-1S" }),
  post("/v3/kv/range", key, { "Grpc-Timeout": "1x" }),
  post("/v3/kv/range", key, { "Grpc-Metadata-Hasleader": "true" }),
  post("/v3/kv/range", { key: "AA==", range_end: "AA==", limit: 1 }),
  post("/v3/kv/range", { key: "AA==", rangeEnd: "AA==", countOnly: true }),
  post("/v3/kv/range", { key: "AA==", rangeEnd: "AA==", sortOrder: "DESCEND", sortTarget: 3, keysOnly: true }),
  post("/v3/kv/range", { key: "YQ==", revision: 99 }),
  post("/v3/kv/range", { key: "YQ==", revision: "1" }),
  post("/v3/kv/range", { key: "YQ==", sort_order: 17 }),
  post("/v3/kv/put", { key: "" }),
  post("/v3/kv/put", { ...key, ignore_value: true, value: "YQ==" }),
  post("/v3/kv/put", { key: "Zm9v", ignore_value: true }),
  post("/v3/kv/put", { ...key, lease: "99" }),
  post("/v3/kv/deleterange", { key: "bm9uZQ==", prevKv: true }),
  post("/v3/kv/txn", {}),
  post("/v3/kv/txn", { compare: [{ target: "VALUE", key: "YQ==", value: "Yg==" }], success: [{ requestRange: key }] }),
  post("/v3/kv/txn", { compare: [{ key: "YQ==", version: "0" }], failure: [{ requestTxn: {} }] }),
  post("/v3/kv/txn", { success: [{ requestPut: key }, { requestPut: key }] }),
  post("/v3/kv/txn", { success: [{}] }),
  post("/v3/kv/txn", { success: [{ requestPut: key, requestRange: key }] }),
  post("/v3/maintenance/status", {}),
  post("/v3/maintenance/hashkv", {}),
  post("/v3/maintenance/hashkv", { revision: 99 }),
  post("/v3/maintenance/alarm", { action: "GET" }),
  post("/v3/cluster/member/list", { linearizable: true }),
  post("/v3/auth/status", "{}"),
];

test("every request gets the same response as from etcd", needsEtcd, async () => {
  for (const request of requests) await compare(request, `${request.method} ${request.path} ${String(request.body)}`);
});

test("malformed bodies get Go's error messages", needsEtcd, async () => {
  const bodies = [
    ...[
      "{",
      '{"key"',
      '{"key":',
      "[",
      "tru",
      "nulll",
      "1.",
      "-x",
      '"abc',
      "{x",
      '{"a" 1}',
      '{"a":1 "b"}',
      "[1 2]",
      "{,}",
      "{a:'",
    ],
    ...[
      '{"key":"\n"}',
      '{"key":"\\x"}',
      '{"key":"\\u12g4"}',
      "\xff",
      "\0",
      "{}garbage",
      "{} {",
      "null",
      "[]",
      "7",
      "true",
    ],
    ...[
      '{"key":"YQ==","key":""}',
      '{"range_end":"","rangeEnd":""}',
      '{"key":1}',
      '{"key":{}}',
      '{"key":"!!"}',
      '{"key":"Y"}',
    ],
    ...[
      '{"limit":"5.5"}',
      '{"limit":9223372036854775808}',
      '{"limit":" 1"}',
      '{"limit":true}',
      '{"limit":[1]}',
      '{"limit":""}',
    ],
    ...[
      '{"sort_order":1.5}',
      '{"sort_order":99999999999}',
      '{"sort_order":true}',
      '{"serializable":1}',
      '{\n "é":1, "key":5}',
    ],
    ...['{"x":"\\ud800"}', '{"x":"\\ud83dabcdefgh"}', '{"x":"\xff"}', '{"key":null,"limit":null}', "[".repeat(10_001)],
  ];
  const nested = (levels: number): string => `${'{"success":[{"requestTxn":'.repeat(levels)}{}${"}]}".repeat(levels)}`;
  for (const levels of [100, 129, 3333, 3334]) await compare(post("/v3/kv/txn", nested(levels)), `${levels} txns`);
  for (const body of bodies) await compare(post("/v3/kv/range", body), JSON.stringify(body.slice(0, 100)));
});

test("enforces the Raft request limit, the gRPC message limit and the body size limit", needsEtcd, async () => {
  const put = (bytes: number): HttpRequest =>
    post("/v3/kv/put", { key: "YQ==", value: Buffer.alloc(bytes).toString("base64") });
  await compare(put(1_600_000));
  await compare(put(2_097_143), "the largest message");
  await compare(put(2_097_144), "one byte more");
  await compare(put(3_000_000));
  const reply = await clients.ours.send(post("/v3/kv/put", " ".repeat(9_000_000)));
  assert.equal(reply.status, 429);
  assert.equal(reply.headers["access-control-allow-origin"], "*");
  assert.match(
    reply.body.toString(),
    /^\{"code":8, "message":"grpc: received message larger than max \([0-9]+ vs. 2097152\)"\}$/,
  );
});

test("a body that is ignored may have any length", needsEtcd, async () => {
  await compare({ ...post("/version", " ".repeat(9_000_000)) });
});

test("an unimplemented RPC returns 501", needsEtcd, async () => {
  const reply = await clients.ours.send(post("/v3/lease/grant", { TTL: 60 }));
  assert.equal(reply.status, 501);
  assert.equal(
    reply.body.toString(),
    '{"code":12, "message":"unknown method LeaseGrant for service etcdserverpb.Lease"}',
  );
  const malformed = await clients.ours.send(post("/v3/lease/grant", "{"));
  assert.equal(malformed.status, 400);
});

/** Like `comparable`, but sorts the body's lines, because etcd lists passing checks in random order. */
function sortedLines(reply: HttpReply): object {
  const { body, ...rest } = comparable(reply) as { body: string };
  return { ...rest, body: body.split("\n").toSorted() };
}

const probes: readonly HttpRequest[] = [
  ...["/livez", "/readyz", "/livez/serializable_read", "/readyz/linearizable_read", "/readyz/data_corruption"].flatMap(
    (path) => ["GET", "POST", "HEAD", "OPTIONS"].map((method) => plain(method, path)),
  ),
  ...[
    "/readyz/serializable_read",
    "/readyz/non_learner",
    "/readyz?verbose",
    "/readyz?verbose=false&exclude=non_learner",
    "/readyz?exclude=non_learner&exclude=nothing&exclude=&verbose",
    "/livez?verbose&exclude=serializable_read",
    "/livez?exclude=%22&verbose",
    "/readyz/non_learner?verbose&exclude=non_learner",
    "/readyz/nothing",
    "/livez/linearizable_read",
    "/livez/",
    "/livez//",
    "/readyz/../livez",
    "/health",
    "/health?serializable=true",
    "/version",
    "/v3/kv/range",
    "/config/local/log",
    "/v2/keys",
    "/debug/requests",
    "/",
    "/%zz",
  ].map((path) => plain("GET", path)),
];

test("health checks match etcd's, on the client port and on the --listen-metrics-urls port", needsEtcd, async () => {
  const { theirs, ours, theirProbes, ourProbes } = clients;
  for (const request of probes) {
    const label = `${request.method} ${request.path}`;
    assert.deepEqual(sortedLines(await ours.send(request)), sortedLines(await theirs.send(request)), label);
    const [expected, actual] = [await theirProbes.send(request), await ourProbes.send(request)];
    assert.deepEqual(sortedLines(actual), sortedLines(expected), `${label}, metrics port`);
  }
  const scrape = await ourProbes.send(plain("GET", "/metrics"));
  assert.match(scrape.body.toString(), /^etcd_server_healthcheck\{name="non_learner",type="readyz"\} 1$/m);
  assert.match(
    scrape.body.toString(),
    /^etcd_server_healthchecks_total\{name="serializable_read",status="success",type="livez"\} \d+$/m,
  );
});

/** Sends `text` and returns the response once the server has closed the connection. */
function sendRaw(port: number, text: string): Promise<{ status: string; body: string }> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1", () => socket.write(text));
    let response = "";
    socket.setTimeout(hangMs, () => socket.destroy(new Error(`${JSON.stringify(text)}: not closed`)));
    socket.on("data", (chunk) => (response += chunk.toString()));
    socket.on("error", reject);
    socket.on("close", () => {
      const [head = "", ...body] = response.split("\r\n\r\n");
      resolve({
        status: head.slice("HTTP/1.x ".length).split("\r\n")[0]!,
        body: normalizeSpaces(body.join("\r\n\r\n")),
      });
    });
  });
}

const http10Requests = [
  "GET /health HTTP/1.0\r\n\r\n",
  "OPTIONS / HTTP/1.0\r\n\r\n",
  "GET /readyz?verbose&exclude=serializable_read&exclude=linearizable_read&exclude=non_learner HTTP/1.0\r\n\r\n",
  "GET /nope HTTP/1.0\r\nHost: a:1\r\nUser-Agent: x\r\n\r\n",
  `POST /v3/kv/range HTTP/1.0\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}`,
];

test("HTTP/1.0 requests get etcd's response, and the connection is closed", needsEtcd, async () => {
  for (const text of http10Requests) {
    const theirs = await sendRaw(etcd.port, text);
    assert.deepEqual(await sendRaw(main.port, text), theirs, text);
    assert.deepEqual(await sendRaw(main.httpPort, text), theirs, text);
  }
  const probe = http10Requests[0]!;
  assert.deepEqual(await sendRaw(main.metricsPort, probe), await sendRaw(probePort, probe));
});

/** Publishes alarms as the apply thread would, and then the server state as the main thread would. */
function publishState(serverState: ServerState, alarms: readonly number[]): void {
  main.alarmBoard.write(alarms);
  main.http.setState(serverState);
}

test("/readyz names the checks that fail", needsEtcd, async (t) => {
  t.after(() => publishState(state, []));
  publishState({ ...state, isLearner: true }, [2]);
  const failing =
    "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n[+]linearizable_read ok\n" +
    "[-]non_learner failed: not supported for learner\n\n";
  let reply = await clients.ours.send(plain("GET", "/readyz"));
  for (let tries = 0; tries < 1000 && reply.status !== 503; tries++) {
    reply = await clients.ours.send(plain("GET", "/readyz"));
  }
  assert.deepEqual([reply.status, reply.body.toString()], [503, failing]);
  const some = await clients.ours.send(plain("GET", "/readyz?exclude=data_corruption&exclude=non_learner"));
  assert.deepEqual([some.status, some.body.toString()], [200, "ok\n"]);
});

test("/health and /version reflect the state that the main thread publishes", needsEtcd, async (t) => {
  t.after(() => publishState(state, []));
  // The state and the requests reach the HTTP thread by different paths, so the first responses may still show the old
  // state.
  const expectEventually = async (path: string, wanted: [number, string]): Promise<void> => {
    let seen: [number, string] = [0, ""];
    for (let tries = 0; tries < 1000 && seen[1] !== wanted[1]; tries++) {
      const reply = await clients.ours.send(plain("GET", path));
      seen = [reply.status, reply.body.toString()];
    }
    assert.deepEqual(seen, wanted);
  };
  publishState({ ...state, hasLeader: false }, [1]);
  await expectEventually("/health", [503, '{"health":"false","reason":"ALARM NOSPACE"}\n']);
  await expectEventually("/health?exclude=NOSPACE", [503, '{"health":"false","reason":"RAFT NO LEADER"}\n']);
  await expectEventually("/health?exclude=NOSPACE&serializable=true", [200, '{"health":"true","reason":""}']);
  publishState(state, [1, 2]);
  const { status, body } = await clients.ours.send(plain("GET", "/health?exclude=NOSPACE"));
  assert.deepEqual(
    [status, body.toString()],
    [503, '{"health":"false","reason":"ALARM CORRUPT"}\n'],
    "an alarm shows immediately",
  );
  publishState({ ...state, alarms: [31] }, []);
  await expectEventually("/health", [503, '{"health":"false","reason":"ALARM UNKNOWN"}\n']);
  publishState({ ...state, clusterVersion: undefined, storageVersion: undefined }, []);
  await expectEventually("/version", [200, '{"etcdserver":"3.7.5","etcdcluster":"not_decided","storage":"unknown"}']);
});

test("/metrics has etcd's headers and the metrics of all threads", needsEtcd, async () => {
  const theirs = await clients.theirs.send(plain("GET", "/metrics"));
  const ours = await clients.ours.send(plain("GET", "/metrics"));
  assert.equal(ours.headers["content-type"], theirs.headers["content-type"]);
  for (const line of ["fake_metric 1", "promhttp_metric_handler_requests_in_flight 1"]) {
    assert.ok(ours.body.toString().split("\n").includes(line), line);
  }
  const packed = await clients.ours.send(plain("GET", "/metrics", { "Accept-Encoding": "deflate, gzip;q=0.5" }));
  assert.equal(packed.headers["content-encoding"], "gzip");
  const head = await clients.ours.send(plain("HEAD", "/metrics"));
  assert.deepEqual([head.status, head.body.length], [200, 0]);
});

test("serves responses larger than any buffer", needsEtcd, async () => {
  const value = Buffer.alloc(1_400_000, 7).toString("base64");
  for (let i = 0; i < 5; i++) await clients.theirs.send(post("/v3/kv/put", { key: base64(`big${i}`), value }));
  const body = JSON.stringify({ key: base64("big"), range_end: base64("bih") });
  const responseHash = async (port: number): Promise<string> => {
    const reply = await fetch(`http://127.0.0.1:${port}/v3/kv/range`, { method: "POST", body });
    return createHash("sha256")
      .update(normalizeSpaces(await reply.text()))
      .digest("hex");
  };
  const theirs = await responseHash(etcd.port);
  assert.equal(await responseHash(main.port), theirs);
  assert.equal(await responseHash(main.httpPort), theirs);
});

test("serves many concurrent requests over many connections", needsEtcd, async () => {
  const many = Array.from({ length: 40 }, () => new HttpClient(main.port));
  const runs = many.map(async (client) => {
    for (let i = 0; i < 25; i++) {
      const reply = await client.send(post("/v3/kv/range", key));
      assert.equal(reply.status, 200);
    }
    client.close();
  });
  await Promise.all(runs);
});
