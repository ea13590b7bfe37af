/**
 * Logs etcd's `trace` line for a slow KV call, with etcd's operation names and details. The list of steps is always
 * empty, because the individual stages of a request are not timed.
 */
import { clockText, durationText, nowMs, type Logger } from "../platform/base/index.js";
import {
  CompactionRequestDescriptor,
  DeleteRangeRequestDescriptor,
  type MessageDescriptor,
  PutRequestDescriptor,
  RangeRequestDescriptor,
  setFields,
  txnKinds,
} from "../proto/index.js";
import type { RequestStats } from "./request-summary.js";

/** Minimum duration for which a call is traced. */
export const tracedAfterMs = 100;

type Details = readonly (readonly [string, string | number | boolean])[];

interface Trace {
  readonly operation: string;
  readonly details: Details;
}

/** Logs the trace line for a call that has just finished. */
export function logTrace(logger: Logger, stats: RequestStats): void {
  const trace = traceOf(stats);
  if (trace === undefined) return;
  const end = nowMs();
  logger.info("trace", {
    trace_id: Math.floor(Math.random() * 2 ** 31),
    operation: trace.operation,
    detail: `{${trace.details.map(([name, value]) => `${name}:${value}; `).join("")}}`,
    duration: durationText(stats.milliseconds),
    start: clockText(end - stats.milliseconds),
    end: clockText(end),
    steps: [],
    step_count: 0,
  });
}

/** As in etcd, a failed write has no trace, and a failed read has fewer details. */
function traceOf(stats: RequestStats): Trace | undefined {
  const { path, request, requestBytes, response } = stats;
  const revision = ["response_revision", response.revision] as const;
  const hasResponse = stats.responseBytes > 0;
  switch (path) {
    case "/etcdserverpb.KV/Range": {
      const { key, range_end } = textsOf(RangeRequestDescriptor, stats);
      const found: Details = hasResponse ? [["response_count", response.messages2], revision] : [];
      return { operation: "range", details: [["range_begin", key ?? ""], ["range_end", range_end ?? ""], ...found] };
    }
    case "/etcdserverpb.KV/Put": {
      if (!hasResponse) return undefined;
      const { key } = textsOf(PutRequestDescriptor, stats);
      return { operation: "put", details: [["key", key ?? ""], ["req_size", requestBytes], revision] };
    }
    case "/etcdserverpb.KV/DeleteRange": {
      if (!hasResponse) return undefined;
      const { key, range_end } = textsOf(DeleteRangeRequestDescriptor, stats);
      return {
        operation: "delete_range",
        details: [
          ["key", key ?? ""],
          ["range_end", range_end ?? ""],
        ],
      };
    }
    case "/etcdserverpb.KV/Txn": {
      const { isReadonly, hasPut } = txnKinds(request, requestBytes, response.field2 !== 0);
      const count = ["number_of_response", response.messages3] as const;
      const found: Details = hasPut ? [revision, count] : [count, revision];
      if (!hasResponse && !isReadonly) return undefined;
      return { operation: "transaction", details: [["read_only", isReadonly], ...(hasResponse ? found : [])] };
    }
    case "/etcdserverpb.KV/Compact": {
      if (!hasResponse) return undefined;
      const fields = textsOf(CompactionRequestDescriptor, stats);
      return { operation: "compact", details: [["revision", fields["revision"] ?? "0"], revision] };
    }
    default:
      return undefined;
  }
}

/** Returns the request's fields by name, with bytes fields decoded as UTF-8. A put's value is omitted. */
function textsOf(descriptor: MessageDescriptor, stats: RequestStats): Record<string, string> {
  const { request, requestBytes } = stats;
  const sent = setFields(descriptor, request, 0, requestBytes).filter(({ field }) => field.name !== "value");
  const text = (start: number, end: number): string => Buffer.from(request.subarray(start, end)).toString();
  return Object.fromEntries(
    sent.map(({ field, start, end, number }) => [
      field.name,
      field.type === "bytes" ? text(start, end) : String(number),
    ]),
  );
}
