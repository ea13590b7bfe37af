/**
 * Sends the same malformed HTTP/1.1 requests to a real etcd and to etcd-ts, and compares the responses. Then runs many
 * such clients at once while normal clients keep working.
 */
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { after, before, test } from "node:test";
import {
  etcdBinaries,
  freePorts,
  GrpcClient,
  HttpClient,
  LineStream,
  Member,
  ourCommand,
  anonymousMemoryBytes,
  readMetric,
  temporaryDir,
  until,
} from "../support/index.js";
import { startPair } from "./pair.js";

const cache = await etcdBinaries();
const skip = cache.kind === "ready" ? false : cache.reason;
/**
 * Maximum memory growth in bytes. The clients send 400 MB, of which a third is just below the size limit and so gets
 * parsed.
 */
const growthMax = 500 << 20;
let pair: Awaited<ReturnType<typeof startPair>>;

before(async () => {
  if (cache.kind === "ready") pair = await startPair(cache.binaries.etcd, ourCommand());
});

after(async () => {
  if (cache.kind === "ready") await pair.stop();
});

/** Sends `text` and returns everything that the server sends until it closes the connection. */
const exchange = (port: number, text: string): Promise<string> =>
  new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    const chunks: Buffer[] = [];
    socket.on("data", (chunk) => chunks.push(chunk));
    // A server that closes while data is still in flight resets the connection.
    socket.on("error", () => {});
    socket.on("end", () => socket.end());
    socket.on("close", () => resolve(Buffer.concat(chunks).toString("latin1")));
    socket.write(Buffer.from(text, "latin1"));
  });

/** Returns the status and body of each response. Interim responses have only a status. */
const parseResponses = (text: string): string[] => {
  const all: string[] = [];
  for (let rest = text; rest !== "";) {
    const headEnd = rest.indexOf("\r\n\r\n");
    assert.ok(headEnd > 0, `not a response: ${JSON.stringify(rest.slice(0, 200))}`);
    const head = rest.slice(0, headEnd);
    const status = head.slice("HTTP/1.1 ".length, head.search(/\r\n|$/));
    const length = Number(/\r\ncontent-length: (\d+)/i.exec(head)?.[1] ?? (status.startsWith("100") ? 0 : Infinity));
    all.push(`${status} ${rest.slice(headEnd + 4).slice(0, length)}`);
    rest = rest.slice(headEnd + 4).slice(length);
  }
  return all.map((response) =>
    response.replace(/"(cluster_id|member_id|raft_term)":"\d+"/g, '"$1":"n"').replaceAll(', "', ',"'),
  );
};

const get = "GET /version HTTP/1.1\r\nHost: x\r\n\r\n";
const last = "GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
const json = '{"key":"YQ=="}';
const post = (fields: string, body = json): string =>
  `POST /v3/kv/range HTTP/1.1\r\nHost: x\r\n${fields}\r\n\r\n${body}`;
const chunked = (body: string): string => post("Transfer-Encoding: chunked", body);
const field = (text: string): string => `GET /version HTTP/1.1\r\nHost: x\r\n${text}\r\n\r\n`;
const flood = (count: number): string => field(`A: ${"b".repeat(1000)}\r\n`.repeat(count).slice(0, -2));

