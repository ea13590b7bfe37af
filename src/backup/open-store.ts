/** Chooses the `BackupStore` implementation for a backup location. */
import { BackupError } from "./backup-error.js";
import { DirectoryStore } from "./directory-store.js";
import { EncryptedStore } from "./encrypted-store.js";
import type { BackupStore, StoreOptions } from "./backup-store.js";
import { S3Store } from "./s3-store.js";

/** `location` is a directory or s3://bucket/prefix. Does no I/O. Throws BackupError. */
export function openBackupStore(location: string, options: StoreOptions): BackupStore {
  return new EncryptedStore(openPlainStore(location, options), options.keys ?? []);
}

function openPlainStore(location: string, options: StoreOptions): BackupStore {
  if (location.startsWith("s3://")) return new S3Store(location, options);
  if (location.includes("://"))
    throw new BackupError(`${location} is neither a directory nor of the form s3://bucket/prefix`);
  return new DirectoryStore(location, options.writer ?? "reader");
}
