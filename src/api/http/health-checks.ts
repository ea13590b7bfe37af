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

/** A health check. Returns the reason for a failure, or undefined on success. */
type Check = (request: HttpRequest) => Promise<string | undefined> | string | undefined;
type NamedCheck = readonly [name: string, check: Check];

/** The checks of one endpoint, by name, in output order. */
interface Probe {
  readonly type: "livez" | "readyz";
  readonly checks: Readonly<Record<string, Check>>;
  /**
   * etcd-ts extensions. They are listed only while they fail, so that a healthy member's output is etcd's. They then
   * replace `checks`, whose reads might never return.
   */
  readonly preconditions?: Readonly<Record<string, () => string | undefined>>;
}

/** Returns the handlers by path. */
export function healthCheckHandlers(options: HealthChecksOptions): ReadonlyMap<string, Handler> {
  const { state } = options;
  const live = { serializable_read: readCheck(options, true) };
  const probes: Probe[] = [
    { type: "livez", checks: live },
    {
      type: "readyz",
      checks: {
        data_corruption: () => corruptionOf(state()),
        ...live,
        linearizable_read: readCheck(options, false),
        non_learner: () => (state().isLearner ? "not supported for learner" : undefined),
      },
      preconditions: { [storageCheck]: () => state().storageStall, [withdrawalCheck]: () => withdrawalOf(state()) },
    },
  ];
  const handlers = new Map<string, Handler>();
  for (const probe of probes) {
    const { type, checks, preconditions } = probe;
    const route = (path: string, select: (query: URLSearchParams) => NamedCheck[]): void =>
      void handlers.set(path, (request) => respond(options, request, { path, type, select }));
    route(`/${type}`, (query) => selectChecks(options, probe, query.getAll("exclude")));
    for (const entry of Object.entries({ ...checks, ...preconditions })) route(`/${type}/${entry[0]}`, () => [entry]);
  }
  return handlers;
}

/** Returns the checks that a request for the whole probe reports. */
function selectChecks({ logger, record, state }: HealthChecksOptions, probe: Probe, excluded: string[]): NamedCheck[] {
  const { type, checks, preconditions = {} } = probe;
  const known = ["", ...Object.keys({ ...checks, ...preconditions })];
  const unknown = [...new Set(excluded)].filter((name) => !known.includes(name)).map((name) => quoteText(name));
  if (unknown.length > 0)
    logger.warn("some health checks cannot be excluded", { "missing-health-checks": unknown.join(",") });
  const failing: NamedCheck[] = [];
  for (const [name, check] of Object.entries(preconditions)) {
    if (excluded.includes(name)) continue;
    const reason = check();
    if (reason === undefined) record({ kind: "unlisted", type, name });
    else failing.push([name, () => reason]);
  }
  const skipped = state().isServingLearner ? [...excluded, "non_learner"] : excluded;
  return failing.length > 0 ? failing : Object.entries(checks).filter(([name]) => !skipped.includes(name));
}

async function respond(
  { logger, record }: HealthChecksOptions,
  request: HttpRequest,
  { path, type, select }: { path: string; type: string; select: (query: URLSearchParams) => NamedCheck[] },
): Promise<HttpResponse> {
  if (request.method !== "GET") {
    logger.warn("Health request error", { path, "status-code": 405 });
    return methodNotAllowed();
  }
  const query = new URLSearchParams(request.query);
  let report = "";
  let status = 200;
  for (const [name, check] of select(query)) {
    const reason = await check(request);
    record({ kind: "check", type, name, passed: reason === undefined });
    report += reason === undefined ? `[+]${name} ok\n` : `[-]${name} failed: ${reason}\n`;
    if (reason !== undefined) status = 503;
  }
  const fields = { path, reason: report, "status-code": status };
  if (status !== 200) {
    logger.error("Health check error", fields);
    return plainError(status, report);
  }
  logger.debug("Health check OK", fields);
  const body = `${query.has("verbose") ? report : ""}ok\n`;
  return { status, headers: [textType, ["X-Content-Type-Options", "nosniff"]], body };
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
