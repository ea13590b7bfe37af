/**
 * All options in one table: flag, ETCD_ variable, YAML key, default and help come from here.
 * Names, defaults and meanings are etcd's; durations are in milliseconds inside.
 */
import { featureGates } from "./feature-gates.js";
import {
  boolean,
  choice,
  duration,
  extensionList,
  integer,
  list,
  logLevel,
  milliseconds,
  origins,
  period,
  set,
  text,
  urls,
  yamlSet,
} from "./kinds.js";
import { parseUrls } from "./go-url.js";

/** Of connections to the discovery service. */
const discoveryKeepalive = {
  section: "clustering",
  noEffect: "each request to the discovery service has a time limit of its own",
  help: "Pings to the discovery service.",
} as const;

const discoveryOptions = {
  "discovery-token": text({
    section: "clustering",
    default: "",
    yaml: ["discovery-config", "token"],
    help: "Token by which the members of a new cluster find each other at --discovery-endpoints.",
  }),
  "discovery-endpoints": list({
    section: "clustering",
    default: [],
    yaml: ["discovery-config", "endpoints"],
    help: "Client URLs of the etcd cluster that serves as the discovery service.",
  }),
  "discovery-dial-timeout": duration({
    section: "clustering",
    help: "How long a login at the discovery service may take.",
    default: 2000,
    yaml: ["discovery-config", "dial-timeout"],
  }),
  "discovery-request-timeout": duration({
    section: "clustering",
    help: "How long the discovery service may take for an answer.",
    default: 5000,
    yaml: ["discovery-config", "request-timeout"],
  }),
  "discovery-keepalive-time": duration({
    ...discoveryKeepalive,
    default: 2000,
    yaml: ["discovery-config", "keepalive-time"],
  }),
  "discovery-keepalive-timeout": duration({
    ...discoveryKeepalive,
    default: 6000,
    yaml: ["discovery-config", "keepalive-timeout"],
  }),
  "discovery-insecure-transport": boolean({
    section: "clustering",
    help: "Endpoints of the discovery service without http:// or https:// are dialled without TLS.",
    default: true,
    yaml: ["discovery-config", "secure", "insecure-transport"],
  }),
  "discovery-insecure-skip-tls-verify": boolean({
    section: "clustering",
    help: "Take any certificate of the discovery service for good.",
    default: false,
    yaml: ["discovery-config", "secure", "insecure-skip-tls-verify"],
  }),
  "discovery-cert": text({
    section: "clustering",
    help: "Certificate shown to the discovery service, for https:// endpoints.",
    default: "",
    yaml: ["discovery-config", "secure", "cert"],
  }),
  "discovery-key": text({
    section: "clustering",
    help: "Key of --discovery-cert.",
    default: "",
    yaml: ["discovery-config", "secure", "key"],
  }),
  "discovery-cacert": text({
    section: "clustering",
    help: "CAs of the discovery service's certificate; the system's when not given.",
    default: "",
    yaml: ["discovery-config", "secure", "cacert"],
  }),
  "discovery-user": text({
    section: "clustering",
    help: "User of the discovery service.",
    default: "",
    yaml: ["discovery-config", "auth", "username"],
  }),
  "discovery-password": text({
    section: "clustering",
    help: "Password of --discovery-user.",
    secret: true,
    default: "",
    yaml: ["discovery-config", "auth", "password"],
  }),
  "discovery-fallback": choice({
    section: "clustering",
    noEffect: "exit is all that etcd does, too",
    help: "What a member does that cannot be discovered.",
    default: "exit",
    values: ["exit", "proxy"],
    yaml: [],
  }),
  "discovery-srv": text({
    section: "clustering",
    default: "",
    help: "DNS domain whose SRV records name the members of a new cluster.",
  }),
  "discovery-srv-name": text({
    section: "clustering",
    default: "",
    help: "Suffix of the SRV records' service name, for several clusters in one domain.",
  }),
} as const;

/** What a cluster's members must agree on has `scope: "cluster"`; what may be asked for and changes nothing has `noEffect`,
 * with the reason. */
