/**
 * Traces of calls for OpenTelemetry (--enable-distributed-tracing). Nothing of it runs when that is off.
 * Thread: main.
 *
 *   const exporter = new SpanExporter(exporterSettings(config, environment, logger), logger);
 *   const tracer = new CallTracer(exporter);
 *   tracer.begin(record);              // a call with CallFlag.Traced
 *   tracer.committed(callIds);         // its entry goes to apply
 *   tracer.end(callId, facts);         // it is answered
 */
export { CallTracer } from "./call-tracer.js";
export { exporterSettings } from "./exporter-settings.js";
export { SpanExporter } from "./span-exporter.js";
