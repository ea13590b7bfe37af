/** Flags shared by several commands. */
import { durationFlag, intFlag, stringFlag, stringListFlag, boolFlag } from "../cli/index.js";

/** Flags that every command accepts. Each has an environment variable: ETCDCTL_DIAL_TIMEOUT sets --dial-timeout. */
export const globalFlags = {
  endpoints: stringListFlag("gRPC endpoints", ["127.0.0.1:2379"]),
  debug: boolFlag("enable client-side debug logging"),
  "write-out": stringFlag("set the output format (fields, json, protobuf, simple, table)", "simple", {
    short: "w",
    choices: ["fields", "json", "protobuf", "simple", "table"],
  }),
  hex: boolFlag("print byte strings as hex encoded strings"),
  "dial-timeout": durationFlag("dial timeout for client connections", 2000, "2s"),
  "command-timeout": durationFlag("timeout for short running command (excluding dial timeout)", 5000, "5s"),
  "keepalive-time": durationFlag("keepalive time for client connections", 2000, "2s"),
  "keepalive-timeout": durationFlag("keepalive timeout for client connections", 6000, "6s"),
  "max-request-bytes": intFlag(
    "client-side request send limit in bytes (if 0, it defaults to 2.0 MiB (2 * 1024 * 1024).)",
  ),
  "max-recv-bytes": intFlag('client-side response receive limit in bytes (if 0, it defaults to "math.MaxInt32")'),
  "insecure-transport": boolFlag("disable transport security for client connections", true),
  "insecure-discovery": boolFlag("accept insecure SRV records describing cluster endpoints", true),
  "insecure-skip-tls-verify": boolFlag(
    "skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)",
  ),
  cert: stringFlag("identify secure client using this TLS certificate file"),
  key: stringFlag("identify secure client using this TLS key file"),
  cacert: stringFlag("verify certificates of TLS-enabled secure servers using this CA bundle"),
  "auth-jwt-token": stringFlag(
    "JWT token used for authentication (if this option is used, --user and --password should not be set)",
  ),
  user: stringFlag("username[:password] for authentication (prompt if password is not supplied)"),
  password: stringFlag(
    "password for authentication (if this option is used, --user option shouldn't include password)",
  ),
  "discovery-srv": stringFlag("domain name to query for SRV records describing cluster endpoints", "", { short: "d" }),
  "discovery-srv-name": stringFlag("service name to query when using DNS discovery"),
};

/** The --cluster flag of `endpoint`, `defrag` and `top`. */
export const clusterFlag = { cluster: boolFlag("use all endpoints from the cluster member list") };
