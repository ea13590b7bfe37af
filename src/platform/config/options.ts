/**
 * The table of all server options. Each option's flag, ETCD_* variable, YAML key, default and help come from here.
 * Names, defaults and meanings are etcd's, except for the marked extensions. Durations are held in milliseconds.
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

/** Settings shared by the two keepalive options for connections to the discovery service. */
const discoveryKeepalive = {
  section: "clustering",
  noEffect: "each request to the discovery service has its own timeout",
  help: "Keepalive setting for connections to the discovery service.",
} as const;

const discoveryOptions = {
  "discovery-token": text({
    section: "clustering",
    default: "",
    yaml: ["discovery-config", "token"],
    help: "Token that identifies a new cluster in the discovery service. Requires --discovery-endpoints.",
  }),
  "discovery-endpoints": list({
    section: "clustering",
    default: [],
    yaml: ["discovery-config", "endpoints"],
    help: "Comma-separated client URLs of the etcd cluster that acts as the discovery service. Requires --discovery-token.",
  }),
  "discovery-dial-timeout": duration({
    section: "clustering",
    help: "Timeout for authenticating with the discovery service.",
    default: 2000,
    yaml: ["discovery-config", "dial-timeout"],
  }),
  "discovery-request-timeout": duration({
    section: "clustering",
    help: "Timeout for each request to the discovery service.",
    default: 5000,
    yaml: ["discovery-config", "request-timeout"],
  }),
  "discovery-keepalive-time": duration({
    ...discoveryKeepalive,
    help: "Interval between keepalive pings to the discovery service.",
    default: 2000,
    yaml: ["discovery-config", "keepalive-time"],
  }),
  "discovery-keepalive-timeout": duration({
    ...discoveryKeepalive,
    help: "Timeout for keepalive pings to the discovery service.",
    default: 6000,
    yaml: ["discovery-config", "keepalive-timeout"],
  }),
  "discovery-insecure-transport": boolean({
    section: "clustering",
    help: "Connect without TLS to discovery endpoints that have no http:// or https:// scheme.",
    default: true,
    yaml: ["discovery-config", "secure", "insecure-transport"],
  }),
  "discovery-insecure-skip-tls-verify": boolean({
    section: "clustering",
    help: "Skip verification of the discovery service's certificate. Insecure; for testing only.",
    default: false,
    yaml: ["discovery-config", "secure", "insecure-skip-tls-verify"],
  }),
  "discovery-cert": text({
    section: "clustering",
    help: "Client TLS certificate file for connections to the discovery service.",
    default: "",
    yaml: ["discovery-config", "secure", "cert"],
  }),
  "discovery-key": text({
    section: "clustering",
    help: "Private key file for --discovery-cert.",
    default: "",
    yaml: ["discovery-config", "secure", "key"],
  }),
  "discovery-cacert": text({
    section: "clustering",
    help: "CA file used to verify the discovery service's certificate. Default: the system CAs.",
    default: "",
    yaml: ["discovery-config", "secure", "cacert"],
  }),
  "discovery-user": text({
    section: "clustering",
    help: "Username for authenticating with the discovery service.",
    default: "",
    yaml: ["discovery-config", "auth", "username"],
  }),
  "discovery-password": text({
    section: "clustering",
    help: "Password for --discovery-user.",
    secret: true,
    default: "",
    yaml: ["discovery-config", "auth", "password"],
  }),
  "discovery-fallback": choice({
    section: "clustering",
    noEffect: "as in etcd, exit is the only supported value",
    help: "Action to take if discovery fails.",
    default: "exit",
    values: ["exit", "proxy"],
    yaml: [],
  }),
  "discovery-srv": text({
    section: "clustering",
    default: "",
    help: "DNS domain whose SRV records list the members of a new cluster.",
  }),
  "discovery-srv-name": text({
    section: "clustering",
    default: "",
    help: "Suffix for the SRV service name, to distinguish several clusters in one DNS domain.",
  }),
} as const;

/**
 * All options. `scope: "cluster"` marks those that must be the same on all members. `noEffect` marks those that are
 * accepted but ignored, and gives the reason.
 */
