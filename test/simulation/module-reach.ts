/**
 * Finds the server's modules that the simulation does not run. Every module in `directories` is taken to make decisions,
 * unless `exceptions` says why it is left out. A new feature therefore fails a long run until the seeds enable it.
 */
import { readdirSync, readFileSync } from "node:fs";
import { compiledUrl } from "./mutation.js";

const directories = ["api/grpc", "raft", "server"];

/** The modules and directories that need not be reached, by reason. */
export const exceptions: Readonly<Record<string, readonly string[]>> = {
  "implements a port with the operating system": [
    "server/cluster/snapshot-files",
    "server/disk/data-volumes",
    "server/disk/database-lock",
    "server/disk/directories",
    "server/disk/low-disk-mark",
    "server/disk/quota-note",
    "server/disk/state-files",
    "server/divergence/quarantine-mark",
    "server/member/clock",
    "server/member/start-server",
    "server/requests/apply-worker",
  ],
  "works on real files before the member is assembled, as repair and rejoining do": [
    "server/bootstrap/",
    "server/offline/",
    "server/recovery/",
    "server/disk/data-access",
    "server/disk/data-dir",
    "server/disk/directory-checks",
    "server/disk/file-switch",
    "server/disk/legacy-layout",
    "server/disk/member-paths",
    "server/disk/new-data-dir",
    "server/disk/staging-space",
    "server/disk/sync-inherited",
  ],
  "has its own seeded model": ["server/backup/"],
  "only reports, or manages the process's memory": [
    "api/grpc/health",
    "api/grpc/metrics",
    "server/member/growth-collector",
    "server/member/idle-memory",
    "server/member/metrics",
    "server/raft/raft-status",
  ],
  "needs an etcd member, Kubernetes, the HTTP thread or LMDB's file": [
    "api/grpc/handed-over-calls",
    "api/grpc/snapshot-catch-up",
    "server/cluster/downgrades",
    "server/disk/kubernetes-deletion",
    "server/maintenance/maintenance-policy",
    "server/maintenance/scraped-size",
  ],
};

/** Returns the modules that contain code, as paths relative to src/ without an extension. */
export function serverModules(): string[] {
  return directories
    .flatMap((directory) =>
      readdirSync(new URL(`../../src/${directory}`, import.meta.url), { recursive: true, encoding: "utf8" })
        .filter((name) => /^[^.]*\.js$/.test(name))
        .map((name) => `${directory}/${name.slice(0, -".js".length)}`),
    )
    .filter((file) => /\bclass\b|\bfunction\b|=>/.test(readFileSync(compiledUrl({ file }), "utf8")));
}

export const isCoveredBy = (module: string, exception: string): boolean =>
  exception.endsWith("/") ? module.startsWith(exception) : module === exception;

/**
 * Returns the modules of which less than half of the functions have run, so that being constructed is not enough.
 * `functionCounts` has the number of calls by "module:offset".
 */
export function unreachedModules(functionCounts: Readonly<Record<string, number>>): string[] {
  const [functions, excepted] = [Object.entries(functionCounts), Object.values(exceptions).flat()];
  return serverModules().filter((module) => {
    const own = functions.filter(([name]) => name.startsWith(`${module}:`));
    const isReached = own.length > 0 && 2 * own.filter(([, count]) => count > 0).length >= own.length;
    return !isReached && !excepted.some((exception) => isCoveredBy(module, exception));
  });
}
