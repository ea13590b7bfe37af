/** Assigns test files to the two tiers (docs/internals/testing.md). An unlisted file runs under `npm test`. */
import { readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";
import type { Tier } from "../../src/platform/base/test-tier.test-support.js";
import { isLongRun } from "../../src/platform/base/test-tier.test-support.js";

const inDirectory = (directory: string, names: readonly string[]): string[] =>
  names.map((name) => `${directory}/${name}`);

/** Files that contain only extended tests, as paths without `.test.ts`. */
export const extendedFiles: readonly string[] = [
  // Comparisons with etcd, its tools or its Go libraries.
  ...inDirectory("test/conformance", [
    "auth",
    "boundaries",
    "cluster",
    "compaction",
    "conformance",
    "lease",
    "membership",
    "older-releases",
    "tables",
    "watch",
  ]),
  ...inDirectory("test/fuzz", ["addresses", "json", "proto", "txn"]),
  ...inDirectory("test/gateway", ["node-http", "side-by-side"]),
  ...inDirectory("test/e2e/cluster", [
    "learner-with-etcd",
    "migrate-page",
    "migration",
    "mixed",
    "read-retry",
    "replace",
    "replace-zones",
    "rolling-upgrades",
    "sick-cluster",
    "switch-binaries",
  ]),
  ...inDirectory("test/e2e/alone", ["concurrent-auth", "robustness", "watch-delay"]),
  "test/e2e/comparison/under-faults",
  "test/e2e/data-dir/with-etcd",
  ...inDirectory("test/e2e", [
    "bolt",
    "clientv3",
    "convert",
    "corrupt-member",
    "etcd-tests",
    "etcdctl",
    "etcdctl-long",
    "gateway-streams",
    "gateway-streams-node",
    "help",
    "http-hostile",
    "http2-misuse",
    "json-memory",
    "lease-checkpoint",
    "lock-election",
    "metrics",
    "numeric-flags",
    "read-memory",
    "options",
    "own-etcdctl",
    "own-etcdutl",
    "previous-version",
    "proxy",
    "slow-requests",
    "snapshot",
  ]),
  // Other external programs: Kubernetes, Prometheus, client libraries, strace, faketime, npm, other versions of Node.
  ...inDirectory("test/e2e/helm", ["helm-page", "templates", "upgrades"]),
  ...inDirectory("test/e2e", [
    "alerts",
    "apiserver",
    "clock",
    "durability",
    "install",
    "kubernetes-incidents",
    "kubernetes-namespace",
    "kubernetes-split",
    "node-versions",
    "npm-etcd3",
    "python-aetcd",
    "secure-cluster",
  ]),
  "test/e2e/library/package",
  "test/e2e/patroni/switchover",
  "test/e2e/data-dir/exfat",
  ...inDirectory("test/e2e/cluster", ["bundled-node", "kubernetes-page"]),
  // Chromium, and Kubernetes' Go libraries.
  ...inDirectory("test/e2e/console", ["apiserver", "kubernetes", "page", "story", "writes"]),
  // The artifacts of a release, which need Debian's tools and downloads.
  ...inDirectory("test/e2e/release", [
    "archive",
    "arm64",
    "containers-page",
    "debian-package",
    "gateway",
    "image",
    "kubeadm",
    "reproducible",
    "runbooks",
    "systemd-unit",
  ]),
  // Long runs under faults or load.
  ...inDirectory("test/e2e", [
    "bench-endpoints",
    "bench-endpoints-secure",
    "bench-large-store",
    "bench-report",
    "bench-scenarios",
    "bench-workloads",
    "hostile-clients",
  ]),
  ...inDirectory("test/e2e/cluster", [
    "dns-faults",
    "failures",
    "faults",
    "many-watches",
    "peer-proxies",
    "sick-member-clients",
  ]),
  ...inDirectory("test/e2e/power-loss", ["single-member", "under-load", "volatile-disk"]),
  "test/fuzz/tls",
  ...inDirectory("test/e2e/native", ["fuzz", "sanitizers", "warnings"]),
  // Files that start many processes.
  ...inDirectory("test/e2e", [
    "audit-coverage",
    "audit-output",
    "backup-format",
    "force-new-cluster",
    "host",
    "large/free-space",
    "leader-change",
    "library/test-server",
    "logins",
    "npm-cluster",
    "option-table",
    "slow-readers",
    "threads",
    "tls-trust",
  ]),
  ...inDirectory("test/e2e/cluster", [
    "leader-priority",
    "operation-page",
    "security-page",
    "serving-learner",
    "tour-page",
    "zones-page",
  ]),
  ...inDirectory("test/e2e/data-dir", ["database-file", "full-disk", "torn-copy", "v2-data"]),
  ...inDirectory("test/e2e/tools", ["errors", "examples", "extensions", "import", "jwt", "manual-output", "streams"]),
];

/**
 * Slow files, which a tier runs only with LONG=1. Each comment names the files that test the same subsystem with real
 * processes in every run.
 */
export const longFiles: readonly string[] = [
  // Faults: cluster/sick-members, cluster/relay, member-repair and power-loss/single-member.
  ...inDirectory("test/e2e/cluster", [
    "dns-faults",
    "failures",
    "faults",
    "peer-proxies",
    "sick-member-clients",
    "wait-for-peers",
    "withdrawn-clients",
  ]),
  ...inDirectory("test/e2e", ["comparison/under-faults", "power-loss/under-load", "stalled-storage"]),
  // Migration and membership: cluster/mixed, cluster/replace and convert.
  ...inDirectory("test/e2e/cluster", [
    "growth",
    "migrate-page",
    "migration",
    "replace-zones",
    "rolling-upgrades",
    "switch-binaries",
  ]),
  // Data directories and recovery: data-dir-errors, crash-check, snapshot and force-new-cluster.
  ...inDirectory("test/e2e/data-dir", ["database-file", "exfat", "interrupted", "with-etcd"]),
  ...inDirectory("test/e2e", ["cluster/recovery-page", "database-check"]),
  // Backups: backup and backup-leader.
  ...inDirectory("test/e2e", ["backup-hung", "backup-storage"]),
  // Limits: http2-misuse, slow-readers, watch-burst and tls.
  ...inDirectory("test/e2e", ["cluster/many-watches", "hostile-clients", "resource-limits"]),
  "test/fuzz/tls",
  // Native code: large/free-space and http-hostile.
  ...inDirectory("test/e2e/native", ["fuzz", "sanitizers"]),
  // Kubernetes and monitoring: apiserver and metrics.
  ...inDirectory("test/e2e", ["alerts", "kubernetes-incidents", "kubernetes-namespace", "kubernetes-split"]),
  "test/e2e/cluster/kubernetes-page",
  // Tools: own-etcdctl, console/page, tools/doctor-member and tools/revert.
  ...inDirectory("test/e2e", ["console/apiserver", "console/story", "doctor/advice", "etcdctl-long"]),
  ...inDirectory("test/e2e/tools", ["doctor-cluster", "errors", "revert-deleted", "revert-model"]),
  // Installation: npm-start and library/test-server.
  ...inDirectory("test/e2e", ["install", "library/package"]),
  // The benchmark: bench-workloads.
  ...inDirectory("test/e2e", [
    "bench-endpoints",
    "bench-endpoints-secure",
    "bench-large-store",
    "bench-report",
    "bench-scenarios",
  ]),
  // Conformance: conformance, membership, and older-releases, which also sends boundary values.
  ...inDirectory("test/conformance", ["boundaries", "cluster", "compaction", "tables"]),
  // etcd's own tests: etcd-tests.
  "test/e2e/alone/concurrent-auth",
  // The host: host and process.
  "test/e2e/clock",
  // The simulator: simulation.
  "test/simulation/simulate",
];

/** Files with tests of both tiers, of which the extended ones are slow and run only with LONG=1. */
export const longExtendedFiles: readonly string[] = [
  ...inDirectory("test/e2e", [
    "auto-maintenance",
    "cluster",
    "containment",
    "crash",
    "defrag",
    "member-repair",
    "process",
  ]),
  ...inDirectory("test/e2e/library", ["lifecycle", "sessions"]),
  ...inDirectory("test/e2e/cluster", ["auth", "divergence", "full-disk", "offline-member", "sick-members"]),
  "test/fuzz/certificates",
  "test/simulation/simulation",
];

/** The cluster and lifecycle tests, as directories or as paths without `.test.ts`. */
export const bundledNodeFiles: readonly string[] = inDirectory("test/e2e", [
  "cluster",
  "compaction-crash",
  "crash",
  "defrag",
  "leader-change",
  "member-repair",
  "membership",
  "power-loss",
  "process",
  "removal",
  "resource-limits",
  "service",
  "snapshot-install",
]);

const nameOf = (file: string): string => relative(join(packageRoot(), "dist"), file).replace(/\.test\.js$/, "");

/** Returns whether the extended tier runs all tests of the compiled file on the Node.js that releases bundle. */
export function runsOnBundledNode(file: string): boolean {
  if (!bundledNodeFiles.some((name) => `${nameOf(file)}/`.startsWith(`${name}/`))) return false;
  // Without LONG=1, a file that the basic tier has run in full is not repeated.
  return isLongRun() || hasTestsOf("extended", file);
}

/** Returns whether `tier` leaves out the compiled file, because LONG=1 is not set. */
export function needsLong(tier: Tier, file: string): boolean {
  const names = tier === "basic" ? longFiles : [...longFiles, ...longExtendedFiles];
  return !isLongRun() && names.includes(nameOf(file));
}

/** Returns whether the compiled test file has tests of both tiers. Each tier then loads it, and runs its own. */
export function isMixed(file: string): boolean {
  return /^import \{[^}]*\b(extendedTest|etcdTest|testWithBoth|libraryTest|etcdctlTest)\b/m.test(
    readFileSync(file, "utf8"),
  );
}

/** Returns whether the compiled test file has tests of `tier`. */
export function hasTestsOf(tier: Tier, file: string): boolean {
  if (extendedFiles.includes(nameOf(file))) return tier === "extended";
  return tier === "basic" || isMixed(file);
}
