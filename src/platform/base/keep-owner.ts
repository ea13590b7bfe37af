/** A file that takes another one's place is its owner's, whoever makes it: a tool that root runs, say. */
import { chownSync, statSync } from "node:fs";

/**
 * Gives `successor` the owner of `file`, if this process may give files away: else the file serves its maker all the same.
 * Throws the system's error.
 */
export function keepOwner(file: string, replacement: string): void {
  const { uid, gid } = statSync(file);
  const current = statSync(replacement);
  if (current.uid === uid && current.gid === gid) return;
  try {
    chownSync(replacement, uid, gid);
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    // EINVAL: the other one is unknown in this process' user namespace.
    if (!["EPERM", "EINVAL"].includes(code)) throw error;
  }
}
