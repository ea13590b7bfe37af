/**
 * Defines which directories and packages each directory of src/ may import. To add a dependency, change this table and
 * give the reason in the commit message. Every directory may import platform/base.
 *
 * Reasons for the less obvious dependencies:
 * - storage/wal → native: the writer thread and crc32c.
 * - api → config and membership: listeners and the version string.
 * - bin → membership, metrics and native: the version string, process metrics, and exiting without cleanup.
 * - apply → storage/snap: snapshot files.
 * - apply → jobs: building a second backend alongside the current one.
 * - jobs → errors: the error returned when too many password checks are queued.
 */

export interface DirectoryRule {
  readonly dirs: readonly string[];
  /** Allowed npm packages. Node's built-in modules are always allowed, except in `pure` directories. */
  readonly packages?: readonly string[];
  /** Forbids I/O, clocks and async code: no Node modules and no promises. */
  readonly pure?: boolean;
}

const state = ["proto", "proto/errors", "platform/metrics", "storage/backend"];

const serverDependencies = [
  "proto",
  "proto/errors",
  "platform/metrics",
  "platform/config",
  "platform/native",
  "raft",
  // For the snapshot from which a member's data is restored.
  "storage/bolt",
  "storage/wal",
  // For reading a real etcd's data.
  "storage/etcd-log",
  "storage/snap",
  "storage/backend",
  "storage/mvcc",
  "state/lease",
  "state/auth",
  "state/membership",
  "apply",
  "backup",
  "jobs",
  "peer",
  // For fetching a peer's state, and for the discovery service.
  "client",
  "platform/tls",
];

/** A directory may be listed before it exists. A directory that exists but is not listed is a violation. */
export const importTable: Readonly<Record<string, DirectoryRule>> = {
  "platform/base": { dirs: [], packages: ["pino"] },
  proto: { dirs: [] },
  "proto/errors": { dirs: [] },
  "platform/metrics": { dirs: [], packages: ["prom-client"] },
  "platform/config": { dirs: [], packages: ["yaml"] },
  "platform/native": { dirs: [] },
  raft: { dirs: ["proto"], pure: true },
  "storage/bolt": { dirs: ["platform/native"] },
  "storage/wal": { dirs: ["proto", "platform/metrics", "platform/native"] },
  "storage/etcd-log": { dirs: ["proto", "platform/native"] },
  "storage/snap": { dirs: ["proto", "platform/native", "storage/bolt", "storage/backend"] },
  "storage/backend": { dirs: ["platform/metrics", "platform/native"], packages: ["lmdb"] },
  "storage/mvcc": { dirs: state },
  "state/lease": { dirs: state },
  // config: the token options are encoded in the value of a single flag.
  "state/auth": { dirs: [...state, "platform/config"] },
  "state/membership": { dirs: ["proto", "proto/errors", "storage/backend"] },
  // tls: certificates for the tests of the S3 store.
  backup: {
    dirs: ["platform/native", "platform/tls", "storage/bolt", "storage/backend", "storage/snap"],
    packages: [
      "@aws-sdk/client-s3",
      "@smithy/core",
      "@smithy/node-http-handler",
      "age-encryption",
      "http-proxy-agent",
      "https-proxy-agent",
    ],
  },
  jobs: {
    dirs: [
      "proto",
      "proto/errors",
      "platform/metrics",
      "platform/native",
      "storage/bolt",
      "storage/backend",
      "storage/snap",
      "backup",
    ],
    packages: ["piscina"],
  },
  apply: {
    dirs: [
      ...state,
      "platform/native",
      "storage/mvcc",
      "storage/snap",
      "jobs",
      "state/lease",
      "state/auth",
      "state/membership",
    ],
  },
  peer: {
    dirs: ["proto", "proto/errors", "platform/metrics", "platform/native", "raft", "state/membership", "platform/tls"],
  },
  server: { dirs: serverDependencies },
  "platform/tls": { dirs: ["platform/config", "platform/metrics", "platform/native"] },
  api: {
    // client: spans are exported to a collector over gRPC.
    dirs: [
      "proto",
      "proto/errors",
      "platform/metrics",
      "platform/config",
      "platform/native",
      "state/auth",
      "state/membership",
      "client",
      "client/concurrency",
      "server",
      "platform/tls",
    ],
    packages: ["@btc-vision/uwebsockets.js", "@rjweb/uws", "ws"],
  },
  // native: TLS, and the fast path for commands that make a single call.
  client: { dirs: ["proto", "proto/errors", "platform/native", "client/core"] },
  // These three are published without the addon, and without dependencies.
  "client/core": { dirs: ["proto", "proto/errors"] },
  "client/concurrency": { dirs: ["proto", "proto/errors"] },
  "client/library": { dirs: ["proto", "proto/errors", "client/core", "client/concurrency"] },
  // tls: generating certificates.
  testing: { dirs: ["client/library", "platform/tls"] },
  "tools/cli": { dirs: [], packages: ["string-width"] },
  "tools/tuning": { dirs: [], pure: true },
  "tools/kubernetes": { dirs: ["proto"] },
  "tools/bulk": { dirs: ["proto", "proto/errors", "client", "tools/cli", "tools/kubernetes"] },
  "tools/usage": { dirs: ["proto", "proto/errors", "client"] },
  // cli: keys in findings are escaped as in other output.
  "tools/doctor": {
    dirs: ["proto", "proto/errors", "client", "tools/cli", "tools/kubernetes", "tools/tuning", "tools/usage"],
  },
  "tools/statefulset": { dirs: ["proto", "client", "tools/cli"] },
  "tools/console": {
    dirs: [
      "proto",
      "proto/errors",
      "client",
      "client/library",
      "tools/bulk",
      "tools/kubernetes",
      "tools/tuning",
      "tools/usage",
      "tools/doctor",
    ],
    // The last three are bundled into the page.
    packages: ["diff", "yaml", "d3-hierarchy", "preact", "uplot"],
  },
  // config: member URL parsing, which is the only part of it that ends up in the command's bundle.
  "tools/etcdctl": {
    dirs: [
      "proto",
      "proto/errors",
      "platform/config",
      "client",
      "client/concurrency",
      "tools/cli",
      "tools/bulk",
      "tools/kubernetes",
      "tools/usage",
      "tools/doctor",
      "tools/console",
      "tools/statefulset",
    ],
    packages: ["diff"],
  },
  "tools/proxy": {
    dirs: [
      "proto",
      "proto/errors",
      "platform/metrics",
      "platform/config",
      "platform/native",
      "platform/tls",
      "client",
      "tools/cli",
    ],
  },
  "tools/etcdutl": {
    // server: it defines the contents of a member's data directory.
    dirs: [
      "tools/cli",
      "tools/tuning",
      "proto",
      "platform/native",
      "storage/bolt",
      "storage/wal",
      "storage/etcd-log",
      "storage/snap",
      "storage/backend",
      "storage/mvcc",
      "backup",
      "server",
    ],
    packages: ["yauzl"],
  },
  bin: {
    dirs: [
      "platform/config",
      "state/membership",
      "platform/metrics",
      "platform/native",
      "peer",
      "server",
      "api",
      "platform/tls",
      "tools/cli",
      "tools/etcdctl",
      "tools/etcdutl",
      "tools/proxy",
    ],
  },
};

