/**
 * Backups in a directory, usually on a network file system. Files are evicted from the page cache as they are written
 * and read, so they do not displace the database, and a read-back verifies the disk rather than the cache.
 */
import { mkdir, open, readdir, rename, rmdir, stat } from "node:fs/promises";
import { dirname, extname, join } from "node:path";
import { syncPathAsync } from "../platform/base/index.js";
import { removeLargeFile, writeThrough } from "../platform/native/index.js";
import type { BackupStore } from "./backup-store.js";
import { historyNamePattern } from "./catalog.js";
import { requireMounted, systemMountTables, type MountTables } from "./mounts.js";

/**
 * Bytes written between two fdatasync calls. Where `writeThrough` (incremental writeback) has no effect, a larger flush
 * would delay a WAL on the same disk.
 */
const flushBytes = 32 << 20;
/**
 * Bytes between two calls of `writeThrough`, which writes file data back and evicts it from the page cache. The amount
 * grows with a call's latency, to sustain 100 MB/s.
 */
const writeThroughBytes = { min: 128 << 10, perMs: 100_000, max: 2 << 20 };
const readBytes = 256 << 10;

/** Returns an error handler that treats these error codes as an empty listing. */
const emptyOn =
  (...codes: readonly string[]) =>
  (error: NodeJS.ErrnoException): never[] => {
    if (codes.includes(error.code ?? "")) return [];
    throw error;
  };

export class DirectoryStore implements BackupStore {
  readonly #directory: string;
  readonly #writer: string;
  readonly #mountTables: MountTables;

  constructor(directory: string, writer: string, mountTables = systemMountTables) {
    this.#mountTables = mountTables;
    this.#directory = directory;
    this.#writer = writer;
  }

  async list(): Promise<string[]> {
    const entries = await readdir(this.#directory).catch(emptyOn("ENOENT"));
    // Files under the mount point stay readable, so that they can be restored.
    if (entries.length === 0) await requireMounted(this.#directory, this.#mountTables);
    const names = entries.map(async (entry) => {
      // An unreadable lost+found is normal, but an unreadable backup history directory must not look empty.
      const ignored = historyNamePattern.test(entry) ? [] : ["EACCES"];
      // The leader may delete a directory during the listing.
      const inner = await readdir(join(this.#directory, entry)).catch(emptyOn("ENOENT", "ENOTDIR", ...ignored));
      return inner.map((name) => `${entry}/${name}`);
    });
    return (await Promise.all(names)).flat();
  }

  async *read(name: string): AsyncGenerator<Uint8Array, void> {
    const file = await open(join(this.#directory, name), "r");
    try {
      for (let [bytes, dropped] = [0, 0]; ;) {
        const { buffer, bytesRead } = await file.read(Buffer.allocUnsafeSlow(readBytes));
        bytes += bytesRead;
        if (bytesRead === 0 || bytes - dropped >= writeThroughBytes.max) await writeThrough(file.fd, (dropped = bytes));
        if (bytesRead === 0) return;
        yield buffer.subarray(0, bytesRead);
      }
    } finally {
      await file.close();
    }
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const path = join(this.#directory, name);
    await requireMounted(this.#directory, this.#mountTables);
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    const partial = await this.#partialPath(name);
    try {
      await writeFlushed(partial, chunks);
      await rename(partial, path);
    } catch (error) {
      await removeFile(partial).catch(() => {});
      throw error;
    }
    await syncPathAsync(dirname(path));
    await syncPathAsync(this.#directory);
  }

  async remove(name: string): Promise<void> {
    const path = join(this.#directory, name);
    await removeFile(path);
    // This succeeds only if the directory is now empty.
    await rmdir(dirname(path)).catch(() => {});
  }

  /**
   * Returns the temporary path for a file whose directory exists. There is one per member and kind of file, so the next
   * write replaces what a killed process left. Members of different histories can have the same ID, so in a location
   * with several histories the name includes the history.
   */
  async #partialPath(name: string): Promise<string> {
    const history = dirname(name);
    const isShared = (await readdir(this.#directory)).some(
      (entry) => entry !== history && historyNamePattern.test(entry),
    );
    return join(this.#directory, `${this.#writer}${isShared ? `-${history}` : ""}${extname(name)}.partial`);
  }
}

/** `removeLargeFile` opens the file synchronously. The asynchronous `stat` makes a hung mount block before that. */
async function removeFile(path: string): Promise<void> {
  await stat(path).catch(() => {});
  await removeLargeFile(path);
}

async function writeFlushed(path: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  const file = await open(path, "w", 0o600);
  try {
    let [bytes, writeThroughAt, flushAt] = [0, writeThroughBytes.min, flushBytes];
    for await (const chunk of chunks) {
      await file.writeFile(chunk);
      bytes += chunk.length;
      if (bytes < writeThroughAt) continue;
      const startMs = performance.now();
      await writeThrough(file.fd, bytes);
      const { min, perMs, max } = writeThroughBytes;
      writeThroughAt = bytes + Math.min(max, Math.max(min, (performance.now() - startMs) * perMs));
      if (bytes < flushAt) continue;
      await file.datasync();
      flushAt = bytes + flushBytes;
    }
    await file.sync();
  } finally {
    await file.close();
  }
}
