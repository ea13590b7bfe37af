/**
 * Converts errors caused by bad files or by the system into command errors. Other errors are bugs and pass through
 * unchanged.
 */
import { BackupError } from "../../backup/index.js";
import { BoltError } from "../../storage/bolt/index.js";
import { CommandError, ExitCode } from "../cli/index.js";
import { BootstrapError, DataDirError, RestoreError } from "../../server/index.js";
import { ProtoError } from "../../proto/index.js";
import { RevisionKeyError, StoreCorruptError } from "../../storage/backend/index.js";
import { EtcdLogError } from "../../storage/etcd-log/index.js";
import { SnapshotFileError } from "../../storage/snap/index.js";
import { WalError } from "../../storage/wal/index.js";

const expectedErrors = [
  BackupError,
  BoltError,
  BootstrapError,
  DataDirError,
  EtcdLogError,
  ProtoError,
  RestoreError,
  RevisionKeyError,
  SnapshotFileError,
  StoreCorruptError,
  WalError,
];

export function toCommandError(error: unknown): unknown {
  if (error instanceof CommandError) return error;
  const isExpected = expectedErrors.some((one) => error instanceof one);
  if (!isExpected && (error as NodeJS.ErrnoException).code === undefined) return error;
  return new CommandError(ExitCode.Error, (error as Error).message);
}

/** Runs `work` and converts expected file errors into a CommandError. */
export async function withCommandErrors(work: () => void | Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    throw toCommandError(error);
  }
}
