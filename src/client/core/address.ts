/** Parses endpoints, and opens plaintext connections to them. */
import type { Socket } from "node:net";

export interface Address {
  /** An http:// or https:// URL. */
  readonly url: string;
  /** The Unix socket to connect to instead of the URL's host. */
  readonly path?: string;
  /** The IP address to connect to, if the URL's host is a name. */
  readonly ip?: string;
}

/** Opens a TLS connection that offers HTTP/2. A failed handshake arrives as the socket's "error" event. */
export type SecureDialer = (address: Address) => Promise<Socket>;

/** https:// uses TLS and http:// does not. An endpoint without a scheme uses TLS if TLS options are configured. */
export function addressOf(endpoint: string, hasTls: boolean): Address {
  const unix = /^(unixs?):(?:\/\/)?(.*)$/.exec(endpoint);
  if (unix !== null) return { url: `${unix[1] === "unixs" || hasTls ? "https" : "http"}://localhost`, path: unix[2]! };
  if (endpoint.includes("://")) return { url: endpoint };
  return { url: `${hasTls ? "https" : "http"}://${endpoint}` };
}

/** Returns the options for `net.connect` or `tls.connect`. Throws if the URL is invalid. */
export function socketTarget({ url, path, ip }: Address): { path: string } | { host: string; port: number } {
  if (path !== undefined) return { path };
  const { protocol, hostname, port } = new URL(url);
  if (protocol !== "http:" && protocol !== "https:") throw new Error(`unsupported scheme in endpoint ${url}`);
  return { host: ip ?? hostname.replace(/^\[|\]$/g, ""), port: Number(port || (protocol === "https:" ? 443 : 80)) };
}

/** Returns a candidate for each IP address that the host has now. */
export async function resolve(address: Address): Promise<Address[]> {
  const target = socketTarget(address);
  if (!("host" in target) || /^[\d.]+$|:/.test(target.host)) return [address];
  const { promises, ADDRCONFIG } = await import("node:dns");
  const found = await promises.lookup(target.host, { all: true, hints: ADDRCONFIG });
  return Array.from(new Set(found.map((each) => each.address)), (ip) => ({ ...address, ip }));
}

export async function dial(address: Address, dialSecure: SecureDialer): Promise<Socket> {
  if (/^https:/i.test(address.url)) return dialSecure(address);
  // Loaded lazily, because loading it takes longer than many commands take to run.
  const { connect } = await import("node:net");
  return connect(socketTarget(address)).setNoDelay(true);
}

/** Returns the headers with which every gRPC request to `address` begins. */
export function grpcHeaders({ url }: Address, method: string): Record<string, string> {
  const { protocol, host } = new URL(url);
  return {
    ":method": "POST",
    ":scheme": protocol.slice(0, -1),
    ":path": method,
    ":authority": host,
    "content-type": "application/grpc",
    te: "trailers",
  };
}
