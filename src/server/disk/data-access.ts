/**
 * Checks that this process can use the files in a data directory. The check runs before anything is created or opened,
 * so that a member fails at startup with the offending path and a remedy. Otherwise, a member whose WAL directory is
 * not writable would serve until it needs a new segment, and exit only then.
 *
 * Thread: main, at startup. Changes nothing on disk.
 */
import { accessSync, constants, lstatSync, readdirSync, statSync, type Stats } from "node:fs";
import { dirname, join, resolve } from "node:path";

/** Thrown when the data directory cannot be used. The message gives the reason and a remedy. */
export class DataDirError extends Error {
  override readonly name: string = "DataDirError";
}

/**
 * Thrown when the WAL has lost entries that this member may have acknowledged. The member must never vote or
 * acknowledge anything again.
 */
export class LogLossError extends DataDirError {
  override readonly name = "LogLossError";
}

/** The paths to check. Any of them may not exist yet. */
export interface PathsToCheck {
  readonly dirs: readonly string[];
  /** Returns the files to check. Called once the directories are known to be readable. */
  readonly files: () => readonly string[];
}

/** access(2): throws the system's error if the path cannot be read, written or, for a directory, entered. */
export type Access = (path: string, mode: number) => void;

/** Returns the paths in `dir` whose names match, sorted by name. Returns none if `dir` is not a directory. */
export function filesIn(dir: string, name: RegExp): string[] {
  if (!isDirectory(statOf(dir))) return [];
  return withDataDirError(dir, () => readdirSync(dir).toSorted())
    .filter((each) => name.test(each))
    .map((each) => join(dir, each));
}

/** Throws `DataDirError` if this process cannot read and write a path, or if the path has the wrong file type. */
export function checkPathsUsable({ dirs, files }: PathsToCheck, access: Access = accessSync): void {
  for (const path of dirs) {
    if (statOf(path) === undefined) checkCreatable(path, access);
    else checkDirectory(path, access);
  }
  for (const path of files()) checkFile(path, access);
}

/** Checks that a missing directory can be created: its nearest existing ancestor must be writable. */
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

/** Returns the path's stats, or undefined if it does not exist. */
function statOf(path: string): Stats | undefined {
  return withDataDirError(path, () => ignoringNotDir(() => statSync(path, { throwIfNoEntry: false })));
}

/**
 * Runs `operation`, and returns undefined if an ancestor of the path is a file (ENOTDIR). That ancestor is reported
 * when it is checked itself.
 */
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

/** Runs a file system operation on `path`, and converts its errors to `DataDirError`. */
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
