/**
 * Settings of the span exporter, from the tracing flags and OpenTelemetry's standard environment variables.
 * A flag that differs from its default takes precedence. As the specification requires, an invalid variable is logged
 * and ignored. Invalid values are not logged, because headers usually hold credentials.
 */
import { readFileSync } from "node:fs";
import { endpointUrl, openErrorText, type Environment, type Logger } from "../../platform/base/index.js";
import { options, type Config } from "../../platform/config/index.js";

export interface ExporterSettings {
  /** host:port, or an http or https URL. */
  readonly address: string;
  /** Contents of PEM files, for an https address. */
  readonly tls: { readonly ca?: Buffer; readonly cert?: Buffer; readonly key?: Buffer };
  readonly resource: Readonly<Record<string, string>>;
  readonly headers: Readonly<Record<string, string>>;
  readonly isGzipped: boolean;
  readonly timeoutMs: number;
  /** Maximum number of spans that wait for export; further ones are dropped. */
  readonly queueMax: number;
  readonly batchMax: number;
  readonly batchMs: number;
}

type TracingConfig = Pick<
  Config,
  "distributedTracingAddress" | "distributedTracingServiceName" | "distributedTracingInstanceId"
>;

/** Null if OTEL_SDK_DISABLED turns tracing off. */
export function exporterSettings(config: TracingConfig, env: Environment, logger: Logger): ExporterSettings | null {
  if (env["OTEL_SDK_DISABLED"]?.toLowerCase() === "true") return null;
  const variables = new Variables(env, logger);
  /** The variable for traces takes precedence over the one for all signals. */
  const otlp = (name: string): string =>
    env[`OTEL_EXPORTER_OTLP_TRACES_${name}`] ? `OTEL_EXPORTER_OTLP_TRACES_${name}` : `OTEL_EXPORTER_OTLP_${name}`;
  const { distributedTracingAddress: address } = config;
  const isDefaultAddress = address === options["distributed-tracing-address"].default;
  const target = withoutResolver((isDefaultAddress && env[otlp("ENDPOINT")]) || address);
  const pemVariables = { ca: otlp("CERTIFICATE"), cert: otlp("CLIENT_CERTIFICATE"), key: otlp("CLIENT_KEY") };
  const pemFiles = Object.entries(pemVariables).filter(([, variable]) => env[variable]);
  return {
    // As in etcd, naming a certificate turns TLS on.
    address: pemFiles.length > 0 ? endpointUrl(target, true) : target,
    tls: Object.fromEntries(pemFiles.map(([name, variable]) => [name, variables.file(variable)])),
    resource: resourceOf(config, env, variables.pairs("OTEL_RESOURCE_ATTRIBUTES", Boolean)),
    headers: variables.pairs(otlp("HEADERS"), (name, value) => /^[\w.-]+$/.test(name) && /^[ -~]*$/.test(value)),
    isGzipped: env[otlp("COMPRESSION")] === "gzip",
    timeoutMs: variables.positive(otlp("TIMEOUT"), 10_000),
    queueMax: variables.positive("OTEL_BSP_MAX_QUEUE_SIZE", 2048),
    batchMax: variables.positive("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512),
    batchMs: variables.positive("OTEL_BSP_SCHEDULE_DELAY", 5000),
  };
}

/** Reduces gRPC's target syntax, such as dns:///host:port, to host:port. As in gRPC, the default port is 443. */
function withoutResolver(address: string): string {
  const target = /^(?:dns|passthrough):(?:\/\/\/|(?!\/|\d+$))(.+)$/.exec(address)?.[1];
  if (target === undefined) return address;
  return /:\d+$/.test(target) ? target : `${target}:443`;
}

function resourceOf(
  config: TracingConfig,
  env: Environment,
  attributes: Record<string, string>,
): Record<string, string> {
  const { distributedTracingServiceName: name, distributedTracingInstanceId: instanceId } = config;
  const isDefaultName = name === options["distributed-tracing-service-name"].default;
  return {
    ...attributes,
    "service.name": (isDefaultName && (env["OTEL_SERVICE_NAME"] || attributes["service.name"])) || name,
    ...(instanceId !== "" && { "service.instance.id": instanceId }),
  };
}

class Variables {
  readonly #env: Environment;
  readonly #logger: Logger;

  constructor(env: Environment, logger: Logger) {
    this.#env = env;
    this.#logger = logger;
  }

  positive(variable: string, otherwise: number): number {
    const text = this.#env[variable]?.trim() ?? "";
    if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
    if (text !== "") this.#warn(variable);
    return otherwise;
  }

  /** An unreadable file counts as empty, so that exports fail instead of falling back to other credentials. */
  file(variable: string): Buffer {
    const path = this.#env[variable]!;
    try {
      return readFileSync(path);
    } catch (error) {
      const fields = { "environment-variable": variable, error: openErrorText(path, error) };
      this.#logger.warn("failed to read a TLS file for tracing", fields);
      return Buffer.alloc(0);
    }
  }

  /** Reads `name=value,name=value`, with percent-encoded values. */
  pairs(variable: string, isValid: (name: string, value: string) => boolean): Record<string, string> {
    const items = (this.#env[variable] ?? "").split(",").filter((item) => item.trim() !== "");
    const pairs = items.flatMap((item) => {
      const pair = parsePair(item);
      return pair !== null && isValid(...pair) ? [pair] : [];
    });
    if (pairs.length < items.length) this.#warn(variable);
    return Object.fromEntries(pairs);
  }

  #warn(variable: string): void {
    this.#logger.warn("ignored an invalid value in an OpenTelemetry variable", { "environment-variable": variable });
  }
}

function parsePair(item: string): [name: string, value: string] | null {
  const equals = item.indexOf("=");
  try {
    return equals === -1 ? null : [item.slice(0, equals).trim(), decodeURIComponent(item.slice(equals + 1).trim())];
  } catch {
    return null;
  }
}