export const options = {
  // Member
  name: text({
    section: "member",
    default: "default",
    help: "This member's name for people; it must stand in --initial-cluster.",
  }),
  "data-dir": text({
    section: "member",
    default: "",
    help: "Folder of this member's data; ${name}.etcd when not given.",
  }),
  "wal-dir": text({
    section: "member",
    default: "",
    help: "Folder of the write-ahead log alone, e.g. on a disk of its own.",
  }),
  "adopt-etcd-data-dir": boolean({
    section: "member",
    default: true,
    help: "Convert a data directory in etcd's format at startup. If false, exit instead. (etcd-ts extension)",
  }),
  "snapshot-count": integer({
    section: "member",
    default: 10000,
    help: "Applied entries between two snapshots of the Raft log; 0 for the default.",
  }),
  "snapshot-catchup-entries": integer({
    section: "member",
    default: 5000,
    help: "Entries kept in the log behind a snapshot, for slow followers.",
  }),
  "heartbeat-interval": milliseconds({
    section: "member",
    scope: "cluster",
    default: 100,
    help: "Time between a leader's heartbeats, in milliseconds.",
  }),
  "election-timeout": milliseconds({
    section: "member",
    scope: "cluster",
    default: 1000,
    help: "Time without a leader before an election, in milliseconds; at least 5 heartbeats, at most 50000.",
  }),
  "initial-election-tick-advance": boolean({
    section: "member",
    default: true,
    help: "Shorten the first election timeout after a start.",
  }),
  "listen-peer-urls": urls({
    section: "member",
    default: parseUrls("http://localhost:2380"),
    help: "URLs to listen on for other members.",
  }),
  "listen-client-urls": urls({
    section: "member",
    default: parseUrls("http://localhost:2379"),
    help: "URLs to listen on for clients: gRPC, and HTTP unless --listen-client-http-urls is given.",
  }),
  "listen-client-http-urls": urls({
    section: "member",
    default: [],
    help: "URLs to listen on for HTTP alone; --listen-client-urls then serves gRPC alone.",
  }),
  "max-snapshots": integer({
    section: "member",
    noEffect: "the database itself is the snapshot, and no other is kept",
    default: 5,
    help: "Snapshot files to keep; 0 keeps all. Deprecated by etcd 3.6.",
  }),
  "max-wals": integer({
    section: "member",
    noEffect: "a part of the log goes as soon as nothing needs it",
    default: 5,
    help: "Log files to keep; 0 keeps all.",
  }),
  "memory-mlock": boolean({
    section: "member",
    default: false,
    help: "Keep the database's pages in RAM.",
  }),
  "quota-backend-bytes": integer({
    section: "member",
    go: "int64",
    default: 0,
    help: "Size of the database, in bytes, at which writes are refused; 0 for 2 GiB, negative for none.",
  }),
  "backend-bbolt-freelist-type": text({
    section: "member",
    noEffect: "the database is LMDB",
    default: "map",
    help: "How bbolt keeps its free pages: map or array.",
  }),
  "backend-batch-interval": duration({
    section: "member",
    default: 0,
    help: "Longest time between two commits of the database; 0 for 100ms.",
  }),
  "backend-batch-limit": integer({
    section: "member",
    go: "int64",
    default: 0,
    help: "Most changes in one commit of the database; 0 for 10000.",
  }),
  "backend-compression": boolean({
    section: "member",
    default: false,
    help: "Compress newly written values in the database. (etcd-ts extension)",
  }),
  "max-txn-ops": integer({ section: "member", default: 128, help: "Most operations in each list of a transaction." }),
  "max-request-bytes": integer({
    section: "member",
    default: 1572864,
    help: "Largest request that the server takes, in bytes.",
  }),
  "max-concurrent-streams": integer({
    section: "member",
    go: "uint32",
    default: 4294967295,
    help: "Most HTTP/2 streams a client connection.",
  }),
  "prefix-rates": extensionList({
    section: "member",
    default: [],
    help: "Maximum key-value requests per second by key prefix, such as /shop/=100. Further requests wait. (etcd-ts extension)",
  }),
  "user-rates": extensionList({
    section: "member",
    default: [],
    help: "Maximum key-value requests per second by user, such as alice=100. Further requests wait. (etcd-ts extension)",
  }),
  "grpc-keepalive-min-time": duration({
    section: "member",
    default: 5000,
    help: "Shortest time a client must wait between two pings.",
  }),
  "grpc-keepalive-interval": duration({
    section: "member",
    default: 7_200_000,
    help: "Time after which the server pings a silent client; with 0 here or in --grpc-keepalive-timeout, both have their defaults.",
  }),
  "grpc-keepalive-timeout": duration({
    section: "member",
    default: 20_000,
    help: "Time that the server waits for the answer to its ping.",
  }),
  "socket-reuse-port": boolean({
    section: "member",
    default: false,
    yaml: ["socket-options", "reuse-port"],
    help: "Set SO_REUSEPORT on listeners for clients.",
  }),
  "socket-reuse-address": boolean({
    section: "member",
    noEffect: "it is always set",
    default: false,
    yaml: ["socket-options", "reuse-address"],
    help: "Set SO_REUSEADDR on listeners.",
  }),
  "enable-grpc-gateway": boolean({ section: "member", default: true, help: "Serve JSON over HTTP below /v3/." }),
  "raft-read-timeout": duration({
    section: "member",
    yaml: [],
    default: 5000,
    help: "Read timeout of connections between members, at least 5s.",
  }),
  "raft-write-timeout": duration({
    section: "member",
    yaml: [],
    noEffect: "a member that takes nothing is noticed by its silence, after --raft-read-timeout",
    default: 5000,
    help: "Write timeout of connections between members, at least 5s.",
  }),
  "feature-gates": featureGates({
    section: "member",
    default: "",
    help: "Features to switch, as Name=true,Other=false.",
  }),

  // Clustering
  "initial-advertise-peer-urls": urls({
    section: "clustering",
    default: parseUrls("http://localhost:2380"),
    help: "This member's peer URLs as told to the others.",
  }),
  "initial-cluster": text({
    section: "clustering",
    default: "",
    help: "The members of a new cluster as name=URL pairs; ${name}=http://localhost:2380 when not given.",
  }),
  "initial-cluster-state": choice({
    section: "clustering",
    default: "new",
    values: ["new", "existing"],
    help: "new: make a cluster; existing: join one.",
  }),
  "initial-cluster-token": text({
    section: "clustering",
    scope: "cluster",
    default: "etcd-cluster",
    help: "Sets clusters apart that have equal members.",
  }),
  "advertise-client-urls": urls({
    section: "clustering",
    default: parseUrls("http://localhost:2379"),
    help: "This member's client URLs as told to the others and to clients.",
  }),
  ...discoveryOptions,
  "strict-reconfig-check": boolean({
    section: "clustering",
    default: true,
    help: "Refuse changes of membership that would lose the quorum.",
  }),
  "rejoin-after-loss": boolean({
    section: "clustering",
    default: false,
    help: "If this member has lost its WAL or all its data, remove it from the cluster and rejoin as a new member. (etcd-ts extension)",
  }),
  "pre-vote": boolean({
    section: "clustering",
    scope: "cluster",
    default: true,
    help: "Ask for votes before an election, so that a member that returns does not disturb.",
  }),
  "auto-compaction-mode": text({
    section: "clustering",
    default: "periodic",
    help: "How --auto-compaction-retention is meant: periodic or revision.",
  }),
  "auto-compaction-retention": text({
    section: "clustering",
    default: "0",
    help: "History to keep: a time, or a count of revisions; 0 for all.",
  }),
  "v2-deprecation": choice({
    section: "clustering",
    yaml: [],
    noEffect: "etcd leaves it aside, too",
    default: "write-only",
    values: ["write-only", "write-only-skip-check", "write-only-drop-data", "gone"],
    refusal: (value) => `invalid value ${JSON.stringify(value)}`,
    help: "What is left of the v2 store.",
  }),

  // Security
  "cert-file": text({
    section: "security",
    yaml: ["client-transport-security", "cert-file"],
    default: "",
    help: "Certificate that clients of https:// URLs are shown, and those above it.",
  }),
  "key-file": text({
    section: "security",
    yaml: ["client-transport-security", "key-file"],
    default: "",
    help: "Key of --cert-file.",
  }),
  "client-cert-file": text({
    section: "security",
    yaml: ["client-transport-security", "client-cert-file"],
    default: "",
    help: "Certificate that this member shows where it is a client of others, if it is not the same.",
  }),
  "client-key-file": text({
    section: "security",
    yaml: ["client-transport-security", "client-key-file"],
    default: "",
    help: "Key of --client-cert-file.",
  }),
  "trusted-ca-file": text({
    section: "security",
    yaml: ["client-transport-security", "trusted-ca-file"],
    default: "",
    help: "CAs of clients' certificates; clients must then show one.",
  }),
  "client-cert-auth": boolean({
    section: "security",
    yaml: ["client-transport-security", "client-cert-auth"],
    default: false,
    help: "Clients must show a certificate, and its common name may be a user's.",
  }),
  "client-crl-file": text({
    section: "security",
    yaml: [],
    default: "",
    help: "Revoked client certificates: a list in DER or PEM.",
  }),
  "client-cert-allowed-hostname": list({
    section: "security",
    yaml: ["client-transport-security", "allowed-hostname"],
    default: [],
    help: "Names of which a client's certificate must have one.",
  }),
  "client-cert-allowed-cn": list({
    section: "security",
    yaml: ["client-transport-security", "allowed-cn"],
    default: [],
    help: "Accept only client certificates with one of these common names. etcd has this setting only in its configuration file. (etcd-ts extension)",
  }),
  "client-skip-client-san-verification": boolean({
    section: "security",
    yaml: ["client-transport-security", "skip-client-san-verification"],
    default: false,
    help: "On --listen-metrics-urls, do not require a client's certificate to name the host that it connects from. etcd has this setting only in its configuration file. (etcd-ts extension)",
  }),
  "auto-tls": boolean({
    section: "security",
    yaml: ["client-transport-security", "auto-tls"],
    default: false,
    help: "Make a certificate for https:// URLs, in the data folder.",
  }),
  "peer-cert-file": text({
    section: "security",
    yaml: ["peer-transport-security", "cert-file"],
    default: "",
    help: "Certificate that other members are shown.",
  }),
  "peer-key-file": text({
    section: "security",
    yaml: ["peer-transport-security", "key-file"],
    default: "",
    help: "Key of --peer-cert-file.",
  }),
  "peer-client-cert-file": text({
    section: "security",
    yaml: ["peer-transport-security", "client-cert-file"],
    default: "",
    help: "Certificate shown to members that this one dials, if it is not the same.",
  }),
  "peer-client-key-file": text({
    section: "security",
    yaml: ["peer-transport-security", "client-key-file"],
    default: "",
    help: "Key of --peer-client-cert-file.",
  }),
  "peer-trusted-ca-file": text({
    section: "security",
    yaml: ["peer-transport-security", "trusted-ca-file"],
    default: "",
    help: "CAs of members' certificates; members must then show one.",
  }),
  "peer-client-cert-auth": boolean({
    section: "security",
    yaml: ["peer-transport-security", "client-cert-auth"],
    default: false,
    help: "Members must show a certificate.",
  }),
  "peer-auto-tls": boolean({
    section: "security",
    yaml: ["peer-transport-security", "auto-tls"],
    default: false,
    help: "Make a certificate for https:// peer URLs, in the data folder.",
  }),
  "peer-crl-file": text({
    section: "security",
    yaml: [],
    default: "",
    help: "Revoked members' certificates: a list in DER or PEM.",
  }),
  "peer-cert-allowed-cn": list({
    section: "security",
    yaml: ["peer-transport-security", "allowed-cn"],
    default: [],
    help: "Common names of which a member's certificate must have one.",
  }),
  "peer-cert-allowed-hostname": list({
    section: "security",
    yaml: ["peer-transport-security", "allowed-hostname"],
    default: [],
    help: "Names of which a member's certificate must have one.",
  }),
  "peer-skip-client-san-verification": boolean({
    section: "security",
    yaml: ["peer-transport-security", "skip-client-san-verification"],
    default: false,
    help: "A member's certificate need not name the host that it comes from.",
  }),
  "self-signed-cert-validity": integer({
    section: "security",
    default: 1,
    help: "Years that certificates of --auto-tls and --peer-auto-tls are good for.",
  }),
  "cipher-suites": list({
    section: "security",
    default: [],
    help: "TLS cipher suites, by Go's names.",
  }),
  "tls-min-version": text({
    section: "security",
    default: "TLS1.2",
    help: "Lowest TLS version: TLS1.2 or TLS1.3.",
  }),
  "tls-max-version": text({
    section: "security",
    default: "",
    help: "Highest TLS version; empty for the newest.",
  }),
  cors: origins({
    section: "security",
    default: ["*"],
    help: "Origins that browsers may call from.",
  }),
  "host-whitelist": set({
    section: "security",
    default: ["*"],
    help: "Host names that HTTP requests may ask for on listeners without TLS.",
  }),

  // Auth
  "auth-token": text({ section: "auth", default: "simple", help: "Kind of token and its options." }),
  "bcrypt-cost": integer({ section: "auth", default: 10, help: "Cost of hashing a password." }),
  "auth-token-ttl": integer({ section: "auth", default: 300, help: "Life of an unused simple token, in seconds." }),

  // Monitoring, logging, tracing
  "listen-metrics-urls": urls({
    section: "monitoring",
    default: [],
    help: "Further URLs for /metrics and the health checks.",
  }),
  "enable-pprof": boolean({
    section: "monitoring",
    default: false,
    help: "Serve profiles below /debug/pprof/ to clients, for `go tool pprof`; --log-level debug does so, too.",
  }),
  metrics: text({ section: "monitoring", default: "basic", help: "basic, or extensive for histograms of every RPC." }),
  logger: text({ section: "logging", default: "zap", help: "The form of log lines; only zap's." }),
  "log-outputs": yamlSet({
    section: "logging",
    default: ["default"],
    help: "stderr, stdout, paths of files, or systemd/journal alone.",
  }),
  "log-level": logLevel({ section: "logging", default: "info", help: "debug, info, warn, error, panic or fatal." }),
  "log-format": text({ section: "logging", default: "json", help: "json, or console for people." }),
  "enable-log-rotation": boolean({
    section: "logging",
    default: false,
    help: "Rotate the log file, of which --log-outputs must have one.",
  }),
  "log-rotation-config-json": text({
    section: "logging",
    default: '{"maxsize":100,"maxage":0,"maxbackups":0,"localtime":false,"compress":false}',
    help: "How --enable-log-rotation rotates: MB of a file, days and number of those that are kept (0: all), local time in their names, gzip.",
  }),
  "audit-log": text({
    section: "logging",
    default: "",
    help: "Write one JSON line per client request to this file or FIFO, or to stdout or stderr. (etcd-ts extension)",
  }),
  "audit-methods": extensionList({
    section: "logging",
    default: [],
    help: "RPC methods to audit, such as KV/Put or Auth/*. Default: all. (etcd-ts extension)",
  }),
  "audit-prefixes": extensionList({
    section: "logging",
    default: [],
    help: "Audit key-value requests only under these key prefixes. Default: all keys. (etcd-ts extension)",
  }),
  "audit-rotation-config-json": text({
    section: "logging",
    default: '{"maxsize":100,"maxage":0,"maxbackups":0,"compress":false}',
    help: "Rotation of the audit log file, in the format of --log-rotation-config-json. (etcd-ts extension)",
  }),
  "warning-unary-request-duration": duration({
    section: "logging",
    default: 300,
    help: "Log unary requests that take longer.",
  }),
  "enable-distributed-tracing": boolean({
    section: "tracing",
    default: false,
    help: "Send spans to an OpenTelemetry collector.",
  }),
  "distributed-tracing-address": text({
    section: "tracing",
    default: "localhost:4317",
    help: "The collector's address.",
  }),
  "distributed-tracing-service-name": text({
    section: "tracing",
    default: "etcd",
    help: "Service name in spans.",
  }),
  "distributed-tracing-instance-id": text({
    section: "tracing",
    default: "",
    help: "Service instance in spans.",
  }),
  "distributed-tracing-sampling-rate": integer({
    section: "tracing",
    go: "int64",
    default: 0,
    help: "Traced calls of a million whose clients do not say whether they are.",
  }),

  // Backup
  "backup-to": text({
    section: "backup",
    default: "",
    help: "Directory or s3://bucket/prefix where the leader keeps a continuous backup. Use the same for all members. (etcd-ts extension)",
  }),
  "backup-interval": period({
    section: "backup",
    default: 24 * 3_600_000,
    help: "Time between full snapshots in the backup, such as 6h or 1d. New log entries are stored every few seconds. (etcd-ts extension)",
  }),
  "backup-retention": period({
    section: "backup",
    default: 7 * 24 * 3_600_000,
    help: "How far back the backup can be restored, such as 36h or 7d. Older files are deleted. (etcd-ts extension)",
  }),
  "backup-encryption-key-file": text({
    section: "backup",
    default: "",
    help: "Encrypt backups with the age keys in this file, as created by age-keygen. Default: no encryption. (etcd-ts extension)",
  }),
  "backup-s3-sse": choice({
    section: "backup",
    default: "",
    values: ["", "AES256", "aws:kms", "aws:kms:dsse"],
    refusal: () => "must be AES256, aws:kms or aws:kms:dsse",
    help: "Server-side encryption to request from S3: AES256, aws:kms or aws:kms:dsse. Default: the bucket's setting. (etcd-ts extension)",
  }),
  "backup-s3-sse-kms-key-id": text({
    section: "backup",
    default: "",
    help: "ID, alias or ARN of the KMS key for server-side encryption. Implies --backup-s3-sse=aws:kms. (etcd-ts extension)",
  }),

  // Features
  "corrupt-check-time": duration({
    section: "features",
    default: 0,
    help: "Time between checks that all members hold equal data; 0 for never.",
  }),
  "compact-hash-check-time": duration({
    section: "features",
    default: 60_000,
    help: "Time between checks of compaction hashes, with --feature-gates=CompactHashCheck=true.",
  }),
  "compaction-batch-limit": integer({
    section: "features",
    go: "int64",
    default: 0,
    help: "Revisions deleted in one batch of a compaction; 0 for 1000.",
  }),
  "compaction-sleep-interval": duration({
    section: "features",
    default: 0,
    help: "Pause between batches of a compaction; 0 for 10ms.",
  }),
  "watch-progress-notify-interval": duration({
    section: "features",
    default: 0,
    help: "Time between progress notifications; 0 for 10m.",
  }),
  "warning-apply-duration": duration({
    section: "features",
    default: 100,
    help: "Log entries that take longer to apply.",
  }),
  "bootstrap-defrag-threshold-megabytes": integer({
    section: "features",
    default: 0,
    help: "Defragment at start when it frees this much; 0 for never.",
  }),
  "max-learners": integer({
    section: "features",
    scope: "cluster",
    go: "int64",
    default: 1,
    help: "Most learners in the cluster.",
  }),
  "downgrade-check-time": duration({
    section: "features",
    default: 5000,
    help: "Time between checks of a downgrade under way.",
  }),
  "force-new-cluster": boolean({
    section: "unsafe",
    default: false,
    help: "Make a cluster of one from this member's data; stop all other members first.",
  }),
  "unsafe-no-fsync": boolean({
    section: "unsafe",
    default: false,
    help: "Do not wait for the disk: acknowledged writes can be lost.",
  }),
} as const;

export type OptionName = keyof typeof options;

/** etcd's old flags that are accepted, with a warning, and do nothing. */
export const ignoredFlags: readonly string[] = [
  "cluster-active-size",
  "cluster-remove-delay",
  "cluster-sync-interval",
  "config",
  "force",
  "max-result-buffer",
  "max-retry-attempts",
  "peer-heartbeat-interval",
  "peer-election-timeout",
  "retry-interval",
  "snapshot",
  "v",
  "vv",
];
