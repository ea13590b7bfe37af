/** Helpers for replacing files: preserving the owner, and making the change durable. */
import { chownSync, closeSync, fsyncSync, openSync, statSync } from "node:fs";
import { open } from "node:fs/promises";

/**
 * Changes the owner and group of `replacement` to those of `file`, which matters to a tool that runs as root. Does
 * nothing if the process is not permitted to; the file is still usable by its creator. Throws any other system error.
 */
export function keepOwner(file: string, replacement: string): void {
  const { uid, gid } = statSync(file);
  const current = statSync(replacement);
  if (current.uid === uid && current.gid === gid) return;
  try {
    chownSync(replacement, uid, gid);
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    // EINVAL means that the owner is not mapped in this process's user namespace.
    if (!["EPERM", "EINVAL"].includes(code)) throw error;
  }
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

/** Makes the entries of a directory durable, without blocking the thread. */
export async function syncDirectory(path: string): Promise<void> {
  const dir = await open(path, "r");
  try {
    await dir.sync();
  } finally {
    await dir.close();
  }
}
