/** Error classes that let callers distinguish the failures of a backup store from each other. */
import { BackupError } from "./backup-error.js";

/**
 * The key file is missing or invalid, or none of its keys decrypts a file. The file itself may be intact, so it must not
 * be skipped, replaced or deleted.
 */
export class BackupKeyError extends BackupError {}

/** The file was read, but is truncated or modified. Reading it again will not help. */
export class CorruptFileError extends BackupError {}

/** The destination or a credential source did not respond. The blocked call may still hold a thread or a subprocess. */
export class StoreTimeoutError extends BackupError {}
