/**
 * Finds the server's modules that the simulation does not run. Every module in `directories` is taken to make decisions,
 * unless it works on real files, or `exceptions` says why it is left out. A new feature therefore
 * fails a long run until the seeds enable it.
 */
import { readdirSync, readFileSync } from "node:fs";
import { compiledUrl } from "./mutation.js";

const directories = ["api/grpc", "raft", "server"];

/** The modules and directories that need not be reached, by reason. */
export const exceptions: Readonly<Record<string, readonly string[]>> = {
  "implements a port with the operating system": [
    "server/disk/database-lock",
    "server/disk/quota-note",
    "server/member/clock",
    "server/member/start-server",
    "server/requests/apply-worker",
  ],
  "looks up hosts at a first start, or converts a data directory at an operator's request": [
    "server/bootstrap/discovery",
    "server/bootstrap/host-check",
    "server/bootstrap/peer-url-match",
    "server/bootstrap/srv",
    "server/offline/",
    "server/recovery/intact-copy",
  ],
  "has its own randomized test": ["api/grpc/txn-conflicts", "server/backup/"],
  "only reports, or manages the process's memory": [
    "api/grpc/health",
    "api/grpc/metrics",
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
  ],
};

/** Returns the modules that contain code and do not import node:fs, as paths relative to src/ without an extension. */
export function serverModules(): string[] {
  return directories
    .flatMap((directory) =>
      readdirSync(new URL(`../../src/${directory}`, import.meta.url), { recursive: true, encoding: "utf8" })
        .filter((name) => /^[^.]*\.js$/.test(name))
        .map((name) => `${directory}/${name.slice(0, -".js".length)}`),
    )
    .filter((file) => {
      const text = readFileSync(compiledUrl({ file }), "utf8");
      return /\bclass\b|\bfunction\b|=>/.test(text) && !text.includes('from "node:fs');
    });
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
