/** Validates the options of `connect`, and derives those of the channel. */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";
import { addressOf, socketTarget, type Address, type ChannelOptions } from "../core/index.js";
import type { ConnectOptions, TlsOptions } from "./api/client.js";
import { checkDuration, checkNames, checkString } from "./arguments.js";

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
  "syncIntervalMs",
  "keepAlive",
  "onEvent",
  "signal",
];

export async function channelOptions(options: ConnectOptions): Promise<ChannelOptions> {
  checkNames("connect", options, names);
  const { endpoints = defaultEndpoint, tls, user, token, keepAlive = {} } = options;
  checkNames("keepAlive", keepAlive, ["intervalMs", "timeoutMs"]);
  if (
    user !== undefined &&
    (checkString("user.name", user.name) === "" || checkString("user.password", user.password) === "")
  )
    throw new TypeError("the user's name and password must not be empty");
  if (token !== undefined && (user !== undefined || !/^[!-~]+$/.test(checkString("the token", token))))
    throw new TypeError("the token must be printable ASCII, and cannot be combined with a user");
  const list = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
  if (!(list.length > 0)) throw new TypeError("endpoints must be a string, or an array of at least one string");
  const hasTls = tls !== undefined;
  const secure = hasTls ? await secureOptions(tls) : {};
  return {
    endpoints: list.map((endpoint) => checkEndpoint(endpoint, hasTls)),
    hasTls,
    dialSecure: (address) => dialSecure(address, secure),
    user,
    token,
    keepAlive: {
      everyMs: timerMs("keepAlive.intervalMs", keepAlive.intervalMs) ?? defaultKeepAlive.everyMs,
      timeoutMs: timerMs("keepAlive.timeoutMs", keepAlive.timeoutMs) ?? defaultKeepAlive.timeoutMs,
    },
    requestBytesMax: messageBytesMax,
    responseBytesMax: messageBytesMax,
    retry: { attemptsMax: Infinity, pauseMsMax: 500, repeatsInvalidToken: false },
  };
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
  const { url, path } = addressOf(endpoint, hasTls);
  const hasPort = endpoint.includes("://") || /:\d+$/.test(endpoint);
  if (path === undefined && !(hasPort && /^https?:\/\/[^/@?#,]+\/?$/.test(url) && URL.canParse(url)))
    throw new TypeError(`invalid endpoint ${JSON.stringify(given)}; expected host:port, or an http or https URL`);
  if (hasTls && url.startsWith("http:")) throw new TypeError(`the endpoint ${endpoint} would ignore the tls option`);
  return endpoint;
}

/** Rejects if the certificate or the key is unusable, which would otherwise only show as a timeout. */
async function secureOptions(tls: TlsOptions): Promise<ConnectionOptions> {
  checkNames("tls", tls, ["ca", "cert", "key", "serverName", "skipVerify"]);
  if ((tls.cert === undefined) !== (tls.key === undefined))
    throw new TypeError("tls.cert and tls.key must be given together");
  const options: ConnectionOptions = {};
  for (const name of ["ca", "cert", "key"] as const) {
    const given = tls[name];
    if (given === undefined) continue;
    options[name] = typeof given === "string" ? given : Buffer.from(given).toString();
    if (!options[name].includes("-----BEGIN ")) throw new TypeError(`tls.${name} must be the contents of a PEM file`);
  }
  try {
    (await import("node:tls")).createSecureContext(options);
  } catch (cause) {
    throw new TypeError(`tls.cert and tls.key must be a certificate and its key`, {
      cause,
    });
  }
  if (tls.serverName !== undefined) options.servername = tls.serverName;
  return { ...options, rejectUnauthorized: tls.skipVerify !== true };
}

async function dialSecure(address: Address, options: ConnectionOptions): Promise<Socket> {
  const [{ connect }, { isIP }] = await Promise.all([import("node:tls"), import("node:net")]);
  const target = socketTarget(address);
  const name = "host" in target && isIP(target.host) === 0 ? { servername: target.host } : {};
  return connect({ ...target, ...name, ...options, ALPNProtocols: ["h2"] }).setNoDelay(true);
}
