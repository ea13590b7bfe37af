/** Preserves a file's owner when the file is replaced, for example by a tool that runs as root. */
import { chownSync, statSync } from "node:fs";

/**
 * Changes the owner and group of `replacement` to those of `file`. Does nothing if the process is not permitted to; the
 * file is still usable by its creator. Throws any other system error.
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
