/**
 * Tests how calls are reported to operators: in the audit log, and as spans sent to a trace collector. All cases share
 * one member.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { decodeOtlpSpan, decodeOtlpTraceRequest } from "../../src/proto/index.js";
import {
  base64,
  callAt,
  freePorts,
  HttpClient,
  Member,
  ourCommand,
  readMetric,
  temporaryDir,
  until,
  type JsonObject,
  type TemporaryDir,
  useManyCores,
} from "../support/index.js";
import { waitForLine, type AuditLine } from "./audited-member.js";

useManyCores();

describe("a member with an audit log and a trace collector", () => {
  let dir: TemporaryDir;
  let server: Member;
  const spans: { name: string; traceId: string }[] = [];
  const collector = createServer();

  before(async () => {
    collector.on("stream", (stream: ServerHttp2Stream) => {
      const chunks: Buffer[] = [];
      stream.on("data", (chunk: Buffer) => chunks.push(chunk));
      stream.on("end", () => {
        const { resourceSpans } = decodeOtlpTraceRequest(Buffer.concat(chunks).subarray(5));
        const all = resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap((scope) => scope.spans));
        for (const { name, traceId } of all.map((bytes) => decodeOtlpSpan(bytes)))
          spans.push({ name, traceId: Buffer.from(traceId).toString("hex") });
        stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
        stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
        stream.end(Buffer.alloc(5));
      });
    });
    collector.listen(0, "127.0.0.1");
    await once(collector, "listening");
    dir = await temporaryDir();
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    server = await Member.start({
      command: ourCommand(),
      dataDir: join(dir.path, "data"),
      clientPort,
      peerPort,
      flags: [
        `--audit-log=${join(dir.path, "audit.log")}`,
        "--audit-prefixes=shop/",
        "--enable-distributed-tracing",
        `--distributed-tracing-address=127.0.0.1:${(collector.address() as AddressInfo).port}`,
        "--distributed-tracing-sampling-rate=0",
      ],
    });
  });

  after(async () => {
    await server.kill();
    collector.close();
    await dir.remove();
  });

  const call = (path: string, request: JsonObject, headers = {}): Promise<JsonObject> =>
    callAt(server.port, path, request, headers);
  const lineOf = (matches: (line: AuditLine) => boolean): Promise<AuditLine> =>
    waitForLine(join(dir.path, "audit.log"), matches);

  test("logs a call's client, keys and result over gRPC and JSON, and skips keys outside the audited prefixes", async () => {
    await call("KV/Put", { key: base64("other"), value: base64("v") });
    await call("KV/Put", { key: base64("shop/a"), value: base64("secret") });
    const http = new HttpClient(server.port);
    const body = Buffer.from(JSON.stringify({ key: base64("shop/b"), value: base64("secret") }));
    assert.equal((await http.send({ method: "POST", path: "/v3/kv/put", body })).status, 200);
    http.close();
    for (const [key, revision] of [
      ["shop/a", 3],
      ["shop/b", 4],
    ] as const) {
      const line = await lineOf(({ request }) => request["key"] === key);
      assert.deepEqual([line.method, line.result, line.revision], ["KV/Put", "OK", revision]);
      assert.match(line.remote, /^127\.0\.0\.1:\d+$/);
    }
    const text = await readFile(join(dir.path, "audit.log"), "utf8");
    assert.doesNotMatch(text, /other|secret/);
    assert.ok((await readMetric(server.port, "etcd_audit_lines_total")) >= 2);
  });

  test("adds spans for a traced call to the client's trace", async () => {
    const traceId = "0af7651916cd43dd8448eb211c80319c";
    const traceparent = `00-${traceId}-b7ad6b7169203331-01`;
    await call("KV/Put", { key: base64("shop/c"), value: base64("v") }, { traceparent });
    await until(() => Promise.resolve(spans.length >= 4), "four spans");
    assert.deepEqual(
      spans.map(({ name }) => name),
      ["etcdserverpb.KV/Put", "put", "commit", "apply"],
    );
    assert.ok(spans.every((span) => span.traceId === traceId));
  });

  test("logs the user name, and calls that are denied", async () => {
    for (const name of ["root", "bob"]) await call("Auth/UserAdd", { name, password: "pass" });
    await call("Auth/UserGrantRole", { user: "root", role: "root" });
    await call("Auth/AuthEnable", {});
    const tokenOf = async (name: string): Promise<string> =>
      String((await call("Auth/Authenticate", { name, password: "pass" }))["token"]);
    await call("KV/Put", { key: base64("shop/d"), value: base64("v") }, { token: await tokenOf("root") });
    await assert.rejects(call("KV/Range", { key: base64("shop/d") }, { token: await tokenOf("bob") }));
    const put = await lineOf(({ method, request }) => method === "KV/Put" && request["key"] === "shop/d");
    const denied = await lineOf(({ method, request }) => method === "KV/Range" && request["key"] === "shop/d");
    assert.deepEqual([put.user, put.result, denied.user, denied.result], ["root", "OK", "bob", "PermissionDenied"]);
    const login = await lineOf(({ method }) => method === "Auth/Authenticate");
    assert.deepEqual(login.request, { name: "root" });
  });
});
