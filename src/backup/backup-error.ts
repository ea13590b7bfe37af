/** Thrown when a backup cannot be created, found or read. The message gives the reason. */
export class BackupError extends Error {
  override readonly name = "BackupError";
}
