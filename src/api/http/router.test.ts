import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { RequestLog } from "../request-stats.js";
import { CallBatchReader, CallKind, MetadataTag, ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";
import { CallClient } from "./call-client.js";
import type { HttpRequest, HttpResponse } from "./exchange.js";
import { Gateway } from "./gateway.js";
import { Router } from "./router.js";
import { unknownState } from "./server-state.js";
import { cleanPath, decodePath } from "./mux.js";

const served = ["/etcdserverpb.KV/Range"];
const okResponse: HttpResponse = { status: 200, headers: [], body: "" };

function request(
  method: string,
  path: string,
  headers: Record<string, string> = {},
  body = "",
): HttpRequest & { go(): void } {
  const gone: (() => void)[] = [];
  return {
    method,
    path,
    query: "",
    body: Buffer.from(body),
    header: (name) => headers[name] ?? "",
    onBody: () => {},
    onDisconnect: (callback) => void gone.push(callback),
    go: () => gone.forEach((callback) => callback()),
  };
}

/** Creates a router whose gateway records its calls, and responds to them unless `responds` is false. */
function setUp(options: { corsOrigins?: string[]; hostWhitelist?: string[]; responds?: boolean } = {}) {
  const calls: { id: number; kind: number; flags: number; token: string | undefined }[] = [];
  const client: CallClient = new CallClient(
    (bytes, length) => {
      const reader = new CallBatchReader();
      reader.reset(bytes, length);
      const replies = new ReplyBatchWriter();
      while (reader.next()) {
        const token = reader.metadata(MetadataTag.Token);
        const text = token && Buffer.from(token).toString("latin1");
        calls.push({ id: reader.callId, kind: reader.kind, flags: reader.flags, token: text });
        if (options.responds !== false && reader.kind === CallKind.Call) {
          replies.message(reader.callId, ReplyKind.MessageAndEnd, new Uint8Array(0));
        }
      }
      client.receive(replies.bytes, 0, replies.length);
      return true;
    },
    { callsMax: 10 },
  );
  const requestLog = new RequestLog({ logger: silentLogger, logsDebug: false, slowAfterMs: 300 });
  const router = new Router({
    gateway: new Gateway(client, { served, messageBytesMax: 100, requestLog }),
    handlers: new Map([
      ["/health", () => okResponse],
      ["/metrics", () => okResponse],
    ]),
    state: () => unknownState,
    logger: silentLogger,
    corsOrigins: options.corsOrigins ?? ["*"],
    hostWhitelist: options.hostWhitelist ?? ["*"],
    serverVersion: "3.7.5",
    ready: Promise.resolve(),
  });
  return { router, calls };
}

const header = (response: HttpResponse | undefined, name: string): string | undefined =>
  response?.headers.find(([key]) => key === name)?.[1];

test("CORS: allows any origin, or only the listed ones", async () => {
  const any = await setUp().router.handle(request("GET", "/version"));
  assert.equal(header(any, "Access-Control-Allow-Origin"), "*");
  const { router } = setUp({ corsOrigins: ["http://a"] });
  const listed = await router.handle(request("OPTIONS", "/anything", { origin: "http://a" }));
  assert.deepEqual([listed?.status, header(listed, "Access-Control-Allow-Origin")], [200, "http://a"]);
  const foreign = await router.handle(request("GET", "/version", { origin: "http://b" }));
  assert.deepEqual([foreign?.status, header(foreign, "Access-Control-Allow-Origin")], [200, undefined]);
});

test("serves API requests and WebSockets only to listed origins, and to its own address", async () => {
  const upgrade = {
    upgrade: "websocket",
    connection: "Upgrade",
    "sec-websocket-version": "13",
    "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
  };
  const cases: readonly (readonly [Record<string, string>, boolean, Parameters<typeof setUp>[0]?])[] = [
    [{ host: "etcd.example:2379" }, true],
    [{ host: "localhost:2379", origin: "https://other.example" }, false],
    [{ host: "localhost:2379", origin: "http://localhost:3000" }, false],
    [{ host: "localhost:2379", origin: "null" }, false],
    [{ host: "localhost:2379", origin: "http://localhost:2379" }, true],
    [{ host: "10.0.0.1:2379", origin: "http://10.0.0.1:2379" }, true],
    [{ host: "[::1]:2379", origin: "http://[::1]:2379" }, true],
    [{ host: "rebound.example:2379", origin: "http://rebound.example:2379" }, false],
    [{ host: "etcd.example", origin: "https://etcd.example", tls: "anonymous" }, true],
    [{ host: "etcd.example:1", origin: "http://etcd.example:1" }, true, { hostWhitelist: ["etcd.example"] }],
    [{ host: "localhost:2379", origin: "http://a" }, true, { corsOrigins: ["http://a"] }],
    [{ host: "localhost:2379", origin: "http://b" }, false, { corsOrigins: ["http://a"] }],
    [{ host: "localhost:2379", origin: "http://b" }, true, { corsOrigins: ["*"] }],
  ];
  for (const [headers, isAllowed, options] of cases) {
    const { router, calls } = setUp({ corsOrigins: [], ...options });
    const response = await router.handle(request("POST", "/v3beta/kv/range", headers, "{}"));
    const hasSocket = router.acceptsWebSocket(request("GET", "/v3/watch", { ...headers, ...upgrade }));
    const expected = isAllowed ? [200, 1, true] : [403, 0, false];
    assert.deepEqual([response?.status, calls.length, hasSocket], expected, JSON.stringify(headers));
  }
});

test("rejects unknown Host headers with an explanation", async () => {
  const { router } = setUp({ hostWhitelist: ["localhost", "::1"] });
  for (const host of ["localhost", "localhost:2379", "[::1]:2379"]) {
    assert.equal((await router.handle(request("GET", "/version", { host })))?.status, 200, host);
  }
  const rejected = await router.handle(request("GET", "/version", { host: "evil:80" }));
  assert.equal(rejected?.status, 421);
  assert.match(String(rejected?.body), / host "evil" .*--host-whitelist/s);
});

test("cancels the call and sends no response if the client disconnects", async () => {
  const { router, calls } = setUp({ responds: false });
  const rangeRequest = request("POST", "/v3/kv/range", {}, '{"key":"YQ=="}');
  const reply = router.handle(rangeRequest);
  for (let iteration = 0; iteration < 10 && calls.length === 0; iteration++)
    await new Promise((resolve) => setImmediate(resolve));
  assert.equal(calls.length, 1);
  rangeRequest.go();
  assert.equal(await reply, undefined);
  await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(
    calls.map(({ kind }) => kind),
    [CallKind.Call, CallKind.Cancel],
  );
  assert.equal(calls[0]!.id, calls[1]!.id);
});

test("cancels the call when its deadline passes", async () => {
  const { router, calls } = setUp({ responds: false });
  const reply = await router.handle(request("POST", "/v3/kv/range", { "grpc-timeout": "1m" }, '{"key":"YQ=="}'));
  assert.equal(reply?.status, 504);
  assert.equal(reply?.body, '{"code":4, "message":"context deadline exceeded"}');
  await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(
    calls.map(({ kind }) => kind),
    [CallKind.Call, CallKind.Cancel],
  );
});

test("metadata: gateway and leader flags", async () => {
  const { router, calls } = setUp();
  await router.handle(request("POST", "/v3/kv/range", { "grpc-metadata-hasleader": "true" }));
  await router.handle(request("POST", "/v3/kv/range"));
  assert.deepEqual(
    calls.map(({ flags }) => flags),
    [3, 2],
  );
});

test("metadata: accepts a token with or without its scheme, and prefers the gRPC header", async () => {
  const { router, calls } = setUp();
  for (const headers of [
    {},
    { authorization: "Bearer abc.1" },
    { authorization: "abc.1" },
    { "grpc-metadata-token": "xyz.2", authorization: "abc.1" },
  ])
    await router.handle(request("POST", "/v3/kv/range", headers));
  assert.deepEqual(
    calls.map(({ token }) => token),
    [undefined, "abc.1", "abc.1", "xyz.2"],
  );
});

test("decodes and cleans paths", () => {
  assert.equal(decodePath("/a%2fb%20"), "/a/b ");
  assert.equal(decodePath("/a%2"), undefined);
  const cleaned = ["", "/", "//", "/a/", "/a//b", "/a/./b/..", "/../a", "/a/b/../", "/.."].map(cleanPath);
  assert.deepEqual(cleaned, ["/", "/", "/", "/a/", "/a/b", "/a", "/a", "/a/", "/"]);
});
