/** Parses and resolves the endpoints given on the command line. */
import { networkInterfaces } from "node:os";
import { parseEndpoint, reachableAddress, tryParse, withoutZone } from "../../../src/platform/base/index.js";

export interface Endpoint {
  /** The endpoint as the user gave it. */
  readonly name: string;
  /** The IP address, in brackets if it is IPv6. */
  readonly host: string;
  readonly port: number;
  /** Whether connections use TLS. */
  readonly isSecure: boolean;
  /** The host in `name`, for which the server's certificate must be valid. */
  readonly serverName: string;
}

/**
 * Parses `host:port`, with an optional scheme `http://` or `https://`. As in etcdctl, an endpoint without a scheme uses
 * TLS if any TLS flag is set. Throws for anything else.
 */
export function readEndpoint(text: string, hasTlsFlags: boolean): Pick<Endpoint, "host" | "port" | "isSecure"> {
  // The message omits the endpoint, which may contain a password.
  if (text.includes("@")) throw new Error("--endpoints: an endpoint must not contain credentials; use --user");
  const endpoint = tryParse((given) => parseEndpoint(given, hasTlsFlags), text);
  if (!endpoint?.port || !/:\+?\d+\/?$/.test(text)) throw new Error(`--endpoints: "${text}" is not host:port`);
  return endpoint;
}

/** The load generator identifies an interface only by its index. */
function withNumericZone(ip: string): string {
  return ip.replace(/(?<=%).+/, (name) =>
    String(networkInterfaces()[name]?.find(({ scopeid }) => scopeid)?.scopeid ?? 0),
  );
}

/** Parses the endpoints and resolves their host names. Throws if the load generator could not tell them apart. */
export async function resolveEndpoints(texts: readonly string[], hasTlsFlags: boolean): Promise<Endpoint[]> {
  const parsed = texts.map((name) => ({ name, ...readEndpoint(name, hasTlsFlags) }));
  if (new Set(parsed.map(({ isSecure }) => isSecure)).size > 1) {
    throw new Error("--endpoints: either all endpoints or none must use TLS");
  }
  const endpoints = await Promise.all(
    parsed.map(async (endpoint) => {
      const ip = await reachableAddress(endpoint);
      return {
        ...endpoint,
        host: ip.includes(":") ? `[${withNumericZone(ip)}]` : ip,
        serverName: withoutZone(endpoint.host),
      };
    }),
  );
  if (new Set(endpoints.map(({ host, port }) => `${host}:${port}`)).size < endpoints.length) {
    throw new Error("--endpoints: two endpoints have the same IP address and port");
  }
  return endpoints;
}
