/**
 * Makes durable what an earlier process left in the data directory. A process that is killed between a change and its
 * fsync leaves the change in the page cache, where the next process sees it and a power loss can still undo it.
 */
import { readdirSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { syncPath } from "../../platform/base/index.js";
import type { MemberPaths } from "./member-paths.js";

/** Errors for a path that is missing, that the member cannot read, or that is on a read-only file system. */
const unusablePathCodes = ["ENOENT", "ENOTDIR", "EACCES", "EPERM", "EROFS", "EINVAL"];

/** Syncs the WAL, the database and their directories. Must run before anything relies on their contents. */
export function syncInheritedFiles({ dataDir, memberDir, snapDir, walDir, dbPath }: MemberPaths): void {
  const names = ifUsable(() => readdirSync(walDir)) ?? [];
  const segments = names.filter((name) => name.endsWith(".seg")).map((name) => join(walDir, name));
  // The earlier process may have created the directories too.
  const directories = [snapDir, walDir, memberDir, dataDir].flatMap((path) => [resolve(path), dirname(resolve(path))]);
  for (const path of new Set([...segments, dbPath, ...directories])) ifUsable(() => syncPath(path));
}

/** Later steps report an unusable path if the member needs it, with a more specific message. */
function ifUsable<T>(operation: () => T): T | undefined {
  try {
    return operation();
  } catch (error) {
    if (unusablePathCodes.includes((error as NodeJS.ErrnoException).code ?? "")) return undefined;
    throw error;
  }
}
