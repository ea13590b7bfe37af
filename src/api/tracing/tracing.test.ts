/** Tests span export against an in-process fake collector. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type Http2Server, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { gunzipSync } from "node:zlib";
import { silentLogger, type Environment, type Logger } from "../../platform/base/index.js";
import { CallBatchReader, callHeaderBytes, callRecord, MetadataTag } from "../../platform/native/index.js";
import { decodeOtlpSpan, decodeOtlpTraceRequest, type OtlpAttribute } from "../../proto/index.js";
import { CallTracer } from "./call-tracer.js";
import { exporterSettings, type ExporterSettings } from "./exporter-settings.js";
import { SpanExporter, type Span } from "./span-exporter.js";

const servers: Http2Server[] = [];
after(() => {
  for (const server of servers) server.close();
});

/** Starts a fake collector that passes each request to `onRequest`. Resolves to its port. */
async function startCollector(onRequest: (message: Buffer, headers: IncomingHttpHeaders) => void): Promise<number> {
  const server = createServer();
  server.on("stream", (stream: ServerHttp2Stream, headers) => {
    const chunks: Buffer[] = [];
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.on("end", () => {
      onRequest(Buffer.concat(chunks).subarray(5), headers);
      stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
      stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
      stream.end(Buffer.alloc(5));
    });
  });
  servers.push(server);
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return (server.address() as AddressInfo).port;
}

function settingsOf(
  { address = "localhost:4317", serviceName = "etcd", instanceId = "" },
  env: Environment = {},
  logger: Logger = silentLogger,
): ExporterSettings {
  const config = {
    distributedTracingAddress: address,
    distributedTracingServiceName: serviceName,
    distributedTracingInstanceId: instanceId,
  };
  return exporterSettings(config, env, logger) ?? assert.fail("tracing is disabled");
}

const attributeValues = (attributes: readonly OtlpAttribute[]): Record<string, unknown> =>
  Object.fromEntries(attributes.map(({ key, value }) => [key, value?.value?.value]));

test("a batch contains the service name and spans with their timestamps", async () => {
  const received: Buffer[] = [];
  const port = await startCollector((message) => received.push(message));
  const settings = settingsOf({ address: `127.0.0.1:${port}`, serviceName: "shop", instanceId: "n1" });
  const exporter = new SpanExporter(settings, silentLogger);
  const [traceId, id, parentId] = [Buffer.alloc(16, 1), Buffer.alloc(8, 2), Buffer.alloc(8, 3)];
  const times = { startMs: 1_797_744_226_123.456, endMs: 1_797_744_226_124 };
  exporter.add({
    traceId,
    id,
    parentId,
    name: "put",
    kind: 2,
    ...times,
    attributes: { a: "b", n: 7 },
    hasFailed: true,
  });
  await exporter.close();
  const [{ resource, scopeSpans } = assert.fail("no request was received")] = decodeOtlpTraceRequest(
    received[0]!,
  ).resourceSpans;
  assert.deepEqual(attributeValues(resource!.attributes), { "service.name": "shop", "service.instance.id": "n1" });
  const bytes = Buffer.from(scopeSpans[0]!.spans[0]!);
  const span = decodeOtlpSpan(bytes);
  assert.deepEqual(
    [span.name, span.kind, span.status?.code, attributeValues(span.attributes)],
    ["put", 2, 2, { a: "b", n: 7 }],
  );
  assert.deepEqual(
    [span.traceId, span.spanId, span.parentSpanId].map((one) => Buffer.from(one)),
    [traceId, id, parentId],
  );
  assert.equal(bytes.readBigUInt64LE(bytes.length - 17), 1_797_744_226_123_456_000n);
  assert.equal(bytes.readBigUInt64LE(bytes.length - 8), 1_797_744_226_124_000_000n);
});

test("drops spans and logs once when the collector is unreachable", async () => {
  const lines: string[] = [];
  const logger = { ...silentLogger, warn: (message: string) => void lines.push(message) };
  const port = await startCollector(() => {});
  servers.pop()!.close();
  const exporter = new SpanExporter(settingsOf({ address: `127.0.0.1:${port}` }), logger);
  const span: Span = {
    traceId: Buffer.alloc(16),
    id: Buffer.alloc(8),
    parentId: Buffer.alloc(0),
    name: "x",
    kind: 1,
    startMs: 0,
    endMs: 1,
  };
  for (let i = 0; i < 2; i++) {
    exporter.add(span);
    await exporter.flush();
  }
  assert.deepEqual(lines, ["failed to export spans"]);
});

