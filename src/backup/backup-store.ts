/** A backup location as a set of named files, in a directory or an S3 bucket. */
import type { Environment } from "../platform/base/index.js";
import { BackupError } from "./backup-error.js";
import { DirectoryStore } from "./directory-store.js";
import { EncryptedStore } from "./encrypted-store.js";
import type { BackupKey } from "./key-file.js";
import { S3Store } from "./s3-store.js";

export interface BackupStore {
  /** Returns the names of all files, as `directory/file`. A listing is complete, or it rejects. */
  list(): Promise<string[]>;
  /** Throws an error with the code ENOENT if the file does not exist. */
  read(name: string): AsyncIterable<Uint8Array>;
  /** Creates or replaces a file atomically. Resolves once it is durable. */
  write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void>;
  /** Succeeds if the file does not exist. */
  remove(name: string): Promise<void>;
}

export interface StoreOptions {
  readonly environment: Environment;
  /** The member's ID, which names its temporary files. Readers do not need it. */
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
  return new DirectoryStore(place, options.writer ?? "reader");
}

/** Reads a whole file into memory. */
export async function readWhole(store: BackupStore, name: string): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of store.read(name)) chunks.push(chunk);
  return Buffer.concat(chunks);
}
