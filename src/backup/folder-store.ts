/**
 * Backups in a folder, which may be another machine's. Files pass through the system's cache piece by piece and do not
 * stay there: the database's pages do, and what is read back comes from the disk.
 */
import { mkdir, open, readdir, rename, rmdir, stat } from "node:fs/promises";
import { dirname, extname, join } from "node:path";
import { removeLargeFile, writeThrough } from "../native/index.js";
import type { BackupStore } from "./backup-store.js";
import { seriesForm } from "./catalog.js";

/** Flushed together: where `writeThrough` does nothing, a longer flush would hold up others of the same disk. */
const flushBytes = 32 << 20;
/** Written through together: little, but where each time takes long, enough for 100 MB/s. */
const throughBytes = { min: 128 << 10, perMs: 100_000, max: 2 << 20 };
const readBytes = 256 << 10;

/** What cannot be listed for one of these reasons holds nothing. */
const noneFor =
  (...codes: readonly string[]) =>
  (error: NodeJS.ErrnoException): never[] => {
    if (codes.includes(error.code ?? "")) return [];
    throw error;
  };

export class FolderStore implements BackupStore {
  readonly #folder: string;
  readonly #writer: string;

  constructor(folder: string, writer: string) {
    this.#folder = folder;
    this.#writer = writer;
  }

  async list(): Promise<string[]> {
    const entries = await readdir(this.#folder).catch(noneFor("ENOENT"));
    const names = entries.map(async (entry) => {
      // A volume has closed folders of its own, such as lost+found; but backups that are closed are not "none".
      const closed = seriesForm.test(entry) ? [] : ["EACCES"];
      // Another writer may clear a folder away meanwhile.
      const inner = await readdir(join(this.#folder, entry)).catch(noneFor("ENOENT", "ENOTDIR", ...closed));
      return inner.map((name) => `${entry}/${name}`);
    });
    return (await Promise.all(names)).flat();
  }

  async *read(name: string): AsyncGenerator<Uint8Array, void> {
    const file = await open(join(this.#folder, name), "r");
    try {
      for (let [bytes, dropped] = [0, 0]; ;) {
        const { buffer, bytesRead } = await file.read(Buffer.allocUnsafeSlow(readBytes));
        bytes += bytesRead;
        if (bytesRead === 0 || bytes - dropped >= throughBytes.max) await writeThrough(file.fd, (dropped = bytes));
        if (bytesRead === 0) return;
        yield buffer.subarray(0, bytesRead);
      }
    } finally {
      await file.close();
    }
  }

  async write(name: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
    const path = join(this.#folder, name);
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    // One for each kind of file and member: what a killed process leaves is written over.
    const partial = join(this.#folder, `${this.#writer}${extname(name)}.partial`);
    try {
      await writeFlushed(partial, pieces);
      await rename(partial, path);
    } catch (error) {
      await removeFile(partial).catch(() => {});
      throw error;
    }
    await syncDirectory(dirname(path));
    await syncDirectory(this.#folder);
  }

  async remove(name: string): Promise<void> {
    const path = join(this.#folder, name);
    await removeFile(path);
    // The last file takes its folder along.
    await rmdir(dirname(path)).catch(() => {});
  }
}

async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, "r");
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}

/** `removeLargeFile` opens the file synchronously. The asynchronous `stat` makes a hung mount block before that. */
async function removeFile(path: string): Promise<void> {
  await stat(path).catch(() => {});
  await removeLargeFile(path);
}

async function writeFlushed(path: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
  const file = await open(path, "w", 0o600);
  try {
    let [bytes, throughAt, flushAt] = [0, throughBytes.min, flushBytes];
    for await (const piece of pieces) {
      await file.writeFile(piece);
      bytes += piece.length;
      if (bytes < throughAt) continue;
      const began = performance.now();
      await writeThrough(file.fd, bytes);
      const { min, perMs, max } = throughBytes;
      throughAt = bytes + Math.min(max, Math.max(min, (performance.now() - began) * perMs));
      if (bytes < flushAt) continue;
      await file.datasync();
      flushAt = bytes + flushBytes;
    }
    await file.sync();
  } finally {
    await file.close();
  }
}
