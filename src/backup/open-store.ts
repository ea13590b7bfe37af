/** Chooses the `BackupStore` implementation for a backup location. */
import { BackupError } from "./backup-error.js";
import { DirectoryStore } from "./directory-store.js";
import { EncryptedStore } from "./encrypted-store.js";
import type { BackupStore, StoreOptions } from "./backup-store.js";
import { S3Store } from "./s3-store.js";

/** `place` is a directory or s3://bucket/prefix. Does no I/O. Throws BackupError. */
export function openBackupStore(place: string, options: StoreOptions): BackupStore {
  return new EncryptedStore(openPlainStore(place, options), options.keys ?? []);
}

function openPlainStore(place: string, options: StoreOptions): BackupStore {
  if (place.startsWith("s3://")) return new S3Store(place, options);
  if (place.includes("://"))
    throw new BackupError(`${place} is neither a directory nor of the form s3://bucket/prefix`);
  return new DirectoryStore(place, options.writer ?? "reader");
}
