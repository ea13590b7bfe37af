/**
 * Stores the key index checkpoint in a file next to the database.
 *
 * Thread: apply.
 */
import { closeSync, existsSync, fstatSync, openSync, readSync, renameSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { dirname } from "node:path";
import { holdForRemoval } from "../../platform/native/index.js";
import { volumeShares, volumeSpaceAsync } from "../../storage/backend/index.js";
import type { CheckpointFile, CheckpointSource, UnfinishedCheckpoint } from "../../storage/mvcc/index.js";

export class DiskCheckpointFile implements CheckpointFile {
  readonly #path: string;
  readonly #unfinishedPath: string;

  constructor(backendPath: string) {
    this.#path = `${backendPath}.key-index`;
    this.#unfinishedPath = `${this.#path}.new`;
  }

  async hasSpaceFor(bytes: number): Promise<boolean> {
    const { freeBytes, volumeBytes } = await volumeSpaceAsync(dirname(this.#path));
    return freeBytes >= bytes + volumeShares(volumeBytes).headroomBytes;
  }

  async create(): Promise<UnfinishedCheckpoint> {
    const file = await open(this.#unfinishedPath, "w", 0o600);
    return {
      append: (bytes) => file.writeFile(bytes),
      sync: () => file.datasync(),
      finish: async (head) => {
        await file.write(head, 0, head.length, 0);
        await file.close();
        this.#replace();
      },
      abandon: async () => {
        // Unlink before closing, so that the blocks are freed by the asynchronous close on another thread.
        rmSync(this.#unfinishedPath, { force: true });
        await file.close();
      },
    };
  }

  #replace(): void {
    const previousFile = holdForRemoval(this.#path);
    try {
      renameSync(this.#unfinishedPath, this.#path);
    } finally {
      previousFile.free();
    }
  }

  open(): CheckpointSource | null {
    rmSync(this.#unfinishedPath, { force: true });
    if (!existsSync(this.#path)) return null;
    const fd = openSync(this.#path, "r");
    return {
      size: () => fstatSync(fd).size,
      read: (into) => readSync(fd, into, 0, into.length, null),
      close: () => closeSync(fd),
    };
  }

  remove(): void {
    rmSync(this.#path, { force: true });
    rmSync(this.#unfinishedPath, { force: true });
  }
}
