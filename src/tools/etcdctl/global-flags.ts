/** Flags shared by several commands. */
import { durationFlag, intFlag, stringFlag, stringListFlag, boolFlag } from "../cli/index.js";

/** Flags that every command accepts. Each has an environment variable: ETCDCTL_DIAL_TIMEOUT sets --dial-timeout. */
export const globalFlags = {
  endpoints: stringListFlag("Members to connect to, as comma-separated URLs or host:port pairs", ["127.0.0.1:2379"]),
  debug: boolFlag("Print the effective value of every global flag to standard error. Passwords and tokens are masked"),
  "write-out": stringFlag(
    "Output format: simple, json, fields, table or protobuf. Not every command supports all of them",
    "simple",
    {
      short: "w",
      choices: ["fields", "json", "protobuf", "simple", "table"],
    },
  ),
  hex: boolFlag("Show keys, values and IDs in hexadecimal"),
  "dial-timeout": durationFlag("Time limit for connecting and logging in as --user", 2000, "2s"),
  "command-timeout": durationFlag(
    "Time limit for commands such as get, put and defrag. It applies to snapshot save only if it is set",
    5000,
    "5s",
  ),
  "keepalive-time": durationFlag(
    "Interval between pings that detect a dead connection. Raised to at least 10s; 0 disables them",
    2000,
    "2s",
  ),
  "keepalive-timeout": durationFlag("Time after which a connection is closed if a ping gets no response", 6000, "6s"),
  "max-request-bytes": intFlag("Largest request to send, in bytes. 0 means 2 MiB"),
  "max-recv-bytes": intFlag("Largest response to accept, in bytes. 0 means 2 GiB"),
  "insecure-transport": boolFlag(
    "Connect without TLS to endpoints that have no scheme, unless another flag configures TLS",
    true,
  ),
  "insecure-discovery": boolFlag(
    "Let --discovery-srv return http:// endpoints. If false, certificates must be valid for that domain",
    true,
  ),
  "insecure-skip-tls-verify": boolFlag(
    "Trust any certificate that a member presents. This lets an attacker impersonate the member",
  ),
  cert: stringFlag("PEM file with the client certificate to present to members"),
  key: stringFlag("PEM file with the private key for --cert"),
  cacert: stringFlag("PEM file with the CAs that sign the members' certificates, instead of the system's CAs"),
  "auth-jwt-token": stringFlag("Send this JWT with each request instead of logging in. Overrides --user"),
  user: stringFlag("Log in as this user, given as name or name:password. A missing password is prompted for"),
  password: stringFlag("Password for --user, whose whole value is then the name"),
  "discovery-srv": stringFlag(
    "Take the endpoints from the _etcd-client-ssl and _etcd-client SRV records of this DNS domain",
    "",
    { short: "d" },
  ),
  "discovery-srv-name": stringFlag(
    'Suffix of the SRV service: with "a", --discovery-srv looks up _etcd-client-ssl-a and _etcd-client-a',
  ),
};

/** The --cluster flag of `endpoint`, `defrag` and `top`. */
export const clusterFlag = { cluster: boolFlag("Address every member of the cluster, not only those in --endpoints") };

/** The flags of doctor and the console for members that do not report their timing. */
export const timingFlags = {
  "heartbeat-interval": durationFlag(
    "Heartbeat interval to compare latencies with (default: that of the etcd-ts members, or 100ms)",
    0,
    "0s",
  ),
  "election-timeout": durationFlag(
    "Election timeout to compare latencies with (default: that of the etcd-ts members, or 1s)",
    0,
    "0s",
  ),
};
