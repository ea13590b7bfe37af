/** Converts peer URLs to socket addresses: a host and port, or the path of a Unix socket. */
import type { ClientRequestArgs } from "node:http";

export type PeerAddress = { readonly host: string; readonly port: number } | { readonly path: string };

/** Parses a peer URL. Throws TypeError if it is invalid. */
export function peerAddressOf(url: string): PeerAddress {
  // Handled separately because a socket path may be relative, which a URL cannot express.
  if (url.startsWith("unix://")) return { path: url.slice("unix://".length) };
  const { protocol, hostname, port } = new URL(url);
  if (protocol !== "http:" && protocol !== "https:")
    throw new TypeError(`cannot connect to ${url}: the scheme must be http or https`);
  const defaultPort = protocol === "http:" ? 80 : 443;
  return { host: hostname.replace(/^\[|\]$/g, ""), port: port === "" ? defaultPort : Number(port) };
}

export const isSecureUrl = (url: string): boolean => url.startsWith("https:");

/** Converts an address to options for Node's `http.request`. */
export function requestAddress(address: PeerAddress): Pick<ClientRequestArgs, "host" | "port" | "socketPath"> {
  return "path" in address ? { socketPath: address.path } : address;
}
