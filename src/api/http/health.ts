/**
 * Serves GET /health. It checks alarms, the leader and storage progress, then reads one key within
 * the request timeout.
 */
import { goJsonString } from "../../platform/base/index.js";
import { ErrContextDeadlineExceeded, toStatus } from "../../proto/errors/index.js";
import { AlarmType, AlarmTypeDescriptor } from "../../proto/index.js";
import { type HttpRequest, type HttpResponse, methodNotAllowed, plainError, textType } from "./exchange.js";
import { storageCheck, withdrawalCheck, type HealthChecksOptions } from "./health-checks.js";

export interface HealthOptions extends HealthChecksOptions {
  readonly requestTimeoutMs: number;
}

export class HealthHandler {
  readonly #options: HealthOptions;

  constructor(options: HealthOptions) {
    this.#options = options;
  }

  async handle(request: HttpRequest): Promise<HttpResponse> {
    const { logger, record } = this.#options;
    if (request.method !== "GET") {
      logger.warn("/health error", { "status-code": 405 });
      return methodNotAllowed();
    }
    const query = new URLSearchParams(request.query);
    const excluded = new Set(query.getAll("exclude").filter((name) => name !== ""));
    const reason = await this.#reason(excluded, query.get("serializable") === "true");
    const isHealthy = reason === undefined;
    const body = `{"health":"${isHealthy}","reason":${goJsonString(reason ?? "")}}`;
    record({ kind: "health", passed: isHealthy });
    if (!isHealthy) {
      logger.warn("/health error", { output: body, "status-code": 503 });
      return plainError(503, body);
    }
    logger.debug("/health OK", { "status-code": 200 });
    return { status: 200, headers: [textType], body };
  }

  /** Returns the reason why the member is unhealthy, or undefined if it is healthy. */
  async #reason(excluded: ReadonlySet<string>, isSerializable: boolean): Promise<string | undefined> {
    const { logger, state } = this.#options;
    for (const alarm of state().alarms) {
      const name = AlarmTypeDescriptor.byNumber.get(alarm) ?? String(alarm);
      if (excluded.has(name)) continue;
      logger.warn("serving /health false due to an alarm", { alarm: name });
      return alarm === AlarmType.NOSPACE || alarm === AlarmType.CORRUPT ? `ALARM ${name}` : "ALARM UNKNOWN";
    }
    if (state().isDiverged) {
      logger.warn("serving /health false; the member has diverged");
      return "DIVERGED";
    }
    const { withdrawal } = state();
    // The serializable form is used as a liveness probe, and a restart would not help.
    if (!isSerializable && withdrawal !== undefined && !excluded.has(withdrawalCheck)) {
      logger.warn("serving /health false; the member is withdrawn", { reason: withdrawal });
      return `WITHDRAWN:${withdrawal}`;
    }
    if (!isSerializable && !state().hasLeader) {
      logger.warn("serving /health false; no leader");
      return "RAFT NO LEADER";
    }
    const { storageStall } = state();
    if (storageStall !== undefined && !excluded.has(storageCheck)) {
      logger.warn("serving /health false; storage has stalled", { reason: storageStall });
      return `STORAGE STALLED:${storageStall}`;
    }
    return this.#readReason(isSerializable);
  }

  async #readReason(isSerializable: boolean): Promise<string | undefined> {
    const { logger, read, requestTimeoutMs } = this.#options;
    try {
      const { reply, cancel } = read(isSerializable);
      const timer = setTimeout(() => cancel(new ErrContextDeadlineExceeded()), requestTimeoutMs);
      await reply.finally(() => clearTimeout(timer));
      return undefined;
    } catch (error) {
      const { message: text } = toStatus(error);
      logger.warn("serving /health false; Range fails", { error: text });
      return `RANGE ERROR:${text}`;
    }
  }
}
