/** Where backups are: files by name, in a folder or an S3-compatible store. */
import type { Environment } from "../base/index.js";
import { BackupError } from "./backup-error.js";
import { EncryptedStore } from "./encrypted-store.js";
import { FolderStore } from "./folder-store.js";
import type { BackupKey } from "./key-file.js";
import { S3Store } from "./s3-store.js";

export interface BackupStore {
  /** Names of all files, with / between folder and file. */
  list(): Promise<string[]>;
  read(name: string): AsyncIterable<Uint8Array>;
  /** Resolves once the file is there as a whole; it takes the place of one with its name. */
  write(name: string, pieces: AsyncIterable<Uint8Array>): Promise<void>;
  /** Nothing happens when there is none. */
  remove(name: string): Promise<void>;
}

export interface StoreOptions {
  readonly environment: Environment;
  /** Who writes, as a part of a file's name; readers need none. */
  readonly writer?: string;
  /** New files are encrypted to all of these keys. Default: no encryption. */
  readonly keys?: readonly BackupKey[];
  /** S3's server-side encryption, and its KMS key. Default, or empty: the bucket's setting. */
  readonly sse?: "" | "AES256" | "aws:kms" | "aws:kms:dsse";
  readonly sseKmsKeyId?: string;
}

/** `place` is a directory or s3://bucket/prefix. Does no I/O. Throws BackupError. */
export function openBackupStore(place: string, options: StoreOptions): BackupStore {
  return new EncryptedStore(openPlainStore(place, options), options.keys ?? []);
}

function openPlainStore(place: string, options: StoreOptions): BackupStore {
  if (place.startsWith("s3://")) return new S3Store(place, options);
  if (place.includes("://"))
    throw new BackupError(`${place} is neither a directory nor of the form s3://bucket/prefix`);
  return new FolderStore(place, options.writer ?? "reader");
}

/** A file that is small enough for memory. */
export async function readWhole(store: BackupStore, name: string): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  for await (const piece of store.read(name)) pieces.push(piece);
  return Buffer.concat(pieces);
}