test("a write has spans from request to response, under the client's parent span", () => {
  const spans: Span[] = [];
  const tracer = new CallTracer({ add: (span) => void spans.push(span) });
  const record = (callId: number, parent: string): CallBatchReader => {
    const metadata = Buffer.from([MetadataTag.TraceParent, 0, parent.length, 0, ...Buffer.from(parent)]);
    const bare = callRecord(callId, 0, metadata);
    const view = new DataView(bare.buffer);
    // `callRecord` wrote the bytes as the message. Swap the lengths so that they are read as metadata.
    view.setUint32(16, metadata.length, true);
    view.setUint32(12, 0, true);
    const reader = new CallBatchReader();
    reader.reset(bare, bare.length);
    reader.next();
    return reader;
  };
  assert.equal(callHeaderBytes, 32);
  const [trace, span] = ["0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"];
  tracer.begin(record(7, `00-${trace}-${span}-01`));
  tracer.begin(record(8, ""));
  tracer.committed(Uint32Array.of(0, 9, 7));
  const end = { path: "/etcdserverpb.KV/Put", remote: "10.0.0.1:5", milliseconds: 5, code: 0, revision: 3 };
  tracer.end(7, end);
  tracer.end(7, end);
  assert.deepEqual(
    spans.map(({ name }) => name),
    ["etcdserverpb.KV/Put", "put", "commit", "apply"],
  );
  const [root, put, commit, apply] = spans as [Span, Span, Span, Span];
  assert.deepEqual(
    spans.map(({ traceId }) => Buffer.from(traceId).toString("hex")),
    [trace, trace, trace, trace],
  );
  assert.equal(Buffer.from(root.parentId).toString("hex"), span);
  assert.deepEqual([put.parentId, commit.parentId, apply.parentId], [root.id, put.id, put.id]);
  assert.ok(root.endMs - root.startMs === 5 && commit.endMs === apply.startMs);
  assert.deepEqual(
    [root.attributes!["rpc.response.status_code"], root.attributes!["client.address"]],
    ["OK", "10.0.0.1:5"],
  );
  spans.length = 0;
  tracer.end(8, { ...end, path: "/etcdserverpb.Maintenance/Status", code: 14 });
  assert.deepEqual([spans.length, spans[0]!.parentId.length, spans[0]!.hasFailed], [1, 0, true]);
  assert.notEqual(Buffer.from(spans[0]!.traceId).toString("hex"), trace);
});

test("OTEL_* variables set the endpoint, headers, compression, batch size and resource", async () => {
  const requests: { message: Buffer; headers: IncomingHttpHeaders }[] = [];
  const port = await startCollector((message, headers) => requests.push({ message, headers }));
  const env = {
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}`,
    OTEL_EXPORTER_OTLP_HEADERS: "overridden=yes",
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: "Authorization=Basic%20YQ==, x-tenant = blue",
    OTEL_EXPORTER_OTLP_COMPRESSION: "gzip",
    OTEL_BSP_MAX_EXPORT_BATCH_SIZE: "2",
    OTEL_RESOURCE_ATTRIBUTES: "k8s.cluster.name=a%2Cb,service.name=overridden",
    OTEL_SERVICE_NAME: "shop",
  };
  const exporter = new SpanExporter(settingsOf({}, env), silentLogger);
  const ids = { traceId: Buffer.alloc(16), id: Buffer.alloc(8), parentId: Buffer.alloc(0) };
  for (let i = 0; i < 5; i++) exporter.add({ ...ids, name: "put", kind: 2, startMs: 1, endMs: 2 });
  await exporter.close();
  const batches = requests.map(({ message }) => decodeOtlpTraceRequest(gunzipSync(message)).resourceSpans[0]!);
  assert.deepEqual(
    batches.map(({ scopeSpans }) => scopeSpans[0]!.spans.length),
    [2, 2, 1],
  );
  assert.deepEqual(attributeValues(batches[0]!.resource!.attributes), {
    "k8s.cluster.name": "a,b",
    "service.name": "shop",
  });
  const names = ["authorization", "x-tenant", "grpc-encoding", "overridden"];
  assert.deepEqual(
    names.map((name) => requests[0]!.headers[name]),
    ["Basic YQ==", "blue", "gzip", undefined],
  );
});

test("flags take precedence over OTEL_* variables, and invalid variables are logged without their values", () => {
  const warnings: unknown[] = [];
  const logger = { ...silentLogger, warn: (_: string, fields: unknown) => void warnings.push(fields) };
  const env = {
    OTEL_EXPORTER_OTLP_ENDPOINT: "http://other:1",
    OTEL_SERVICE_NAME: "other",
    OTEL_EXPORTER_OTLP_HEADERS: "a=1,secret,b=%zz,c=x%0Ay",
    OTEL_BSP_SCHEDULE_DELAY: "5s",
  };
  const { address, resource, headers, batchMs } = settingsOf({ address: "given:1", serviceName: "given" }, env, logger);
  assert.deepEqual([address, resource, headers, batchMs], ["given:1", { "service.name": "given" }, { a: "1" }, 5000]);
  const variables = ["OTEL_EXPORTER_OTLP_HEADERS", "OTEL_BSP_SCHEDULE_DELAY"];
  assert.deepEqual(
    warnings,
    variables.map((name) => ({ "environment-variable": name })),
  );
  assert.throws(() => settingsOf({}, { OTEL_SDK_DISABLED: "TRUE" }), /tracing is disabled/);
});

test("the collector's address may be a gRPC target", () => {
  const targets = ["dns:///otel:4317", "dns:otel:4317", "passthrough:///otel:4317", "dns:///otel", "dns:4317"];
  assert.deepEqual(
    targets.map((address) => settingsOf({ address }).address),
    ["otel:4317", "otel:4317", "otel:4317", "otel:443", "dns:4317"],
  );
});
