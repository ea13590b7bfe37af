/** Builds the options with which a member opens its backup destination. Thread: main, at startup. */
import { readKeyFile, type StoreOptions } from "../../backup/index.js";
import type { Config } from "../../platform/config/index.js";

export type DestinationOptions = Omit<StoreOptions, "environment" | "writer">;

/**
 * Returns the encryption options of the backup destination for a configuration. Throws `BackupKeyError`.
 *
 * The key file is read only here. Every backup job starts by reading the existing backup, which verifies that the keys
 * match. Keys that were reloaded during a job would bypass that check.
 */
export async function destinationOptionsOf(config: Config): Promise<DestinationOptions> {
  const keyFile = config.backupEncryptionKeyFile;
  return {
    keys: keyFile === "" ? [] : await readKeyFile(keyFile),
    sse: config.backupS3Sse,
    sseKmsKeyId: config.backupS3SseKmsKeyId,
  };
}
