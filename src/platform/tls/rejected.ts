/** Logs rejected TLS connections in etcd's format. */
import type { Logger } from "../base/index.js";
import type { TlsRejected } from "../native/index.js";

/** Logs a warning, or only a debug line if the client simply disconnected. */
export function logRejected(logger: Logger, side: "client" | "peer", rejected: TlsRejected): void {
  const { remote, serverName, ipAddresses, dnsNames, error } = rejected;
  logger[error === "EOF" ? "debug" : "warn"](`rejected connection on ${side} endpoint`, {
    "remote-addr": remote,
    "server-name": serverName,
    ...(ipAddresses !== null && { "ip-addresses": ipAddresses, "dns-names": dnsNames }),
    error,
  });
}
