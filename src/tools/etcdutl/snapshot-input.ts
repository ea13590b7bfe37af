/**
 * Turns the file that a user passes as a snapshot into a plain bbolt file. It is recognized by its content: a snapshot, a
 * copy of `member/snap/db` from etcd or etcd-ts, or one of these in a gzip, zip or age file.
 */
import { createReadStream, createWriteStream, mkdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGunzip } from "node:zlib";
import type { BackupKey } from "../../backup/index.js";
import { CommandError, ExitCode } from "../cli/index.js";
import { boltCopyOf } from "../../server/index.js";
import { fileFormatOf } from "../../storage/snap/index.js";
import { requireFile } from "./database.js";
import { decryptFile } from "./encryption.js";
import { Progress } from "./progress.js";
import { withScratchDirectory } from "./scratch-directory.js";

/** Returns the bbolt file: `path` itself, which is never changed, or one in `scratchDir`. The caller removes `scratchDir`. */
export async function readSnapshotInput(
  path: string,
  scratchDir: string,
  keys: readonly BackupKey[] = [],
): Promise<string> {
  requireFile(path);
  if (!statSync(path).isFile()) throw new CommandError(ExitCode.Error, `${path} is not a regular file`);
  const decrypted = fileFormatOf(path) === "age" ? await decryptFile(path, scratchDir, keys) : path;
  const plain = await decompressed(decrypted, scratchDir);
  const format = fileFormatOf(plain);
  const name = plain === path ? path : `the content of ${path}`;
  if (format === "placeholder")
    throw new CommandError(
      ExitCode.Error,
      `${name} is not a database: it was left by an interrupted restore or conversion`,
    );
  // An unknown file may be a bbolt file whose first meta page is corrupt.
  if (format === "bbolt" || format === "unknown") return plain;
  if (format !== "lmdb")
    throw new CommandError(ExitCode.Error, `${name} is a ${format} file: extract the snapshot from it first`);
  const progress = new Progress("reading the database");
  try {
    return await boltCopyOf(plain, scratchDir, progress.update, name);
  } finally {
    progress.end();
    if (plain !== path) rmSync(plain);
  }
}

/** Calls `use` with the bbolt file. Unless `path` is one, it is written below $TMPDIR and removed afterwards. */
export async function withSnapshotInput<T>(
  path: string,
  use: (boltPath: string) => T | Promise<T>,
  keys: readonly BackupKey[] = [],
): Promise<T> {
  if (fileFormatOf(path) === "bbolt") return use(path);
  requireFile(path);
  return withScratchDirectory(async (scratchDir) => use(await readSnapshotInput(path, scratchDir, keys)));
}

async function decompressed(path: string, scratchDir: string): Promise<string> {
  const format = fileFormatOf(path);
  if (format !== "gzip" && format !== "zip") return path;
  mkdirSync(scratchDir, { recursive: true, mode: 0o700 });
  const target = join(scratchDir, "decompressed");
  try {
    if (format === "zip") await (await import("./zip-snapshot.js")).extractSnapshot(path, target);
    else await pipeline(createReadStream(path), createGunzip(), createWriteStream(target, { mode: 0o600 }));
    return target;
  } catch (error) {
    throw new CommandError(ExitCode.Error, `cannot decompress the ${format} file ${path}: ${(error as Error).message}`);
  }
}
