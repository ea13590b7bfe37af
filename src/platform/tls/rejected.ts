/** The log line of a client that was not let in, as etcd has it. */
import type { Logger } from "../base/index.js";
import type { TlsRejected } from "../native/index.js";

/** One that has gone by itself is nobody's trouble. */
export function logRejected(logger: Logger, side: "client" | "peer", rejected: TlsRejected): void {
  const { remote, serverName, ipAddresses, dnsNames, error } = rejected;
  logger[error === "EOF" ? "debug" : "warn"](`rejected connection on ${side} endpoint`, {
    "remote-addr": remote,
    "server-name": serverName,
    ...(ipAddresses !== null && { "ip-addresses": ipAddresses, "dns-names": dnsNames }),
    error,
  });
}
