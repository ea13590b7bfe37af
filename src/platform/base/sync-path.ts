/** Makes the contents of a file, or the entries of a directory, durable. */
import { closeSync, fsyncSync, openSync } from "node:fs";

/** Calls fsync on a file or directory. Throws the system error on failure. */
export function syncPath(path: string | Buffer): void {
  const fd = openSync(path, "r");
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}
