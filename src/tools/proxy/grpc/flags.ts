/** Flags of `etcd grpc-proxy start`, with etcd's names and defaults. */
import { durationFlag, intFlag, stringFlag, stringListFlag, boolFlag, uintFlag, type Values } from "../../cli/index.js";

export const flags = {
  "listen-addr": stringFlag("Accept client connections at this host:port", "127.0.0.1:23790"),
  "discovery-srv": stringFlag(
    "Take the endpoints from the _etcd-client-ssl and _etcd-client SRV records of this DNS domain",
  ),
  "discovery-srv-name": stringFlag(
    'Suffix of the SRV service: with "a", --discovery-srv looks up _etcd-client-ssl-a and _etcd-client-a',
  ),
  "metrics-addr": stringFlag("Also serve the metrics and health checks at this http:// or https:// URL"),
  "insecure-discovery": boolFlag("Use every endpoint that --discovery-srv finds, not only the reachable https:// ones"),
  endpoints: stringListFlag("Members to forward to, as comma-separated URLs or host:port pairs", ["127.0.0.1:2379"]),
  "endpoints-auto-sync-interval": durationFlag(
    "Replace --endpoints with the client URLs of the voting members this often. 0 means never",
    0,
    "",
  ),
  "dial-keepalive-time": durationFlag(
    "Interval between pings that detect a dead member. Raised to at least 10s; 0 disables them",
    0,
    "",
  ),
  "dial-keepalive-timeout": durationFlag(
    "Time after which the connection to a member is closed if a ping gets no response",
    20_000,
    "20s",
  ),
  "permit-without-stream": boolFlag("Has no effect in etcd-ts"),
  "advertise-client-url": stringFlag(
    "Address of this proxy in the member list that clients get. If empty, they get the cluster's members",
    "127.0.0.1:23790",
  ),
  "resolver-prefix": stringFlag(
    "Register under this key prefix, and list all proxies there as members. Requires --resolver-ttl",
  ),
  "resolver-ttl": intFlag("Seconds for which a stopped proxy stays registered under --resolver-prefix"),
  namespace: stringFlag(
    "Store the clients' keys under this prefix, which they do not see. Locks and elections are exempt",
  ),
  "enable-pprof": boolFlag("Has no effect in etcd-ts"),
  "data-dir": stringFlag("Directory in which --auto-tls keeps its certificate and key", "default.proxy"),
  "max-send-bytes": intFlag("Largest request to forward to a member, in bytes", 1_572_864),
  "max-recv-bytes": intFlag("Largest response to accept from a member, in bytes", 2 ** 31 - 1),
  "grpc-keepalive-min-time": durationFlag(
    "Disconnect clients that keep sending pings at shorter intervals than this",
    5000,
    "5s",
  ),
  "grpc-keepalive-interval": durationFlag("Idle time after which the proxy pings a client", 7_200_000, "2h0m0s"),
  "grpc-keepalive-timeout": durationFlag(
    "Time after which the connection to a client is closed if a ping gets no response",
    20_000,
    "20s",
  ),
  cert: stringFlag("PEM file with the client certificate to present to members. It must have no common name"),
  key: stringFlag("PEM file with the private key for --cert"),
  cacert: stringFlag("PEM file with the CAs that sign the members' certificates"),
  "insecure-skip-tls-verify": boolFlag(
    "Trust any certificate that a member presents. This lets an attacker impersonate the member",
  ),
  "cert-file": stringFlag("PEM file with the server certificate to present to clients, which must then use TLS"),
  "key-file": stringFlag("PEM file with the private key for --cert-file"),
  "trusted-ca-file": stringFlag("Accept only clients with a certificate from one of the CAs in this PEM file"),
  "listen-cipher-suites": stringListFlag(
    "TLS 1.2 cipher suites that clients may use, by their Go names and separated by commas. Empty allows all",
    [],
  ),
  "auto-tls": boolFlag("Serve TLS with a self-signed certificate, unless certificate files are given"),
  "client-crl-file": stringFlag("Reject the client certificates that are revoked in this DER or PEM file"),
  "self-signed-cert-validity": uintFlag("Years until the certificate that --auto-tls creates expires", 1),
  "tls-min-version": stringFlag("Oldest protocol that clients may use: TLS1.2 or TLS1.3", "TLS1.2"),
  "tls-max-version": stringFlag("Newest protocol that clients may use: TLS1.2 or TLS1.3. Empty means TLS1.3"),
  "experimental-serializable-ordering": boolFlag(
    "Never respond at a lower revision than before, even after switching to a member that lags",
  ),
  "experimental-leasing-prefix": stringFlag(
    "Serve linearizable reads from memory, by leasing keys under this prefix. All writers must use the same prefix",
  ),
  "experimental-enable-grpc-logging": boolFlag("Not supported by etcd-ts: the proxy refuses to start"),
  debug: boolFlag("Include debug messages in the log output"),
  "max-concurrent-streams": uintFlag(
    "Most calls, including watch streams, that one client connection may have in progress",
    2 ** 32 - 1,
    {
      bits: 32,
    },
  ),
};

export type GrpcProxyOptions = Values<typeof flags>;
