/** A backup location as a set of named files, in a directory or an S3 bucket. */
import type { Environment } from "../platform/base/index.js";
import type { BackupKey } from "./key-file.js";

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

/** Reads a whole file into memory. */
export async function readWhole(store: BackupStore, name: string): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of store.read(name)) chunks.push(chunk);
  return Buffer.concat(chunks);
}
