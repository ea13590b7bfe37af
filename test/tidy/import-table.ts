/**
 * Which folder of src/ may import which, and which packages. Whoever needs another edge changes this table and says
 * why in the commit. Every folder may import base.
 *
 * Edges beyond the plan's first table, each with its reason: storage/wal → native, for the writer's thread and
 * crc32c; api → config and membership, for listeners and the version text; bin → membership, metrics and native, for
 * the version text, the process's own series and the exit that runs no cleanup; apply → storage/snap, for the
 * files of snapshots, and → jobs, which build another store beside its own; jobs → errors, for passwords that too many
 * wait for.
 */

export interface DirectoryRule {
  readonly dirs: readonly string[];
  /** npm packages; Node's own modules are free except in `pure` folders. */
  readonly packages?: readonly string[];
  /** No I/O, no clock, no async: neither Node's modules nor promises. */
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
  // For the snapshot that a member's data is made from.
  "storage/bolt",
  "storage/wal",
  // For the data of a real etcd.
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
  // For the state of another member, and the discovery service.
  "client",
  "platform/tls",
];

/** A folder not yet there may be listed; one that is there and is not listed is a finding. */
export const importTable: Readonly<Record<string, DirectoryRule>> = {
  "platform/base": { dirs: [], packages: ["pino"] },
  proto: { dirs: [] },
  "proto/errors": { dirs: [] },
  "platform/metrics": { dirs: [], packages: ["prom-client"] },
  "platform/config": { dirs: [], packages: ["yaml"] },
  "platform/native": { dirs: [] },
  raft: { dirs: ["proto"], pure: true },
  "storage/bolt": { dirs: [] },
  "storage/wal": { dirs: ["proto", "platform/metrics", "platform/native"] },
  "storage/etcd-log": { dirs: ["proto", "platform/native"] },
  "storage/snap": { dirs: ["proto", "platform/native", "storage/bolt", "storage/backend"] },
  "storage/backend": { dirs: ["platform/metrics", "platform/native"], packages: ["lmdb"] },
  "storage/mvcc": { dirs: state },
  "state/lease": { dirs: state },
  // config: the options of tokens stand in one flag's text.
  "state/auth": { dirs: [...state, "platform/config"] },
  "state/membership": { dirs: ["proto", "proto/errors", "storage/backend"] },
  // tls: certificates for the tests of the S3 store.
  backup: {
    dirs: ["platform/native", "platform/tls", "storage/bolt", "storage/backend", "storage/snap"],
    packages: [
      "@aws-sdk/client-s3",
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
    // client: spans go to a collector by gRPC.
    dirs: [
      "proto",
      "proto/errors",
      "platform/metrics",
      "platform/config",
      "platform/native",
      "state/auth",
      "state/membership",
      "client",
      "server",
      "platform/tls",
    ],
    packages: ["@btc-vision/uwebsockets.js", "@rjweb/uws", "ws"],
  },
  // native: TLS, and the call of a command that makes no other.
  client: { dirs: ["proto", "proto/errors", "platform/native"] },
  "tools/cli": { dirs: [] },
  // config: how URLs of members are read, which is all of it that comes into the command's bundle.
  "tools/etcdctl": { dirs: ["proto", "proto/errors", "platform/config", "client", "tools/cli"], packages: ["diff"] },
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
    // The server knows what a member's folder has to hold.
    dirs: [
      "tools/cli",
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
 * Rooms within a folder, from the lowest to the highest: a room imports itself and those before it. What stands at the
 * folder's top imports them all, and none of them imports that.
 */
export const layerOrder: Readonly<Record<string, readonly string[]>> = {
  apply: ["messages", "requests", "leases", "read", "write", "watch", "maintenance"],
};

/**
 * Single imports past an index.ts. The generator cannot load the index.ts that re-exports what it is to generate; the
 * list of served RPCs goes into the docs, and is nobody else's business.
 */
export const allowedDeepImports: ReadonlySet<string> = new Set([
  "scripts/proto/decoder.ts → src/proto/descriptor.ts",
  "scripts/proto/plan.ts → src/proto/descriptor.ts",
  "scripts/generate-docs.ts → src/api/grpc/methods.ts",
]);
