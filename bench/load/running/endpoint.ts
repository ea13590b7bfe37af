/** Parses and resolves the endpoints given on the command line. */
import { lookup } from "node:dns/promises";
import { isIPv6 } from "node:net";

export interface Endpoint {
  /** The endpoint as the user gave it. */
  readonly name: string;
  /** The IP address, in brackets if it is IPv6. */
  readonly host: string;
  readonly port: number;
}

/** Parses `host:port` or `http://host:port`. Throws for anything else. */
export function readEndpoint(text: string): { readonly host: string; readonly port: number } {
  if (/^https:/i.test(text)) throw new Error(`${text}: the load generator does not support TLS`);
  const [, host, digits] = /^(?:http:\/\/)?(\[[0-9a-fA-F:.]+\]|[^/:\s]+):(\d+)\/?$/i.exec(text) ?? [];
  const port = Number(digits);
  if (host === undefined || port < 1 || port > 65_535) throw new Error(`--endpoints: "${text}" is not host:port`);
  return { host, port };
}

/** Parses an endpoint and resolves its host name. */
export async function resolveEndpoint(text: string): Promise<Endpoint> {
  const { host, port } = readEndpoint(text);
  const { address } = await lookup(host.replace(/^\[|\]$/g, ""));
  return { name: text, host: isIPv6(address) ? `[${address}]` : address, port };
}
