/**
 * Makes durable what an earlier process left in the data directory. A process that is killed between a change and its
 * fsync leaves the change in the page cache, where the next process sees it and a power loss can still undo it.
 */
import { readdir } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { syncPathAsync } from "../../platform/base/index.js";
import type { MemberPaths } from "./member-paths.js";

/** Errors for a path that is missing, that the member cannot read, or that is on a read-only file system. */
const unusablePathCodes = ["ENOENT", "ENOTDIR", "EACCES", "EPERM", "EROFS", "EINVAL"];

/**
 * Syncs the WAL, the database and their directories. Must complete before anything relies on their contents. The syncs
 * run concurrently, so that a slow disk delays a restart less.
 */
export async function syncInheritedFiles({ dataDir, memberDir, snapDir, walDir, dbPath }: MemberPaths): Promise<void> {
  const names = (await readdir(walDir).catch(ignoreUnusable)) ?? [];
  const segments = names.filter((name) => name.endsWith(".seg")).map((name) => join(walDir, name));
  // The earlier process may have created the directories too.
  const directories = [snapDir, walDir, memberDir, dataDir].flatMap((path) => [resolve(path), dirname(resolve(path))]);
  const paths = new Set([...segments, dbPath, ...directories]);
  await Promise.all(Array.from(paths, (path) => syncPathAsync(path).catch(ignoreUnusable)));
}

/** Later steps report an unusable path if the member needs it, with a more specific message. */
function ignoreUnusable(error: NodeJS.ErrnoException): undefined {
  if (!unusablePathCodes.includes(error.code ?? "")) throw error;
}
