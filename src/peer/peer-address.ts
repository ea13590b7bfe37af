/** Where a member is reached: by a port, or by a unix socket. */
import type { ClientRequestArgs } from "node:http";

export type PeerAddress = { readonly host: string; readonly port: number } | { readonly path: string };

/** Throws TypeError for a URL that is none. */
export function peerAddressOf(url: string): PeerAddress {
  // A path may be relative, which is no URL's.
  if (url.startsWith("unix://")) return { path: url.slice("unix://".length) };
  const { protocol, hostname, port } = new URL(url);
  if (protocol !== "http:" && protocol !== "https:")
    throw new TypeError(`cannot connect to ${url}: the scheme must be http or https`);
  const defaultPort = protocol === "http:" ? 80 : 443;
  return { host: hostname.replace(/^\[|\]$/g, ""), port: port === "" ? defaultPort : Number(port) };
}

export const isSecureUrl = (url: string): boolean => url.startsWith("https:");

/** The address as a request of Node's has it. */
export function requestAddress(address: PeerAddress): Pick<ClientRequestArgs, "host" | "port" | "socketPath"> {
  return "path" in address ? { socketPath: address.path } : address;
}