/**
 * The layers (subdirectories) within a directory, from lowest to highest. A layer may import itself and lower layers.
 * Files at the directory's top level may import every layer, and no layer may import them.
 */
export const layerOrder: Readonly<Record<string, readonly string[]>> = {
  apply: ["messages", "requests", "leases", "read", "write", "watch", "growth", "maintenance"],
};

/**
 * Individual imports that may bypass an index.ts. The protobuf generator cannot load the index.ts that re-exports its
 * own output. The list of served RPCs is needed only to generate the docs, so it is not exported. The console
 * converts keys as the client library does, without making that a public API.
 * The index.ts of src/testing is a public API, so it does not export the flags of local members. The simulation runs
 * etcdctl's membership commands without loading its other commands. The command reference includes etcd-bench's help.
 */
export const allowedDeepImports: ReadonlySet<string> = new Set([
  "scripts/cluster.ts → src/testing/member-flags.ts",
  "test/support/cluster.ts → src/testing/member-flags.ts",
  "test/support/member.ts → src/testing/member-flags.ts",
  "test/simulation/join-command.ts → src/tools/etcdctl/member-join.ts",
  "scripts/proto/decoder.ts → src/proto/descriptor.ts",
  "scripts/proto/encoder.ts → src/proto/wire.ts",
  "scripts/proto/plan.ts → src/proto/descriptor.ts",
  "scripts/command-reference.ts → bench/load/options.ts",
  "scripts/generate-docs.ts → src/api/grpc/methods.ts",
  "src/tools/console/api/keys.ts → src/client/library/keys.ts",
  "src/tools/console/api/revert-prefix.ts → src/client/library/keys.ts",
  "src/tools/console/api/writes.ts → src/client/library/keys.ts",
]);
