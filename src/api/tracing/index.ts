/**
 * OpenTelemetry tracing of calls (--enable-distributed-tracing). None of this code runs if that flag is off.
 * Thread: main.
 *
 *   const exporter = new SpanExporter(exporterSettings(config, environment, logger), logger);
 *   const tracer = new CallTracer(exporter);
 *   tracer.begin(record);              // a call with CallFlag.Traced has started
 *   tracer.committed(callIds);         // its entry is committed and passed to the apply thread
 *   tracer.end(callId, result);        // its response has been sent
 */
export { CallTracer } from "./call-tracer.js";
export { exporterSettings } from "./exporter-settings.js";
export { SpanExporter } from "./span-exporter.js";
