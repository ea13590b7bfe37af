/** What went wrong with files, as a command's error; a fault of this program stays what it is. */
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

/** Does a command's work on files; what is wrong with them becomes its error. */
export async function withCommandErrors(work: () => void | Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    throw toCommandError(error);
  }
}
