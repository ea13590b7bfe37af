/** Validates the options of `connect`, and derives those of the channel. */
import { parseEndpoint, tryParse } from "../../platform/base/index.js";
import type { ChannelOptions } from "../core/index.js";
import type { ConnectOptions } from "./api/client.js";
import { checkDuration, checkNames, checkString } from "./arguments.js";
import { credentialsOf } from "./credentials.js";

/** Long enough for etcd's own request timeout, or a failed ping, and then a retry on another member. */
const defaultTimeoutMs = 15_000;
const defaultEndpoint = "127.0.0.1:2379";
/** The interval exceeds etcd's default --grpc-keepalive-min-time of 5 s. */
const defaultKeepAlive = { everyMs: 6000, timeoutMs: 3000 };
/** The server enforces its own limit on requests. */
const messageBytesMax = 2 ** 31 - 1;
const timerMsMax = 2 ** 31 - 1;
const names = [
  "endpoints",
  "tls",
  "user",
  "token",
  "namespace",
  "timeoutMs",
  "closeTimeoutMs",
  "syncIntervalMs",
  "keepAlive",
  "onEvent",
  "signal",
];

export async function channelOptions(options: ConnectOptions): Promise<ChannelOptions> {
  checkNames("connect", options, names);
  const { endpoints = defaultEndpoint, tls, keepAlive = {} } = options;
  checkNames("keepAlive", keepAlive, ["intervalMs", "timeoutMs"]);
  const list = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
  if (!(list.length > 0)) throw new TypeError("endpoints must be a string, or an array of at least one string");
  const hasTls = tls !== undefined;
  return {
    endpoints: list.map((endpoint) => checkEndpoint(endpoint, hasTls)),
    hasTls,
    ...(await credentialsOf(options, { deadline: performance.now() + timeoutOf(options), signal: options.signal })),
    keepAlive: {
      everyMs: timerMs("keepAlive.intervalMs", keepAlive.intervalMs) ?? defaultKeepAlive.everyMs,
      timeoutMs: timerMs("keepAlive.timeoutMs", keepAlive.timeoutMs) ?? defaultKeepAlive.timeoutMs,
    },
    requestBytesMax: messageBytesMax,
    responseBytesMax: messageBytesMax,
    retry: { attemptsMax: Infinity, pauseMsMax: 500, repeatsInvalidToken: false },
  };
}

export function timeoutOf({ timeoutMs }: ConnectOptions): number {
  return checkDuration("timeoutMs", timeoutMs) ?? defaultTimeoutMs;
}

/** Checks a duration, and limits it to what a timer supports. */
export function timerMs(name: string, value: number | undefined): number | undefined {
  return value === undefined ? undefined : Math.min(checkDuration(name, value), timerMsMax);
}

/** Returns the endpoint without surrounding whitespace. Throws if it is malformed, or would bypass TLS. */
export function checkEndpoint(given: string, hasTls: boolean): string {
  const endpoint = checkString("an endpoint", given).trim();
  // Do not quote a password.
  if (/^(?!unixs?:).*@/.test(endpoint))
    throw new TypeError("an endpoint must not contain credentials; use the user option");
  const parsed = tryParse((text) => parseEndpoint(text, hasTls), endpoint);
  // A path or a query would be ignored, and a comma means that a list was not split.
  if (parsed === undefined || !/^unixs?:|^https?:\/\/[^/?#,]+\/?$|^[^/?#,]*:\+?\d+$/i.test(endpoint))
    throw new TypeError(`invalid endpoint ${JSON.stringify(given)}; expected host:port, or an http or https URL`);
  if (hasTls && !parsed.isSecure) throw new TypeError(`the endpoint ${endpoint} would ignore the tls option`);
  return endpoint;
}
