/**
 * Logs unary calls as etcd does. The `request stats` line is logged as a warning for calls that take at least
 * --warning-unary-request-duration, and for every call at debug level. The `trace` line is logged for KV calls that
 * take at least 100 ms. As in etcd, only KV calls have counts and request contents.
 */
import { clockText, durationText, LogSampler, nowMs, type Logger } from "../platform/base/index.js";
import type { RequestStats } from "./request-summary.js";
import { logTrace, tracedAfterMs } from "./request-trace.js";
import { isMalformed, requestText, txnOpBytes } from "../proto/index.js";

const kv = "/etcdserverpb.KV/";

interface RequestLogOptions {
  readonly logger: Logger;
  /** Whether debug logging, with one line per call, is initially enabled. */
  readonly logsDebug: boolean;
  /** --warning-unary-request-duration, milliseconds. */
  readonly slowAfterMs: number;
}

interface Counts {
  readonly requestCount: number;
  readonly requestBytes: number;
  readonly responseCount: number;
  readonly responseBytes: number;
}

/** Writes the `request stats` and `trace` log lines for completed unary calls. */
export class RequestLog {
  readonly #options: RequestLogOptions;
  readonly #sampler = new LogSampler();
  logsDebug: boolean;

  constructor(options: RequestLogOptions) {
    this.#options = options;
    this.logsDebug = options.logsDebug;
  }

  /** Minimum duration in milliseconds for which a call must be passed to `add`. */
  get thresholdMs(): number {
    return this.logsDebug ? 0 : Math.min(this.#options.slowAfterMs, tracedAfterMs);
  }

  add(stats: RequestStats): void {
    const { logger, slowAfterMs } = this.#options;
    const { logsDebug } = this;
    const isTraced = stats.milliseconds >= tracedAfterMs && stats.path.startsWith(kv);
    const logsStats = logsDebug || stats.milliseconds >= slowAfterMs;
    if (!isTraced && !logsStats) return;
    // Formatting a line costs a hundred times as much as the call, so skip lines that log sampling would drop. At debug
    // level every call is logged.
    if (!logsDebug && !this.#sampler.shouldLog("warn", "request stats")) return;
    if (isMalformed(stats.path, stats.request, stats.requestBytes)) return;
    if (isTraced) logTrace(logger, stats);
    if (logsStats) this.#logStats(stats);
  }

  #logStats(stats: RequestStats): void {
    const { logger } = this.#options;
    const { logsDebug } = this;
    const { requestCount, requestBytes, responseCount, responseBytes } = countsOf(stats);
    const isFailedTxn = stats.path === `${kv}Txn` && responseBytes === 0;
    logger[logsDebug ? "debug" : "warn"]("request stats", {
      "start time": clockText(nowMs() - stats.milliseconds),
      "time spent": durationText(stats.milliseconds),
      remote: stats.remote,
      "response type": stats.path,
      "request count": requestCount,
      "request size": requestBytes,
      "response count": responseCount,
      "response size": responseBytes,
      "request content": isFailedTxn ? "" : requestText(stats.path, stats.request, stats.requestBytes),
    });
  }
}

function countsOf(stats: RequestStats): Counts {
  const { requestBytes, responseBytes, response } = stats;
  switch (stats.path) {
    case `${kv}Range`:
      return { requestCount: 0, requestBytes, responseCount: response.field4, responseBytes };
    case `${kv}Put`:
      return { requestCount: 1, requestBytes, responseCount: 0, responseBytes };
    case `${kv}DeleteRange`:
      return { requestCount: 0, requestBytes, responseCount: response.field2, responseBytes };
    case `${kv}Txn`: {
      const isFailed = responseBytes === 0;
      const bytes = isFailed ? 0 : txnOpBytes(stats.request, requestBytes, response.field2 !== 0);
      // The executed branch has one response per op.
      return { requestCount: response.messages3, requestBytes: bytes, responseCount: 0, responseBytes };
    }
    default:
      return { requestCount: -1, requestBytes: -1, responseCount: -1, responseBytes: -1 };
  }
}
