/** Flags that more than one command has. */
import { duration, integer, text, texts, truth } from "../cli/index.js";

/** Flags of every command, each with its variable: --dial-timeout is ETCDCTL_DIAL_TIMEOUT. */
export const globalFlags = {
  endpoints: texts("gRPC endpoints", ["127.0.0.1:2379"]),
  debug: truth("enable client-side debug logging"),
  "write-out": text("set the output format (fields, json, protobuf, simple, table)", "simple", {
    short: "w",
    choices: ["fields", "json", "protobuf", "simple", "table"],
  }),
  hex: truth("print byte strings as hex encoded strings"),
  "dial-timeout": duration("dial timeout for client connections", 2000, "2s"),
  "command-timeout": duration("timeout for short running command (excluding dial timeout)", 5000, "5s"),
  "keepalive-time": duration("keepalive time for client connections", 2000, "2s"),
  "keepalive-timeout": duration("keepalive timeout for client connections", 6000, "6s"),
  "max-request-bytes": integer(
    "client-side request send limit in bytes (if 0, it defaults to 2.0 MiB (2 * 1024 * 1024).)",
  ),
  "max-recv-bytes": integer('client-side response receive limit in bytes (if 0, it defaults to "math.MaxInt32")'),
  "insecure-transport": truth("disable transport security for client connections", true),
  "insecure-discovery": truth("accept insecure SRV records describing cluster endpoints", true),
  "insecure-skip-tls-verify": truth(
    "skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)",
  ),
  cert: text("identify secure client using this TLS certificate file"),
  key: text("identify secure client using this TLS key file"),
  cacert: text("verify certificates of TLS-enabled secure servers using this CA bundle"),
  "auth-jwt-token": text(
    "JWT token used for authentication (if this option is used, --user and --password should not be set)",
  ),
  user: text("username[:password] for authentication (prompt if password is not supplied)"),
  password: text("password for authentication (if this option is used, --user option shouldn't include password)"),
  "discovery-srv": text("domain name to query for SRV records describing cluster endpoints", "", { short: "d" }),
  "discovery-srv-name": text("service name to query when using DNS discovery"),
};

/** Of `endpoint` and `defrag`. */
export const clusterFlag = { cluster: truth("use all endpoints from the cluster member list") };
