/**
 * Whether this process may use what is in a data folder. Asked before anything is made or opened, so that a member
 * that could not go on is refused at its start, with the path at fault and what to do: a log whose folder takes no
 * new file would serve until its next segment is due, and end then.
 *
 * Thread: main, at start. Changes nothing.
 */
import { accessSync, constants, lstatSync, readdirSync, statSync, type Stats } from "node:fs";
import { dirname, join, resolve } from "node:path";

/** The data folder cannot be used; the message says why and what to do. */
export class DataDirError extends Error {
  override readonly name: string = "DataDirError";
}

/** The log has lost entries that this member may have acknowledged: it must not vote, nor acknowledge anything again. */
export class LogLossError extends DataDirError {
  override readonly name = "LogLossError";
}

/** What is to be used; any of it may be missing. */
export interface PathsToCheck {
  readonly dirs: readonly string[];
  /** Asked for once the folders are known to be readable. */
  readonly files: () => readonly string[];
}

/** access(2): throws what the system says against reading, writing and, for folders, entering. */
export type Access = (path: string, mode: number) => void;

/** Files of a folder, if it is one, whose names match; in the order of their names. */
export function filesIn(dir: string, name: RegExp): string[] {
  if (!isDirectory(statOf(dir))) return [];
  return withDataDirError(dir, () => readdirSync(dir).toSorted())
    .filter((each) => name.test(each))
    .map((each) => join(dir, each));
}

/** Refuses what this process may not read and write, and what is of another kind. Throws DataDirError. */
export function checkPathsUsable({ dirs, files }: PathsToCheck, access: Access = accessSync): void {
  for (const path of dirs) {
    if (statOf(path) === undefined) checkCreatable(path, access);
    else checkDirectory(path, access);
  }
  for (const path of files()) checkFile(path, access);
}

/** A folder that is to be made: the nearest one above it must take it. */
function checkCreatable(path: string, access: Access): void {
  let ancestor = resolve(path);
  for (; statOf(ancestor) === undefined && dirname(ancestor) !== ancestor; ancestor = dirname(ancestor)) {
    if (isDanglingLink(ancestor)) {
      throw new DataDirError(
        `${ancestor} is a symbolic link to a path that does not exist. Create that directory, or choose another --data-dir or --wal-dir.`,
      );
    }
  }
  checkDirectory(ancestor, access);
}

function checkDirectory(path: string, access: Access): void {
  const stat = statOf(path);
  if (!isDirectory(stat)) throw new DataDirError(`${path} is not a directory. Choose another --data-dir or --wal-dir.`);
  withDataDirError(path, () => access(path, constants.R_OK | constants.W_OK | constants.X_OK), stat);
}

function checkFile(path: string, access: Access): void {
  const stat = statOf(path);
  if (stat === undefined) return;
  if (!stat.isFile()) {
    throw new DataDirError(
      `${path} is not a file, but the server expects one there. Restore the original file, or move this entry away.`,
    );
  }
  withDataDirError(path, () => access(path, constants.R_OK | constants.W_OK), stat);
}

const isDirectory = (stat: Stats | undefined): boolean => stat?.isDirectory() ?? false;

/** Undefined: nothing is there. */
function statOf(path: string): Stats | undefined {
  return withDataDirError(path, () => ignoringNotDir(() => statSync(path, { throwIfNoEntry: false })));
}

/** Undefined, too, where something above is a file, which is named when its turn comes. */
function ignoringNotDir<T>(operation: () => T): T | undefined {
  try {
    return operation();
  } catch (error) {
    if (codeOf(error) === "ENOTDIR") return undefined;
    throw error;
  }
}

function isDanglingLink(path: string): boolean {
  const link = withDataDirError(path, () => ignoringNotDir(() => lstatSync(path, { throwIfNoEntry: false })));
  return link?.isSymbolicLink() ?? false;
}

const codeOf = (error: unknown): string | undefined => (error as NodeJS.ErrnoException).code;

/** What the system answers about `path`; its refusals become DataDirErrors. */
function withDataDirError<T>(path: string, operation: () => T, stat?: Stats): T {
  try {
    return operation();
  } catch (error) {
    throw new DataDirError(`${path} cannot be used: ${adviceOn(error, stat)} Nothing was changed.`);
  }
}

function adviceOn(error: unknown, stat: Stats | undefined): string {
  const code = codeOf(error);
  const user = process.getuid?.();
  switch (code) {
    case "EACCES":
    case "EPERM":
      return (
        `this process runs as user ${user} and lacks read and write permission` +
        `${stat === undefined ? "" : ` (its owner is user ${stat.uid}, its mode ${(stat.mode & 0o777).toString(8)})`}. ` +
        "Start the server as the owner of the data, or change the owner of all of it to this user (chown -R)."
      );
    case "EROFS":
      return "its file system is mounted read-only. Mount it read-write, or choose another --data-dir or --wal-dir.";
    default:
      return `the operating system returned ${code ?? String(error)}. Choose another --data-dir or --wal-dir.`;
  }
}
