/** Makes what was written to a file, or the names in a folder, outlive a power cut. */
import { closeSync, fsyncSync, openSync } from "node:fs";

/** Throws the system's error. */
export function syncPath(path: string): void {
  const fd = openSync(path, "r");
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}