/** Requests after which the connection stays open. */
const keepAliveRequests: readonly string[] = [
  // Pipelined requests.
  `${get}${post("Content-Length: 14")}${get}`,
  flood(1000),
  field("A: b\r\n c"),
  "GET /version HTTP/1.1\nHost: x\n\n",
  "GET /version HTTP/1.2\r\nHost: x\r\n\r\n",
  "GET http://x/version HTTP/1.1\r\nHost: y\r\n\r\n",
  "CONNECT x:1 HTTP/1.1\r\nHost: x\r\n\r\n",
  "OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n",
  "get /version HTTP/1.1\r\nHost: x\r\n\r\n",
  "BREW /v3/kv/range HTTP/1.1\r\nHost: x\r\n\r\n",
  "GET /ver\xc3\xa4 HTTP/1.1\r\nHost: x\r\n\r\n",
  field("Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__"),
  post("Content-Length: 14\r\nContent-Length: 14"),
  // Chunked encoding takes precedence. A server that trusted Content-Length would parse the body as another request.
  post("Content-Length: 3\r\nTransfer-Encoding: chunked", `e\r\n${json}\r\n0\r\n\r\n`),
  chunked(`5;a="b"\r\n${json.slice(0, 5)}\r\n09\r\n${json.slice(5)}\r\n0\r\nTrailer: x\r\n\r\n`),
  `GET /version HTTP/1.1\r\nHost: x\r\nContent-Length: ${get.length}\r\n\r\n${get}`,
  post("Content-Length: 14\r\nExpect: 100-continue", "") + json,
  post("Content-Length: 2", "{}"),
  post("Content-Length: 0", ""),
  post("Content-Length: 200006", `{"a":${"[".repeat(100_000)}${"]".repeat(100_000)}}`),
  post("Content-Length: 120006", `{"a":${'{"a":'.repeat(20_000)}1${"}".repeat(20_000)}}`.slice(0, 120_006)),
];

/** Requests after which the server closes the connection. */
const closingRequests: readonly string[] = [
  flood(1100),
  "GET /version HTTP/1.1\r\n\r\n",
  "GET /version HTTP/2.0\r\nHost: x\r\n\r\n",
  "GET /version HTTX/1.1\r\nHost: x\r\n\r\n",
  "GET /version\r\n\r\n",
  "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\r\n\r\n",
  `\r\n${get}`,
  "GET /version HTTP/1.0\r\n\r\n",
  "HEAD /v3/x HTTP/1.0\r\n\r\n",
  "GET /ver\x01sion HTTP/1.1\r\nHost: x\r\n\r\n",
  "GET version HTTP/1.1\r\nHost: x\r\n\r\n",
  ...["Host: y", "abc", "A : b", "A(: b", ": b", "A: b\x01"].map(field),
  ...["-1", "+14", "14, 14", "0xe", "14\r\nContent-Length: 15", "9223372036854775808"].map((length) =>
    post(`Content-Length: ${length}`),
  ),
  ...["gzip", "chunked\r\nTransfer-Encoding: chunked", "gzip, chunked", "chunked, identity"].map((encoding) =>
    post(`Transfer-Encoding: ${encoding}`, `e\r\n${json}\r\n0\r\n\r\n`),
  ),
  post("Expect: tea\r\nContent-Length: 14"),
  ...["xyz", "-1", "+e", "0xe", "fffffffffffffffff", ""].map((size) =>
    chunked(`${size}\r\n${json}\r\n0\r\n\r\n${last}`),
  ),
  chunked(`3\r\n${json}\r\n0\r\n\r\n${last}`),
  chunked(`e\n${json}\n0\n\n${last}`),
];

test("responds to malformed requests as etcd does", { skip }, async () => {
  for (const text of [...keepAliveRequests.map((text) => text + last), ...closingRequests]) {
    const { etcd, ours } = pair;
    const [theirs, own] = await Promise.all([etcd, ours].map(({ member }) => exchange(member.port, text)));
    assert.deepEqual(parseResponses(own!), parseResponses(theirs!), JSON.stringify(text.slice(0, 300)));
  }
});

/** Opens a connection, sends `text`, and keeps it open whatever the server does. */
const holdOpen = (port: number, text: string): Socket => {
  const socket = connect(port, "127.0.0.1");
  socket.on("error", () => {});
  socket.on("data", () => {});
  socket.write(Buffer.from(text, "latin1"));
  return socket;
};

