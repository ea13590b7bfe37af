/** Converts peer URLs to socket addresses: a host and port, or the path of a Unix socket. */
import type { ClientRequestArgs } from "node:http";
import { parseEndpoint, parseEtcdUrl, type HostPort } from "../platform/base/index.js";

export type PeerAddress = HostPort | { readonly path: string };

/** Parses a peer URL. Throws TypeError if it is invalid. */
export function peerAddressOf(url: string): PeerAddress {
  if (url.startsWith("unix:")) {
    const path = parseEtcdUrl(url).hostname;
    if (path === "" || path.includes("\0")) throw new TypeError(`cannot connect to ${url}: invalid socket path`);
    return { path };
  }
  if (!/^https?:\/\//i.test(url)) throw new TypeError(`cannot connect to ${url}: the scheme must be http or https`);
  const { host, port } = parseEndpoint(url);
  return { host, port };
}

export const isSecureUrl = (url: string): boolean => /^https:/i.test(url);

/** Converts an address to options for Node's `http.request`. */
export function requestAddress(address: PeerAddress): Pick<ClientRequestArgs, "host" | "port" | "socketPath"> {
  return "path" in address ? { socketPath: address.path } : address;
}
