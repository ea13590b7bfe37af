/** Resolves endpoints, and opens plaintext connections to them. */
import type { Socket } from "node:net";
import { addressesOf, authorityOf, splitHostPort, type Endpoint } from "../../platform/base/index.js";

export interface Address extends Endpoint {
  /** The IP address to connect to instead of looking up the host. */
  readonly ip?: string;
}

/** Opens a TLS connection that offers HTTP/2. A failed handshake arrives as the socket's "error" event. */
export type SecureDialer = (address: Address) => Promise<Socket>;

/** Returns the options for `net.connect` or `tls.connect`. */
export function socketTarget({ host, port, path, ip }: Address): { path: string } | { host: string; port: number } {
  return path === undefined ? { host: ip ?? host, port } : { path };
}

/** Returns a candidate for each IP address that the host has now. */
export async function resolve(endpoint: Endpoint): Promise<Address[]> {
  const { host, path, isSecure } = endpoint;
  if (path === undefined) return (await addressesOf(host)).map((ip) => ({ ...endpoint, ip }));
  // A Unix socket's certificate may be for the name of its file, as etcd requires, or for localhost.
  const file = path.slice(path.lastIndexOf("/") + 1);
  const name = splitHostPort(file)?.host ?? file;
  return isSecure && name !== host ? [{ ...endpoint, host: name }, endpoint] : [endpoint];
}

/** Connects to one of the candidates that `resolve` returns. */
export async function dial(address: Address, dialSecure: SecureDialer): Promise<Socket> {
  if (address.isSecure) return dialSecure(address);
  // Loaded lazily, because loading it takes longer than many commands take to run.
  const { connect } = await import("node:net");
  return connect(socketTarget(address)).setNoDelay(true);
}

/** Returns the headers with which every gRPC request to `address` begins. */
export function grpcHeaders(address: Address, method: string): Record<string, string> {
  return {
    ":method": "POST",
    ":scheme": address.isSecure ? "https" : "http",
    ":path": method,
    ":authority": authorityOf(address),
    "content-type": "application/grpc",
    te: "trailers",
  };
}
