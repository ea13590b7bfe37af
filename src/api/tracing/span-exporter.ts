/**
 * Exports spans to an OpenTelemetry collector in batches, by OTLP over gRPC. Spans that the collector does not accept in
 * time are dropped, which is logged once per outage.
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { GrpcClient } from "../../client/index.js";
import { encodeOtlpSpan, encodeOtlpTraceRequest, type OtlpAttributeInit } from "../../proto/index.js";
import type { ExporterSettings } from "./exporter-settings.js";

export const SpanKind = { Internal: 1, Server: 2 } as const;

export interface Span {
  readonly traceId: Uint8Array;
  readonly id: Uint8Array;
  /** Empty for a root span. */
  readonly parentId: Uint8Array;
  readonly name: string;
  readonly kind: (typeof SpanKind)[keyof typeof SpanKind];
  /** Milliseconds since the Unix epoch. */
  readonly startMs: number;
  readonly endMs: number;
  readonly attributes?: Readonly<Record<string, string | number>>;
  readonly hasFailed?: boolean;
}

const exportPath = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const scopeName = "go.etcd.io/etcd";
const statusError = 2;
/** Protobuf tags of a span's start and end time (fields 7 and 8, fixed64). */
const startTag = (7 << 3) | 1;
const endTag = (8 << 3) | 1;

export class SpanExporter {
  readonly #settings: ExporterSettings;
  readonly #logger: Logger;
  readonly #client: GrpcClient;
  #waiting: Uint8Array[] = [];
  #timer: NodeJS.Timeout | null = null;
  #sending: Promise<void> | null = null;
  #hasFailed = false;

  constructor(settings: ExporterSettings, logger: Logger) {
    this.#settings = settings;
    this.#logger = logger;
    this.#client = new GrpcClient(settings.address, settings.timeoutMs, settings.tls);
  }

  add(span: Span): void {
    const { queueMax, batchMax, batchMs } = this.#settings;
    if (this.#waiting.length >= queueMax) return;
    this.#waiting.push(encodeSpan(span));
    if (this.#waiting.length >= batchMax) void this.flush();
    else this.#timer ??= setTimeout(() => void this.flush(), batchMs).unref();
  }

  /** Resolves once the queued spans are exported or dropped. */
  async flush(): Promise<void> {
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#timer = null;
    while (this.#sending !== null) await this.#sending;
    if (this.#waiting.length === 0) return;
    this.#sending = this.#send(this.#waiting.splice(0));
    await this.#sending;
  }

  async close(): Promise<void> {
    await this.flush();
    this.#client.close();
  }

  async #send(spans: readonly Uint8Array[]): Promise<void> {
    const { resource, address, headers, isGzipped, batchMax } = this.#settings;
    try {
      for (let at = 0; at < spans.length; at += batchMax) {
        const scopeSpans = [{ scope: { name: scopeName }, spans: spans.slice(at, at + batchMax) }];
        const resourceSpans = [{ resource: { attributes: attributesOf(resource) }, scopeSpans }];
        await this.#client.unary(exportPath, encodeOtlpTraceRequest({ resourceSpans }), { headers, isGzipped });
      }
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed) this.#logger.warn("failed to export spans", { address, error, spans: spans.length });
      this.#hasFailed = true;
    }
    this.#sending = null;
  }
}

function encodeSpan(span: Span): Uint8Array {
  const { traceId, id: spanId, parentId: parentSpanId, name, kind, attributes = {}, hasFailed = false } = span;
  const encoded = encodeOtlpSpan({
    traceId,
    spanId,
    parentSpanId,
    name,
    kind,
    attributes: attributesOf(attributes),
    ...(hasFailed && { status: { code: statusError } }),
  });
  const times = Buffer.alloc(18);
  times.writeUInt8(startTag, 0);
  times.writeBigUInt64LE(nanoseconds(span.startMs), 1);
  times.writeUInt8(endTag, 9);
  times.writeBigUInt64LE(nanoseconds(span.endMs), 10);
  return Buffer.concat([encoded, times]);
}

const nanoseconds = (milliseconds: number): bigint => BigInt(Math.round(milliseconds * 1000)) * 1000n;

function attributesOf(values: Readonly<Record<string, string | number>>): OtlpAttributeInit[] {
  return Object.entries(values).map(([key, value]) => ({
    key,
    value: {
      value: typeof value === "number" ? { case: "intValue", value } : { case: "stringValue", value },
    },
  }));
}
