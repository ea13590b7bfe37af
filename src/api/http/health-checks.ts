/**
 * Serves /livez and /readyz, and each of their checks at its own subpath. The response is plain
 * text, and lists every check if `?verbose` is given or one fails. The checks run in a fixed order, whereas etcd's
 * order is random.
 */
import { quoteText, type Logger } from "../../platform/base/index.js";
import { ErrContextCanceled, ErrDiverged, type EtcdError, toStatus } from "../../proto/errors/index.js";
import { AlarmType } from "../../proto/index.js";
import {
  type Handler,
  type HttpRequest,
  type HttpResponse,
  methodNotAllowed,
  plainError,
  textType,
} from "./exchange.js";
import type { ServerState } from "./server-state.js";

/** A probe's outcome, which is counted in the metrics. */
export type ProbeResult =
  | { readonly kind: "health"; readonly passed: boolean }
  /** A run of one check. `type` is "livez" or "readyz". */
  | { readonly kind: "check"; readonly type: string; readonly name: string; readonly passed: boolean }
  /** A check that is listed only while it fails has passed. */
  | { readonly kind: "unlisted"; readonly type: string; readonly name: string };

/** A health check's read in flight. `cancel` makes it fail with the given error. */
export interface HealthRead {
  readonly reply: Promise<unknown>;
  readonly cancel: (error: EtcdError) => void;
}

export interface HealthChecksOptions {
  readonly logger: Logger;
  readonly state: () => ServerState;
  /** Starts a single-key read as the member itself. */
  readonly read: (isSerializable: boolean) => HealthRead;
  readonly record: (result: ProbeResult) => void;
}

export const storageCheck = "storage_progress";
export const withdrawalCheck = "in_service";
/** /readyz lists these etcd-ts extensions only while they fail, so that a healthy member's output is etcd's. */
const extensionChecks = [storageCheck, withdrawalCheck];

/** A health check. Returns the reason for a failure, or undefined on success. */
type Check = (request: HttpRequest) => Promise<string | undefined> | string | undefined;

/** Returns the handlers by path. */
export function healthCheckHandlers(options: HealthChecksOptions): ReadonlyMap<string, Handler> {
  const { state } = options;
  const reads = {
    serializable_read: readCheck(options, true),
    linearizable_read: readCheck(options, false),
  };
  const ready = {
    data_corruption: () => corruptionOf(state()),
    ...reads,
    non_learner: () => (state().isLearner ? "not supported for learner" : undefined),
    [storageCheck]: () => state().storageStall,
    [withdrawalCheck]: () => withdrawalOf(state()),
  };
  return new Map([
    ...new CheckGroup("livez", { serializable_read: reads.serializable_read }, options).handlers(),
    ...new CheckGroup("readyz", ready, options).handlers(),
  ]);
}

function corruptionOf({ alarms, isDiverged }: ServerState): string | undefined {
  if (isDiverged) return ErrDiverged.message;
  return alarms.includes(AlarmType.CORRUPT) ? "alarm activated: CORRUPT" : undefined;
}

function withdrawalOf({ withdrawal }: ServerState): string | undefined {
  return withdrawal === undefined ? undefined : `the member is withdrawn: ${withdrawal}`;
}

function readCheck({ read, state }: HealthChecksOptions, isSerializable: boolean): Check {
  return async (request) => {
    if (!isSerializable && state().isDiverged) return ErrDiverged.message;
    try {
      const { reply, cancel } = read(isSerializable);
      request.onDisconnect(() => cancel(new ErrContextCanceled()));
      await reply;
      return undefined;
    } catch (error) {
      return toStatus(error).message;
    }
  };
}

/** The checks of one endpoint, /livez or /readyz. */
class CheckGroup {
  readonly #type: string;
  readonly #checks: Readonly<Record<string, Check>>;
  readonly #logger: Logger;
  readonly #record: HealthChecksOptions["record"];

  constructor(type: string, checks: Readonly<Record<string, Check>>, { logger, record }: HealthChecksOptions) {
    this.#type = type;
    this.#checks = checks;
    this.#logger = logger;
    this.#record = record;
  }

  handlers(): [string, Handler][] {
    const names = Object.keys(this.#checks);
    const all: Handler = (request) => this.#respond(request, `/${this.#type}`, this.#toRun(request));
    const single = names.map((name): [string, Handler] => {
      const path = `/${this.#type}/${name}`;
      return [path, (request) => this.#respond(request, path, [name])];
    });
    return [[`/${this.#type}`, all], ...single];
  }

  /**
   * Returns the checks to run. While extension checks fail, only they run, because the reads of the others
   * might never return.
   */
  #toRun(request: HttpRequest): string[] {
    const wanted = this.#wanted(request);
    const failing: string[] = [];
    for (const name of extensionChecks) {
      if (!wanted.includes(name)) continue;
      if (this.#checks[name]!(request) !== undefined) failing.push(name);
      else this.#record({ kind: "unlisted", type: this.#type, name });
    }
    return failing.length > 0 ? failing : wanted.filter((name) => !extensionChecks.includes(name));
  }

  /** Returns the checks that the request does not exclude. */
  #wanted(request: HttpRequest): string[] {
    const excluded = new Set(new URLSearchParams(request.query).getAll("exclude").filter((name) => name !== ""));
    const wanted = Object.keys(this.#checks).filter((name) => !excluded.delete(name));
    if (excluded.size > 0 && request.method === "GET") {
      this.#logger.warn("some health checks cannot be excluded", {
        "missing-health-checks": [...excluded].map(quoteText).join(","),
      });
    }
    return wanted;
  }

  async #respond(request: HttpRequest, path: string, names: readonly string[]): Promise<HttpResponse> {
    if (request.method !== "GET") {
      this.#logger.warn("Health request error", { path, "status-code": 405 });
      return methodNotAllowed();
    }
    const { reason, isHealthy } = await this.#run(request, names);
    if (!isHealthy) {
      this.#logger.error("Health check error", { path, reason, "status-code": 503 });
      return plainError(503, reason);
    }
    this.#logger.debug("Health check OK", { path, reason, "status-code": 200 });
    const isVerbose = new URLSearchParams(request.query).has("verbose");
    const headers = [textType, ["X-Content-Type-Options", "nosniff"]] as const;
    return { status: 200, headers, body: `${isVerbose ? reason : ""}ok\n` };
  }

  /** Runs the checks one after another. */
  async #run(request: HttpRequest, names: readonly string[]): Promise<{ reason: string; isHealthy: boolean }> {
    let reason = "";
    let isHealthy = true;
    for (const name of names) {
      const failure = await this.#checks[name]!(request);
      this.#record({ kind: "check", type: this.#type, name, passed: failure === undefined });
      if (failure === undefined) reason += `[+]${name} ok\n`;
      else {
        reason += `[-]${name} failed: ${failure}\n`;
        isHealthy = false;
      }
    }
    return { reason, isHealthy };
  }
}
