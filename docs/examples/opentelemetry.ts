// An OpenTelemetry span for each request. It needs @opentelemetry/api and @opentelemetry/sdk-trace-base.
import { subscribe } from "node:diagnostics_channel";
import { SpanKind, SpanStatusCode, type Span } from "@opentelemetry/api";
import { BasicTracerProvider, ConsoleSpanExporter, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-base";
import { connect, optionsFromEnv, type RequestTrace } from "etcd-ts/client";

const provider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(new ConsoleSpanExporter())] });
const tracer = provider.getTracer("etcd-ts");
const spans = new WeakMap<RequestTrace, Span>();

// This runs in the caller's context, so with a context manager the span becomes a child of the active span.
subscribe("tracing:etcd-ts:request:start", (message) => {
  const request = message as RequestTrace;
  spans.set(request, tracer.startSpan(request.method.slice(1), { kind: SpanKind.CLIENT }));
});
subscribe("tracing:etcd-ts:request:asyncEnd", (message) => {
  const request = message as RequestTrace;
  const span = spans.get(request);
  if (request.error instanceof Error) span?.setStatus({ code: SpanStatusCode.ERROR, message: request.error.message });
  span?.end();
});

await using etcd = await connect(optionsFromEnv(process.env));
await etcd.get("greeting");
await etcd.put("", "an empty key is invalid").catch(() => {});
await provider.shutdown();
