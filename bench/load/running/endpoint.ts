/** Parses and resolves the endpoints given on the command line. */
import { lookup } from "node:dns/promises";
import { isIPv6 } from "node:net";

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
  const [, scheme, host, digits] = /^(?:(https?):\/\/)?(\[[0-9a-fA-F:.]+\]|[^/:\s]+):(\d+)\/?$/i.exec(text) ?? [];
  const port = Number(digits);
  if (host === undefined || port < 1 || port > 65_535) throw new Error(`--endpoints: "${text}" is not host:port`);
  return { host, port, isSecure: scheme === undefined ? hasTlsFlags : scheme.toLowerCase() === "https" };
}

/** Parses the endpoints and resolves their host names. Throws if the load generator could not tell them apart. */
export async function resolveEndpoints(texts: readonly string[], hasTlsFlags: boolean): Promise<Endpoint[]> {
  const parsed = texts.map((name) => ({ name, ...readEndpoint(name, hasTlsFlags) }));
  if (new Set(parsed.map(({ isSecure }) => isSecure)).size > 1) {
    throw new Error("--endpoints: either all endpoints or none must use TLS");
  }
  const endpoints = await Promise.all(
    parsed.map(async (endpoint) => {
      const serverName = endpoint.host.replace(/^\[|\]$/g, "");
      const { address } = await lookup(serverName);
      return { ...endpoint, host: isIPv6(address) ? `[${address}]` : address, serverName };
    }),
  );
  if (new Set(endpoints.map(({ host, port }) => `${host}:${port}`)).size < endpoints.length) {
    throw new Error("--endpoints: two endpoints have the same IP address and port");
  }
  return endpoints;
}
