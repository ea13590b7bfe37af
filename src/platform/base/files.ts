/**
 * Helpers for replacing files: keeping the old one, preserving the owner, and making the change durable. They also work
 * on file systems without hard links, owners or modes, such as SMB shares, exFAT and many FUSE file systems.
 */
import {
  chmodSync,
  chownSync,
  closeSync,
  constants,
  copyFileSync,
  fsyncSync,
  linkSync,
  openSync,
  readSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { open } from "node:fs/promises";

/**
 * Errors of an operation that the file system lacks, or does not permit this user. `chown` fails with EINVAL if the
 * owner is not mapped in this process's user namespace.
 */
const unsupportedCodes = ["EPERM", "EACCES", "EINVAL", "ENOSYS", "ENOTSUP", "EMLINK", "EXDEV"];
const copyChunkBytes = 1 << 20;

/** Runs `operation` and returns true, or returns false if it is unsupported. Throws any other system error. */
function attempt(operation: () => void): boolean {
  try {
    operation();
    return true;
  } catch (error) {
    if (unsupportedCodes.includes((error as NodeJS.ErrnoException).code ?? "")) return false;
    throw error;
  }
}

/** Copies a file, and makes the copy accessible only to its owner. */
export function copyPrivately(from: string, to: string): void {
  // `copyFileSync` can share blocks, but fails if it cannot set the mode.
  if (!attempt(() => copyFileSync(from, to, constants.COPYFILE_FICLONE))) copyContent(from, to);
  attempt(() => chmodSync(to, 0o600));
}

function copyContent(from: string, to: string): void {
  const chunk = new Uint8Array(copyChunkBytes);
  const source = openSync(from, "r");
  try {
    writeFileSync(to, "", { mode: 0o600 });
    for (let count = readSync(source, chunk); count > 0; count = readSync(source, chunk))
      writeFileSync(to, chunk.subarray(0, count), { flag: "a" });
  } finally {
    closeSync(source);
  }
}

/**
 * Gives a file a second name, or makes a synced copy where there are no hard links. The caller must sync the directory,
 * and discard `to` after an error or a crash.
 */
export function linkOrCopy(from: string, to: string): void {
  if (attempt(() => linkSync(from, to))) return;
  copyPrivately(from, to);
  keepOwner(from, to);
  syncPath(to);
}

/**
 * Changes the owner and group of `replacement` to those of `file`, which matters to a tool that runs as root. Does
 * nothing if the process is not permitted to; the file is still usable by its creator. Throws any other system error.
 */
export function keepOwner(file: string, replacement: string): void {
  const { uid, gid } = statSync(file);
  const current = statSync(replacement);
  if (current.uid !== uid || current.gid !== gid) attempt(() => chownSync(replacement, uid, gid));
}

/** Calls fsync on a file or directory. Throws the system error on failure. */
export function syncPath(path: string | Buffer): void {
  const fd = openSync(path, "r");
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

/** Like `syncPath`, but does not block the thread. */
export async function syncPathAsync(path: string): Promise<void> {
  const handle = await open(path, "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
