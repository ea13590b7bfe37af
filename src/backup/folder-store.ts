/** Backups in a folder, which may be another machine's. */
import { createReadStream } from "node:fs";
import { mkdir, open, readdir, rename, rmdir } from "node:fs/promises";
import { dirname, extname, join } from "node:path";
import { syncPath } from "../base/index.js";
import { removeLargeFile } from "../native/index.js";
import type { BackupStore } from "./backup-store.js";
import { seriesForm } from "./catalog.js";

/** Flushed together: a longer flush would hold up others of the same disk. */
const flushBytes = 2 << 20;
const readBytes = 512 << 10;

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

  read(name: string): AsyncIterable<Uint8Array> {
    return createReadStream(join(this.#folder, name), { highWaterMark: readBytes }) as AsyncIterable<Buffer>;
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
      await removeLargeFile(partial);
      throw error;
    }
    syncPath(dirname(path));
    syncPath(this.#folder);
  }

  async remove(name: string): Promise<void> {
    const path = join(this.#folder, name);
    await removeLargeFile(path);
    // The last file takes its folder along.
    await rmdir(dirname(path)).catch(() => {});
  }
}

async function writeFlushed(path: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
  const file = await open(path, "w", 0o600);
  try {
    let unflushed = 0;
    for await (const piece of pieces) {
      await file.writeFile(piece);
      unflushed += piece.length;
      if (unflushed < flushBytes) continue;
      await file.datasync();
      unflushed = 0;
    }
    await file.sync();
  } finally {
    await file.close();
  }
}
