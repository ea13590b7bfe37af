import { closeSync, fstatSync, openSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

/** O_PATH: a descriptor that refers to a file without counting as having it open. */
const pathOnly = 0o10_000_000;

/**
 * Returns a function that waits until the file has been truncated to zero length. It never resolves if the file is only
 * unlinked. Call this before the file is unlinked.
 */
export function watchTruncation(path: string): () => Promise<void> {
  const fd = openSync(path, pathOnly);
  return async () => {
    while (fstatSync(fd).size > 0) await delay(10);
    closeSync(fd);
  };
}
