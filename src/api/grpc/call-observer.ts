/**
 * Reports calls to the tracer and the slow-request log.
 *
 * Thread: main.
 */
import { type CallBatchReader, CallFlag } from "../../platform/native/index.js";
import { readSlowRecord } from "../request-summary.js";
import type { RequestLog } from "../request-stats.js";
import type { CallTracer } from "../tracing/index.js";
import type { Connections } from "./connections.js";
import { servedMethods } from "./methods.js";

export interface CallObserverOptions {
  readonly requestLog: RequestLog;
  /** Null if tracing is disabled. */
  readonly tracer: CallTracer | null;
}

export class CallObserver {
  readonly #connections: Connections;
  readonly #requestLog: RequestLog;
  readonly #tracer: CallTracer | null;

  constructor(connections: Connections, { requestLog, tracer }: CallObserverOptions) {
    this.#connections = connections;
    this.#requestLog = requestLog;
    this.#tracer = tracer;
  }

  started(record: CallBatchReader): void {
    if ((record.flags & CallFlag.Traced) !== 0) this.#tracer?.begin(record);
  }

  /** Handles the summary that the edge sends after it has responded to a slow or traced call. */
  finished(record: CallBatchReader): void {
    const remote = this.#connections.of(record.connectionId).address;
    const { path } = servedMethods[record.method]!;
    const { code, ...stats } = readSlowRecord(record);
    if ((record.flags & CallFlag.Traced) !== 0) {
      const { milliseconds, response } = stats;
      this.#tracer?.end(record.callId, { path, remote, milliseconds, code, revision: response.revision });
    }
    this.#requestLog.add({ ...stats, remote, path });
  }
}
