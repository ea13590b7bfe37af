/** Access to the small files in which a running member keeps state across restarts. */
import { readFileSync } from "node:fs";
import { rename, rm, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { syncPathAsync } from "../../platform/base/index.js";

export interface StateFiles {
  /** Throws the system's error, such as ENOENT. */
  read(path: string): Buffer;
  /** Replaces the file atomically and durably. */
  write(path: string, content: Uint8Array | string): Promise<void>;
}

export const systemFiles: StateFiles = {
  read: (path) => readFileSync(path),
  async write(path, content) {
    // An interrupted tool that ran as root may have left a file that this process cannot open.
    await rm(`${path}.tmp`, { force: true });
    await writeFile(`${path}.tmp`, content, { mode: 0o600, flush: true });
    await rename(`${path}.tmp`, path);
    await syncPathAsync(dirname(path));
  },
};