test("many concurrent hostile clients block no other client and use bounded memory", { skip }, async () => {
  const { port } = pair.ours.member;
  const client = new HttpClient(port);
  const stream = new LineStream({
    port,
    path: "/v3/watch",
    body: JSON.stringify({ create_request: { key: Buffer.from("h").toString("base64") } }),
  });
  await stream.line();
  const { pid } = pair.ours.member;
  const before = anonymousMemoryBytes(pid);
  const changes = await readMetric(port, "etcd_server_leader_changes_seen_total");
  const sockets = [
    // Connections that send nothing, and ones that send a single request.
    ...Array.from({ length: 1000 }, () => holdOpen(port, "")),
    ...Array.from({ length: 1000 }, () => holdOpen(port, get)),
    // Headers that never end: long ones, and ones that arrive a byte at a time.
    ...Array.from({ length: 40 }, () => holdOpen(port, flood(1000).slice(0, -4))),
    ...Array.from({ length: 100 }, () => holdOpen(port, "GET /version HTTP/1.1\r\nHost: x\r\n")),
    // Bodies that never arrive, are too long, are deeply nested, or have invalid chunks.
    ...Array.from({ length: 100 }, () => holdOpen(port, post("Content-Length: 1000000"))),
    ...Array.from({ length: 8 }, () => holdOpen(port, post("Content-Length: 20000000", "[".repeat(20_000_000)))),
    ...Array.from({ length: 20 }, () =>
      holdOpen(port, post("Content-Length: 1000006", `{"a":${"[".repeat(1_000_000)}}`)),
    ),
    ...Array.from({ length: 100 }, () => holdOpen(port, chunked("nonsense"))),
  ];
  const dribbling = setInterval(() => {
    for (const socket of sockets.slice(2040, 2140)) socket.write("x");
  }, 20);
  for (let i = 0; i < 200; i++) {
    const body = Buffer.from(JSON.stringify({ key: Buffer.from("h").toString("base64"), value: "eA==" }));
    const reply = await client.send({ method: "POST", path: "/v3/kv/put", body });
    assert.equal(reply.status, 200);
  }
  let events = 0;
  while (events < 200) {
    const { result } = JSON.parse((await stream.line())!) as { result: { events: unknown[] } };
    events += result.events.length;
  }
  const grown = (): number => anonymousMemoryBytes(pid) - before;
  await until(
    () => grown() < growthMax,
    () => `less than ${grown() >> 20} MiB of memory`,
  );
  assert.equal(await readMetric(port, "etcd_server_leader_changes_seen_total"), changes);
  clearInterval(dribbling);
  for (const socket of sockets) socket.destroy();
  stream.close();
  client.close();
});

test("with --listen-client-http-urls each port serves only its own protocol, as in etcd", { skip }, async () => {
  if (cache.kind !== "ready") return;
  const seen = [];
  for (const command of [[cache.binaries.etcd], ourCommand()]) {
    const dir = await temporaryDir();
    const [clientPort = 0, peerPort = 0, httpPort = 0] = await freePorts(3);
    const flags = [`--listen-client-http-urls=http://127.0.0.1:${httpPort}`];
    const member = await Member.start({ command, dataDir: `${dir.path}/data`, clientPort, peerPort, flags });
    const statuses = [];
    for (const port of [clientPort, httpPort]) {
      const text = await exchange(port, last.replace("/version", "/health"));
      const client = new GrpcClient(port);
      const reply = await client.unary("/etcdserverpb.KV/Range", Buffer.from([0x0a, 1, 97])).catch(() => null);
      client.close();
      // A gRPC-only port closes an HTTP/1.1 connection. Go's server sends its HTTP/2 preface first.
      statuses.push({
        http: text.startsWith("HTTP/") ? parseResponses(text) : [],
        grpc: reply === null ? "none" : reply.status,
      });
    }
    seen.push(statuses);
    await member.kill();
    await dir.remove();
  }
  assert.deepEqual(seen[1], seen[0]);
});
