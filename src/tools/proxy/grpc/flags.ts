/** Flags of `etcd grpc-proxy start`, identical to those in etcd's etcdmain/grpc_proxy.go. */
import { durationFlag, intFlag, stringFlag, stringListFlag, boolFlag, uintFlag, type Values } from "../../cli/index.js";

export const flags = {
  "listen-addr": stringFlag("listen address", "127.0.0.1:23790"),
  "discovery-srv": stringFlag("domain name to query for SRV records describing cluster endpoints"),
  "discovery-srv-name": stringFlag("service name to query when using DNS discovery"),
  "metrics-addr": stringFlag("listen for endpoint /metrics requests on an additional interface"),
  "insecure-discovery": boolFlag("accept insecure SRV records"),
  endpoints: stringListFlag("comma separated etcd cluster endpoints", ["127.0.0.1:2379"]),
  "endpoints-auto-sync-interval": durationFlag("etcd endpoints auto sync interval (disabled by default)", 0, ""),
  "dial-keepalive-time": durationFlag("keepalive time for client(grpc-proxy) connections (default 0, disable).", 0, ""),
  "dial-keepalive-timeout": durationFlag(
    "keepalive timeout for client(grpc-proxy) connections (default 20s).",
    20_000,
    "20s",
  ),
  "permit-without-stream": boolFlag("Enable client(grpc-proxy) to send keepalive pings even with no active RPCs."),
  "advertise-client-url": stringFlag("advertise address to register (must be reachable by client)", "127.0.0.1:23790"),
  "resolver-prefix": stringFlag("prefix to use for registering proxy (must be shared with other grpc-proxy members)"),
  "resolver-ttl": intFlag("specify TTL, in seconds, when registering proxy endpoints"),
  namespace: stringFlag("string to prefix to all keys for namespacing requests"),
  "enable-pprof": boolFlag('Enable runtime profiling data via HTTP server. Address is at client URL + "/debug/pprof/"'),
  "data-dir": stringFlag("Data directory for persistent data", "default.proxy"),
  "max-send-bytes": intFlag("message send limits in bytes (default value is 1.5 MiB)", 1_572_864),
  "max-recv-bytes": intFlag("message receive limits in bytes (default value is math.MaxInt32)", 2 ** 31 - 1),
  "grpc-keepalive-min-time": durationFlag(
    "Minimum interval duration that a client should wait before pinging proxy.",
    5000,
    "5s",
  ),
  "grpc-keepalive-interval": durationFlag(
    "Frequency duration of server-to-client ping to check if a connection is alive (0 to disable).",
    7_200_000,
    "2h0m0s",
  ),
  "grpc-keepalive-timeout": durationFlag(
    "Additional duration of wait before closing a non-responsive connection (0 to disable).",
    20_000,
    "20s",
  ),
  cert: stringFlag("identify secure connections with etcd servers using this TLS certificate file"),
  key: stringFlag("identify secure connections with etcd servers using this TLS key file"),
  cacert: stringFlag("verify certificates of TLS-enabled secure etcd servers using this CA bundle"),
  "insecure-skip-tls-verify": boolFlag(
    "skip authentication of etcd server TLS certificates (CAUTION: this option should be enabled only for testing purposes)",
  ),
  "cert-file": stringFlag("identify secure connections to the proxy using this TLS certificate file"),
  "key-file": stringFlag("identify secure connections to the proxy using this TLS key file"),
  "trusted-ca-file": stringFlag("verify certificates of TLS-enabled secure proxy using this CA bundle"),
  "listen-cipher-suites": stringListFlag(
    "Comma-separated list of supported TLS cipher suites between client/proxy (empty will be auto-populated by Go).",
    [],
  ),
  "auto-tls": boolFlag("proxy TLS using generated certificates"),
  "client-crl-file": stringFlag("proxy client certificate revocation list file."),
  "self-signed-cert-validity": uintFlag("The validity period of the proxy certificates, unit is year", 1),
  "tls-min-version": stringFlag(
    "Minimum TLS version supported by grpc proxy. Possible values: TLS1.2, TLS1.3.",
    "TLS1.2",
  ),
  "tls-max-version": stringFlag(
    "Maximum TLS version supported by grpc proxy. Possible values: TLS1.2, TLS1.3 (empty defers to Go).",
  ),
  "experimental-serializable-ordering": boolFlag(
    "Ensure serializable reads have monotonically increasing store revisions across endpoints.",
  ),
  "experimental-leasing-prefix": stringFlag("leasing metadata prefix for disconnected linearized reads."),
  "experimental-enable-grpc-logging": boolFlag("logging all grpc requests and responses"),
  debug: boolFlag("Enable debug-level logging for grpc-proxy."),
  "max-concurrent-streams": uintFlag("Maximum concurrent streams that each client can open at a time.", 2 ** 32 - 1, {
    bits: 32,
  }),
};

export type GrpcProxyOptions = Values<typeof flags>;
