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

export interface FolderRule {
  readonly folders: readonly string[];
  /** npm packages; Node's own modules are free except in `pure` folders. */
  readonly packages?: readonly string[];
  /** No I/O, no clock, no async: neither Node's modules nor promises. */
  readonly pure?: boolean;
}

const state = ["proto", "errors", "metrics", "storage/backend"];

const aboveServer = [
  "proto",
  "errors",
  "metrics",
  "config",
  "native",
  "raft",
  // For the snapshot that a member's data is made from.
  "bolt",
  "storage/wal",
  // For the data of a real etcd.
  "storage/etcd-log",
  "storage/snap",
  "storage/backend",
  "storage/mvcc",
  "lease",
  "auth",
  "membership",
  "apply",
  "backup",
  "jobs",
  "peer",
  // For the state of another member, and the discovery service.
  "client",
  "tls",
];

/** A folder not yet there may be listed; one that is there and is not listed is a finding. */
export const importTable: Readonly<Record<string, FolderRule>> = {
  base: { folders: [], packages: ["pino"] },
  proto: { folders: [] },
  errors: { folders: [] },
  metrics: { folders: [], packages: ["prom-client"] },
  config: { folders: [], packages: ["yaml"] },
  native: { folders: [] },
  raft: { folders: ["proto"], pure: true },
  bolt: { folders: [] },
  "storage/wal": { folders: ["proto", "metrics", "native"] },
  "storage/etcd-log": { folders: ["proto", "native"] },
  "storage/snap": { folders: ["proto", "native", "bolt", "storage/backend"] },
  "storage/backend": { folders: ["metrics", "native"], packages: ["lmdb"] },
  "storage/mvcc": { folders: state },
  lease: { folders: state },
  // config: the options of tokens stand in one flag's text.
  auth: { folders: [...state, "config"] },
  membership: { folders: ["proto", "errors", "storage/backend"] },
  // tls: certificates for the tests of the S3 store.
  backup: {
    folders: ["native", "tls", "bolt", "storage/backend", "storage/snap"],
    packages: [
      "@aws-sdk/client-s3",
      "@smithy/node-http-handler",
      "age-encryption",
      "http-proxy-agent",
      "https-proxy-agent",
    ],
  },
  jobs: {
    folders: ["proto", "errors", "metrics", "native", "bolt", "storage/backend", "storage/snap", "backup"],
    packages: ["piscina"],
  },
  apply: { folders: [...state, "native", "storage/mvcc", "storage/snap", "jobs", "lease", "auth", "membership"] },
  peer: { folders: ["proto", "errors", "metrics", "native", "raft", "membership", "tls"] },
  server: { folders: aboveServer },
  tls: { folders: ["config", "metrics", "native"] },
  api: {
    // client: spans go to a collector by gRPC.
    folders: ["proto", "errors", "metrics", "config", "native", "auth", "membership", "client", "server", "tls"],
    packages: ["@btc-vision/uwebsockets.js", "@rjweb/uws", "ws"],
  },
  // native: TLS, and the call of a command that makes no other.
  client: { folders: ["proto", "errors", "native"] },
  cli: { folders: [] },
  // config: how URLs of members are read, which is all of it that comes into the command's bundle.
  ctl: { folders: ["proto", "errors", "config", "client", "cli"], packages: ["diff"] },
  proxy: { folders: ["proto", "errors", "metrics", "config", "native", "tls", "client", "cli"] },
  utl: {
    // The server knows what a member's folder has to hold.
    folders: [
      "cli",
      "proto",
      "native",
      "bolt",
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
    folders: [
      "config",
      "membership",
      "metrics",
      "native",
      "peer",
      "server",
      "api",
      "tls",
      "cli",
      "ctl",
      "utl",
      "proxy",
    ],
  },
};

/**
 * Rooms within a folder, from the lowest to the highest: a room imports itself and those before it. What stands at the
 * folder's top imports them all, and none of them imports that.
 */
export const roomOrder: Readonly<Record<string, readonly string[]>> = {
  apply: ["messages", "requests", "leases", "read", "write", "watch", "upkeep"],
};

/**
 * Single imports past an index.ts. The generator cannot load the index.ts that re-exports what it is to generate; the
 * list of served RPCs goes into the docs, and is nobody else's business.
 */
export const allowedInside: ReadonlySet<string> = new Set([
  "scripts/proto/decoder.ts → src/proto/descriptor.ts",
  "scripts/proto/plan.ts → src/proto/descriptor.ts",
  "scripts/generate-docs.ts → src/api/grpc/methods.ts",
]);
