/**
 * Opens bbolt database files: snapshots written by `snapshot save`, which end with a digest, and etcd's own database
 * files, which do not.
 */
import { statSync } from "node:fs";
import { BoltFile, checkBolt } from "../../storage/bolt/index.js";
import { CommandError, ExitCode } from "../cli/index.js";
import { checkDigest, databaseBytes } from "../../storage/snap/index.js";

export { checkDigest, databaseBytes };

/** Throws CommandError if the file does not exist. */
export function requireFile(path: string): void {
  const found = statSync(path, { throwIfNoEntry: false });
  if (found === undefined) throw new CommandError(ExitCode.Error, `stat ${path}: no such file or directory`);
}

/** Opens the file and runs bbolt's consistency check on every page. */
export function openChecked(path: string): BoltFile {
  const file = openDatabase(path);
  const findings = checkBolt(file);
  if (findings.length === 0) return file;
  file.close();
  const lines = findings.map(({ message }) => message).join("\n");
  throw new CommandError(
    ExitCode.Error,
    `snapshot file integrity check failed. ${findings.length} errors found.\n${lines}`,
  );
}

/** Opens the file without checking its consistency. */
export function openDatabase(path: string): BoltFile {
  try {
    return BoltFile.open(path, databaseBytes(path));
  } catch (error) {
    throw new CommandError(ExitCode.Error, `invalid database: ${(error as Error).message}`);
  }
}
