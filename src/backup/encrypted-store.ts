/**
 * Encrypts the files of another store. Reads accept both encrypted and plain files, so that encryption can be enabled
 * for an existing location. File names are not encrypted.
 */
import { encrypt, plaintextOf } from "./age-stream.js";
import type { BackupStore } from "./backup-store.js";
import type { BackupKey } from "./key-file.js";

export class EncryptedStore implements BackupStore {
  readonly #store: BackupStore;
  readonly #keys: readonly BackupKey[];

  /** Without keys, files are written as they are, and reading an encrypted file throws BackupKeyError. */
  constructor(store: BackupStore, keys: readonly BackupKey[]) {
    this.#store = store;
    this.#keys = keys;
  }

  list(): Promise<string[]> {
    return this.#store.list();
  }

  read(name: string): AsyncIterable<Uint8Array> {
    return plaintextOf(this.#store.read(name), { name, keys: this.#keys });
  }

  write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#store.write(name, this.#keys.length === 0 ? chunks : encrypt(chunks, this.#keys));
  }

  remove(name: string): Promise<void> {
    return this.#store.remove(name);
  }
}