export const options = {
  // Member
  name: text({
    section: "member",
    default: "default",
    help: "Name under which this member appears in member lists and in --initial-cluster.",
  }),
  "data-dir": text({
    section: "member",
    default: "",
    help: "Directory in which this member keeps its database and WAL. Default: ${name}.etcd.",
  }),
  "wal-dir": text({
    section: "member",
    default: "",
    help: "Keep the WAL in this directory, for example on a disk of its own. Default: inside the data directory.",
  }),
  "adopt-etcd-data-dir": boolean({
    section: "member",
    default: true,
    help: "If etcd wrote the data directory, convert it to the format of etcd-ts at startup. If false, the member exits instead, and you convert it with etcdutl convert. (etcd-ts extension)",
  }),
  "snapshot-count": integer({
    section: "member",
    default: 10000,
    help: "Number of Raft entries that the member applies between two truncations of its Raft log. 0 selects the default.",
  }),
  "snapshot-catchup-entries": integer({
    section: "member",
    default: 5000,
    help: "Number of applied Raft entries that the member keeps when it truncates its Raft log. A follower that is further behind needs a snapshot of the whole database.",
  }),
  "heartbeat-interval": milliseconds({
    section: "member",
    scope: "cluster",
    default: 100,
    help: "Interval between the leader's heartbeats, in milliseconds.",
  }),
  "election-timeout": milliseconds({
    section: "member",
    scope: "cluster",
    default: 1000,
    help: "Time in milliseconds that a follower waits for the leader before it starts an election. At least 5 times --heartbeat-interval, and at most 50000.",
  }),
  "initial-election-tick-advance": boolean({
    section: "member",
    default: true,
    help: "Shorten the first election timeout after startup, so that a leader is elected sooner.",
  }),
  "listen-peer-urls": urls({
    section: "member",
    default: parseUrls("http://localhost:2380"),
    help: "Comma-separated URLs at which this member accepts connections from its peers.",
  }),
  "listen-client-urls": urls({
    section: "member",
    default: parseUrls("http://localhost:2379"),
    help: "Comma-separated URLs at which this member accepts connections from clients. They serve gRPC, and also HTTP unless --listen-client-http-urls is set.",
  }),
  "listen-client-http-urls": urls({
    section: "member",
    default: [],
    help: "Comma-separated URLs that serve clients over HTTP, but not gRPC. If set, --listen-client-urls serves only gRPC.",
  }),
  "max-snapshots": integer({
    section: "member",
    noEffect: "the database itself is the snapshot, so no snapshot files are retained",
    default: 5,
    help: "Limit on the old .snap files that etcd keeps. Deprecated since etcd 3.6.",
  }),
  "max-wals": integer({
    section: "member",
    noEffect: "WAL files are deleted as soon as they are no longer needed",
    default: 5,
    help: "Limit on the old WAL segments that etcd keeps.",
  }),
  "memory-mlock": boolean({
    section: "member",
    default: false,
    help: "Lock the database's pages in RAM with mlock.",
  }),
  "quota-backend-bytes": integer({
    section: "member",
    go: "int64",
    default: 0,
    help: "Database size in bytes at which the NOSPACE alarm is raised and writes are rejected. 0 means 2 GiB; a negative value disables the quota.",
  }),
  "backend-bbolt-freelist-type": text({
    section: "member",
    noEffect: "the backend is LMDB, not bbolt",
    default: "map",
    help: "Type of bbolt's freelist: map or array.",
  }),
  "backend-batch-interval": duration({
    section: "member",
    default: 0,
    help: "Maximum time between commits of the backend database. 0 means 100ms, or up to 500ms during a steady stream of small writes.",
  }),
  "backend-batch-limit": integer({
    section: "member",
    go: "int64",
    default: 0,
    help: "Maximum number of changes per commit of the backend database. 0 means 10000.",
  }),
  "contain-growth": boolean({
    section: "member",
    default: false,
    help: "At the quota, reject puts only under the prefix that filled the database, and let other clients add 10% more before NOSPACE is raised. (etcd-ts extension)",
  }),
  "backend-check-interval": duration({
    section: "member",
    default: 86_400_000,
    help: "Interval at which the member verifies the checksums of its whole database in the background. With 0, it does so only after a start. (etcd-ts extension)",
  }),
  "backend-compression": boolean({
    section: "member",
    default: false,
    help: "Compress newly written values in the database. (etcd-ts extension)",
  }),
  "auto-maintenance": boolean({
    section: "member",
    default: false,
    help: "Defragment the database automatically when much of its file is free space, and disarm the NOSPACE alarm once every member is at or below 90% of its quota. This never compacts the revision history. (etcd-ts extension)",
  }),
  "max-txn-ops": integer({
    section: "member",
    default: 128,
    help: "Reject a transaction if its compare, success or failure list has more items than this.",
  }),
  "max-request-bytes": integer({
    section: "member",
    default: 1572864,
    help: "Maximum size of a client request, in bytes.",
  }),
  "max-concurrent-streams": integer({
    section: "member",
    go: "uint32",
    default: 4294967295,
    help: "Maximum number of concurrent HTTP/2 streams per client connection. 0 means no limit.",
  }),
  "prefix-rates": extensionList({
    section: "member",
    default: [],
    help: "Comma-separated limits on the key-value requests per second that this member serves under a key prefix, such as /shop/=100. A request above the limit waits for up to a second, and is rejected if that is not enough. (etcd-ts extension)",
  }),
  "user-rates": extensionList({
    section: "member",
    default: [],
    help: "Comma-separated limits on the key-value requests per second that this member serves for a user, such as alice=100. A request above the limit waits for up to a second, and is rejected if that is not enough. (etcd-ts extension)",
  }),
  "grpc-keepalive-min-time": duration({
    section: "member",
    default: 5000,
    help: "Disconnect clients that keep sending pings at shorter intervals than this.",
  }),
  "grpc-keepalive-interval": duration({
    section: "member",
    default: 7_200_000,
    help: "Idle time after which the server pings a client. If this or --grpc-keepalive-timeout is 0, both use their defaults.",
  }),
  "grpc-keepalive-timeout": duration({
    section: "member",
    default: 20_000,
    help: "Time that the server waits for a response to its keepalive ping before it closes the connection.",
  }),
  "socket-reuse-port": boolean({
    section: "member",
    default: false,
    yaml: ["socket-options", "reuse-port"],
    help: "Set SO_REUSEPORT on client, peer and metrics listeners, so that several processes can bind the same port.",
  }),
  "socket-reuse-address": boolean({
    section: "member",
    noEffect: "SO_REUSEADDR is always set",
    default: false,
    yaml: ["socket-options", "reuse-address"],
    help: "Set SO_REUSEADDR on listeners.",
  }),
  "enable-grpc-gateway": boolean({
    section: "member",
    default: true,
    help: "Enable the JSON gateway, which serves the v3 API over HTTP under /v3/.",
  }),
  "node-http-server": boolean({
    section: "member",
    default: false,
    help: "Serve the JSON gateway, metrics and health checks with the HTTP server of Node.js instead of the faster uWebSockets.js, which is then not loaded. (etcd-ts extension)",
  }),
  "raft-read-timeout": duration({
    section: "member",
    yaml: [],
    default: 5000,
    help: "Read timeout for peer connections. Values below 5s are raised to 5s.",
  }),
  "raft-write-timeout": duration({
    section: "member",
    yaml: [],
    noEffect: "an unresponsive peer is detected by --raft-read-timeout",
    default: 5000,
    help: "Write timeout for peer connections. Values below 5s are raised to 5s.",
  }),
  "feature-gates": featureGates({
    section: "member",
    default: "",
    help: "Comma-separated feature gates to enable or disable, such as CompactHashCheck=true,FastLeaseKeepAlive=false.",
  }),

  // Clustering
  "initial-advertise-peer-urls": urls({
    section: "clustering",
    default: parseUrls("http://localhost:2380"),
    help: "Comma-separated URLs at which the other members reach this one. The cluster stores them when the member joins; to change them later, use etcdctl member update.",
  }),
  "initial-cluster": text({
    section: "clustering",
    default: "",
    help: "Members of the initial cluster, as comma-separated name=peerURL pairs. Default: this member alone, such as default=http://localhost:2380.",
  }),
  "initial-cluster-state": choice({
    section: "clustering",
    default: "new",
    values: ["new", "existing"],
    help: "Use new to bootstrap a new cluster, or existing to join a running one.",
  }),
  "initial-cluster-token": text({
    section: "clustering",
    scope: "cluster",
    default: "etcd-cluster",
    help: "Token for bootstrapping a cluster. Use a unique one per cluster, so that clusters with the same members get different IDs.",
  }),
  "advertise-client-urls": urls({
    section: "clustering",
    default: parseUrls("http://localhost:2379"),
    help: "Comma-separated URLs at which clients reach this member, as published in the member list.",
  }),
  ...discoveryOptions,
  "strict-reconfig-check": boolean({
    section: "clustering",
    default: true,
    help: "Reject a membership change if too few running members would remain to form a quorum.",
  }),
  "auto-withdraw": boolean({
    section: "clustering",
    default: true,
    help: "If this member cannot serve requests but the rest of the cluster can, fail its readiness check, and move its clients to the other members. (etcd-ts extension)",
  }),
  "withdraw-when-isolated": boolean({
    section: "clustering",
    default: false,
    help: "Also withdraw from service, as with --auto-withdraw, when this member can reach none of its peers. It then ends its clients' watches, even if the whole cluster is down and they have no other member to use. (etcd-ts extension)",
  }),
  "leader-priority": integer({
    section: "clustering",
    default: 0,
    help: "Preference for this member as the leader. A leader hands over to a healthy voter with a higher priority. Elections ignore it. (etcd-ts extension)",
  }),
  "serve-as-learner": boolean({
    section: "clustering",
    default: false,
    help: "While this member is a learner, serve watches and linearizable reads, and forward writes and lease renewals to the leader, as a follower does. It then neither raises nor clears alarms by itself. (etcd-ts extension)",
  }),
  "divergence-check": boolean({
    section: "clustering",
    default: true,
    help: "Continuously compare this member's data, and the lineage of its Raft log, with those of its peers. Stop serving clients if they differ. (etcd-ts extension)",
  }),
  "rejoin-after-loss": boolean({
    section: "clustering",
    default: false,
    help: "If this member starts after losing its WAL or all of its data, it removes its old ID from the cluster and joins again as a new member. (etcd-ts extension)",
  }),
  "wait-for-peers": boolean({
    section: "clustering",
    default: false,
    help: "If this member starts without data, do not assume that the cluster is new. Wait until it can join the existing cluster, or until every other member of --initial-cluster confirms that no cluster has formed yet. Requires --rejoin-after-loss. (etcd-ts extension)",
  }),
  "check-membership": boolean({
    section: "clustering",
    default: false,
    help: "Refuse to start on a data directory that was copied from another cluster or left over from one. The stored peer URLs of this member must match --initial-cluster. Unless --expected-history is set, so must the number of members. Requires --wait-for-peers. (etcd-ts extension)",
  }),
  "expected-history": text({
    section: "clustering",
    default: "",
    help: 'ID of the lineage ("history") that this member\'s data must belong to. Copy it from the label of the metric etcd_divergence_history_info on a running member, or use the value any to accept every lineage. With either value, a member without data never forms a new cluster. With an ID, a member that was removed from the cluster moves its data to member.lost, so that you can add it again. Requires --check-membership. (etcd-ts extension)',
  }),
  "pre-vote": boolean({
    section: "clustering",
    scope: "cluster",
    default: true,
    help: "Enable Raft's pre-vote phase, which keeps a rejoining member from disrupting the cluster.",
  }),
  "auto-compaction-mode": text({
    section: "clustering",
    default: "periodic",
    help: "How to interpret --auto-compaction-retention: periodic (a duration) or revision (a number of revisions).",
  }),
  "auto-compaction-retention": text({
    section: "clustering",
    default: "0",
    help: "How much revision history automatic compaction keeps: a duration such as 30m (a bare number means hours), or a number of revisions in revision mode. 0 disables automatic compaction.",
  }),
  "v2-deprecation": choice({
    section: "clustering",
    yaml: [],
    noEffect: "etcd also ignores it",
    default: "write-only",
    values: ["write-only", "write-only-skip-check", "write-only-drop-data", "gone"],
    invalidMessage: (value) => `invalid value ${JSON.stringify(value)}`,
    help: "Deprecation phase of the v2 store.",
  }),

  // Security
  "cert-file": text({
    section: "security",
    yaml: ["client-transport-security", "cert-file"],
    default: "",
    help: "Server TLS certificate for client connections, followed by its intermediates.",
  }),
  "key-file": text({
    section: "security",
    yaml: ["client-transport-security", "key-file"],
    default: "",
    help: "Private key file for --cert-file.",
  }),
  "client-cert-file": text({
    section: "security",
    yaml: ["client-transport-security", "client-cert-file"],
    default: "",
    help: "TLS certificate that this member presents when it connects to the client URLs of other members. Default: --cert-file.",
  }),
  "client-key-file": text({
    section: "security",
    yaml: ["client-transport-security", "client-key-file"],
    default: "",
    help: "Private key file for --client-cert-file.",
  }),
  "trusted-ca-file": text({
    section: "security",
    yaml: ["client-transport-security", "trusted-ca-file"],
    default: "",
    help: "CA file used to verify client certificates. If set, clients must present a certificate.",
  }),
  "client-cert-auth": boolean({
    section: "security",
    yaml: ["client-transport-security", "client-cert-auth"],
    default: false,
    help: "Require clients to present a valid certificate. If authentication is enabled, its common name can serve as the username.",
  }),
  "client-crl-file": text({
    section: "security",
    default: "",
    help: "Certificate revocation list for client certificates, in DER or PEM format.",
  }),
  "client-cert-allowed-hostname": list({
    section: "security",
    yaml: ["client-transport-security", "allowed-hostname"],
    default: [],
    help: "Accept only client certificates that are valid for one of these comma-separated hostnames.",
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
    help: "On --listen-metrics-urls, accept a client certificate even if its subject alternative names do not match the address that the client connects from. etcd has this setting only in its configuration file. (etcd-ts extension)",
  }),
  "auto-tls": boolean({
    section: "security",
    yaml: ["client-transport-security", "auto-tls"],
    default: false,
    help: "Generate a self-signed certificate for https:// client URLs and store it in the data directory.",
  }),
  "peer-cert-file": text({
    section: "security",
    yaml: ["peer-transport-security", "cert-file"],
    default: "",
    help: "TLS certificate for peer connections, followed by its intermediates.",
  }),
  "peer-key-file": text({
    section: "security",
    yaml: ["peer-transport-security", "key-file"],
    default: "",
    help: "Private key file for --peer-cert-file.",
  }),
  "peer-client-cert-file": text({
    section: "security",
    yaml: ["peer-transport-security", "client-cert-file"],
    default: "",
    help: "TLS certificate that this member presents on outgoing peer connections. Default: --peer-cert-file.",
  }),
  "peer-client-key-file": text({
    section: "security",
    yaml: ["peer-transport-security", "client-key-file"],
    default: "",
    help: "Private key file for --peer-client-cert-file.",
  }),
  "peer-trusted-ca-file": text({
    section: "security",
    yaml: ["peer-transport-security", "trusted-ca-file"],
    default: "",
    help: "CA file used to verify peer certificates. If set, peers must present a certificate.",
  }),
  "peer-client-cert-auth": boolean({
    section: "security",
    yaml: ["peer-transport-security", "client-cert-auth"],
    default: false,
    help: "Require peers to present a valid certificate when they connect.",
  }),
  "peer-auto-tls": boolean({
    section: "security",
    yaml: ["peer-transport-security", "auto-tls"],
    default: false,
    help: "Generate a self-signed certificate for https:// peer URLs and store it in the data directory.",
  }),
  "peer-crl-file": text({
    section: "security",
    default: "",
    help: "Certificate revocation list for peer certificates, in DER or PEM format.",
  }),
  "peer-cert-allowed-cn": list({
    section: "security",
    yaml: ["peer-transport-security", "allowed-cn"],
    default: [],
    help: "Accept only peer certificates with one of these comma-separated common names.",
  }),
  "peer-cert-allowed-hostname": list({
    section: "security",
    yaml: ["peer-transport-security", "allowed-hostname"],
    default: [],
    help: "Accept only peer certificates that are valid for one of these comma-separated hostnames.",
  }),
  "peer-skip-client-san-verification": boolean({
    section: "security",
    yaml: ["peer-transport-security", "skip-client-san-verification"],
    default: false,
    help: "Accept a peer certificate even if its subject alternative names do not match the address that the peer connects from.",
  }),
  "self-signed-cert-validity": integer({
    section: "security",
    default: 1,
    help: "Validity in years of the certificates generated by --auto-tls and --peer-auto-tls.",
  }),
  "cipher-suites": list({
    section: "security",
    default: [],
    help: "Comma-separated TLS cipher suites to allow, by their Go names. TLS 1.3 suites are always allowed. Default: all supported suites.",
  }),
  "tls-min-version": text({
    section: "security",
    default: "TLS1.2",
    help: "Minimum TLS version: TLS1.2 or TLS1.3.",
  }),
  "tls-max-version": text({
    section: "security",
    default: "",
    help: "Maximum TLS version: TLS1.2 or TLS1.3. Default: the newest supported version.",
  }),
  cors: origins({
    section: "security",
    default: [],
    help: "Web origins whose pages may call this member from a browser (CORS), separated by commas. * allows any origin. API requests from other origins are rejected.",
  }),
  "host-whitelist": set({
    section: "security",
    default: ["*"],
    help: "Comma-separated hostnames accepted in the Host header of HTTP requests on listeners without TLS, or * for all.",
  }),

  // Auth
  "auth-token": text({
    section: "auth",
    default: "simple",
    help: "Type of authentication token, simple or jwt, followed by its comma-separated options.",
  }),
  "bcrypt-cost": integer({
    section: "auth",
    default: 10,
    help: "Cost factor for hashing passwords with bcrypt, from 4 to 31.",
  }),
  "auth-root-password-file": text({
    section: "auth",
    default: "",
    help: "If authentication is disabled at startup, enable it before serving clients. If the user root does not exist, create it with the password in this file. (etcd-ts extension)",
  }),
  "auth-token-ttl": integer({
    section: "auth",
    default: 300,
    help: "Time in seconds after which an unused simple token expires.",
  }),

  // Monitoring, logging, tracing
  "listen-metrics-urls": urls({
    section: "monitoring",
    default: [],
    help: "Comma-separated additional URLs that serve /metrics and the health checks.",
  }),
  "enable-pprof": boolean({
    section: "monitoring",
    default: false,
    help: "Serve profiles for `go tool pprof` under /debug/pprof/ on the client URLs. Also enabled by --log-level=debug.",
  }),
  "load-accounting": boolean({
    section: "monitoring",
    default: true,
    help: "Estimate the load of each client and key prefix, for etcdctl top, doctor and console. (etcd-ts extension)",
  }),
  "metrics-key-names": boolean({
    section: "monitoring",
    default: false,
    help: "Label metrics with key prefixes, and with the users of rate limits. Anyone who can read /metrics then sees them, without credentials. (etcd-ts extension)",
  }),
  metrics: text({
    section: "monitoring",
    default: "basic",
    help: "Level of detail of metrics: basic, or extensive to add a latency histogram for every gRPC method.",
  }),
  logger: text({ section: "logging", default: "zap", help: "Logger to use. Only zap is supported." }),
  "log-outputs": yamlSet({
    section: "logging",
    default: ["default"],
    help: "Comma-separated log outputs: stderr (the default), stdout or file paths. Alternatively, systemd/journal as the only output.",
  }),
  "log-level": logLevel({
    section: "logging",
    default: "info",
    help: "Minimum log level: debug, info, warn, error, panic or fatal.",
  }),
  "log-format": text({
    section: "logging",
    default: "json",
    help: "Log format: json, or console for human-readable lines.",
  }),
  "enable-log-rotation": boolean({
    section: "logging",
    default: false,
    help: "Start a new log file whenever the current one reaches the size in --log-rotation-config-json. --log-outputs must contain exactly one file path.",
  }),
  "log-rotation-config-json": text({
    section: "logging",
    default: '{"maxsize":100,"maxage":0,"maxbackups":0,"localtime":false,"compress":false}',
    help: "Settings for --enable-log-rotation, as JSON. maxsize is the file size in MB. maxage is the number of days and maxbackups the number of files to keep, where 0 is unlimited. localtime puts local time in file names, and compress gzips old files.",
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
    help: "Log a warning for unary requests that take longer than this.",
  }),
  "enable-distributed-tracing": boolean({
    section: "tracing",
    default: false,
    help: "Enable distributed tracing, and export spans to an OpenTelemetry collector.",
  }),
  "distributed-tracing-address": text({
    section: "tracing",
    default: "localhost:4317",
    help: "Send spans to the OpenTelemetry collector at this host:port.",
  }),
  "distributed-tracing-service-name": text({
    section: "tracing",
    default: "etcd",
    help: "Service name reported in spans.",
  }),
  "distributed-tracing-instance-id": text({
    section: "tracing",
    default: "",
    help: "Service instance ID reported in spans. Should be unique for each member.",
  }),
  "distributed-tracing-sampling-rate": integer({
    section: "tracing",
    go: "int64",
    default: 0,
    help: "Number of requests to trace per million. Applies to requests whose client has not made a sampling decision.",
  }),

  // Backup
  "backup-to": text({
    section: "backup",
    default: "",
    help: "Directory or s3://bucket/prefix where the leader keeps a continuous backup. Use the same destination on all members. (etcd-ts extension)",
  }),
  "backup-interval": period({
    section: "backup",
    default: 24 * 3_600_000,
    help: "Time between full snapshots in the backup, such as 6h or 1d. New Raft entries are backed up every few seconds. (etcd-ts extension)",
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
    invalidMessage: () => "must be AES256, aws:kms or aws:kms:dsse",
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
    help: "Interval between corruption checks, which compare the data hashes of all members. 0 disables them.",
  }),
  "compact-hash-check-time": duration({
    section: "features",
    default: 60_000,
    help: "Interval between comparisons of the members' compaction hashes. Requires --feature-gates=CompactHashCheck=true.",
  }),
  "compaction-batch-limit": integer({
    section: "features",
    go: "int64",
    default: 0,
    help: "Number of records that a compaction reads between two pauses. 0 means 1000 if --compaction-sleep-interval is set. If neither is set, the pace follows the latency of requests.",
  }),
  "compaction-sleep-interval": duration({
    section: "features",
    default: 0,
    help: "Pause between compaction batches. 0 means 10ms if --compaction-batch-limit is set.",
  }),
  "watch-progress-notify-interval": duration({
    section: "features",
    default: 0,
    help: "Interval between watch progress notifications. 0 means 10m.",
  }),
  "warning-apply-duration": duration({
    section: "features",
    default: 100,
    help: "Log a warning for requests that take longer than this to apply.",
  }),
  "bootstrap-defrag-threshold-megabytes": integer({
    section: "features",
    default: 0,
    help: "Defragment the database at startup if that would free at least this many megabytes. 0 disables it.",
  }),
  "max-learners": integer({
    section: "features",
    scope: "cluster",
    go: "int64",
    default: 1,
    help: "Maximum number of learners in the cluster. Next to etcd members, it must be the same on all members.",
  }),
  "downgrade-check-time": duration({
    section: "features",
    default: 5000,
    help: "Interval between status checks while a downgrade is in progress.",
  }),
  "force-new-cluster": boolean({
    section: "unsafe",
    default: false,
    help: "Keep this member's data, but remove all other members from the cluster, so that it has a quorum alone. Stop all other members first. Once applied, this is ignored until the member has started without it.",
  }),
  "force-new-cluster-keep-wal": boolean({
    section: "unsafe",
    default: false,
    help: "With --force-new-cluster, refuse to start if there is no data, or if the WAL is unusable and may hold writes that the database lacks. (etcd-ts extension)",
  }),
  "discard-v2-data": boolean({
    section: "unsafe",
    default: false,
    help: "Convert a data directory that etcd wrote even if it holds v2 keys, users or roles. These are not carried over. (etcd-ts extension)",
  }),
  "unsafe-no-fsync": boolean({
    section: "unsafe",
    default: false,
    help: "Disable fsync. Unsafe: acknowledged writes can be lost.",
  }),
} as const;

export type OptionName = keyof typeof options;

/** Obsolete etcd flags, which are accepted with a warning and ignored. */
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
