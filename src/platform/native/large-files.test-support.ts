import { closeSync, fstatSync, openSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

/** O_PATH: a descriptor that names a file, and does not count as having it open. */
const pathOnly = 0o10_000_000;

/**
 * To be called while the file has its name. What it returns resolves when the file has been shrunk to nothing, and never
 * for one that was only removed.
 */
export function watchTruncation(path: string): () => Promise<void> {
  const fd = openSync(path, pathOnly);
  return async () => {
    while (fstatSync(fd).size > 0) await delay(10);
    closeSync(fd);
  };
}
