/**
 * etcdutl hashkv: prints the hash of a stopped member's key-value history. Members with the same data have the same
 * hash.
 */
import { statSync } from "node:fs";
import type { BackupKey } from "../../backup/index.js";
import { command, CommandError, ExitCode, FlagError, intFlag } from "../cli/index.js";
import { RevisionStatus } from "../../storage/mvcc/index.js";
import { keyFlag, keysOf } from "./encryption.js";
import { withCommandErrors } from "./failure.js";
import { openHistory } from "./history.js";
import { globalFlags, show } from "./show.js";
import { withSnapshotInput } from "./snapshot-input.js";
import { dataDirOf, openBolt, openStored, storedMember, type StoredDatabase } from "./stored-database.js";

const statusMessages: Readonly<Partial<Record<RevisionStatus, string>>> = {
  [RevisionStatus.Future]: "mvcc: required revision is a future revision",
  [RevisionStatus.Compacted]: "mvcc: required revision has been compacted",
};

export const hashKvCommand = command({
  use: "hashkv <snapshot or data dir>",
  short: "Prints a hash of the keys and their history in a snapshot or data directory",
  long: `Prints a hash of the keys and their history in a snapshot or data directory.

Two copies of the same data have the same hash if the two revisions printed after it are equal too.`,
  examples: {
    "Hash a snapshot": "etcdutl hashkv backup.db -w table",
  },
  flags: { rev: intFlag("Hash the history up to this revision. 0 means the last one") },
  extensionFlags: keyFlag,
  run: (invocation) =>
    withCommandErrors(async () => {
      const { args, flags, flagSet } = invocation;
      const [path] = args;
      if (path === undefined || args.length !== 1) throw new FlagError(`accepts 1 arg(s), received ${args.length}`);
      return withDatabase(path, flagSet.values(globalFlags).timeout, await keysOf(invocation), async (database) => {
        const history = await openHistory(database);
        const { status, hash, revision, compactRevision } = await history.hashKv(flags.rev);
        const message = statusMessages[status];
        if (message !== undefined) throw new CommandError(ExitCode.Error, message);
        show(invocation, {
          titles: ["hash", "hash revision", "compact revision"],
          rows: [[String(hash), String(revision), String(compactRevision)]],
          fields: `"Hash" : ${hash}\n"Hash revision" : ${revision}\n"Compact revision" : ${compactRevision}\n`,
          json: `{"hash":${hash},"hashRevision":${revision},"compactRevision":${compactRevision}}`,
        });
      });
    }),
});

/** Opens a data directory, the database in one, or any file that `snapshot restore` accepts. */
async function withDatabase(
  path: string,
  timeoutMs: number,
  keys: readonly BackupKey[],
  use: (database: StoredDatabase) => Promise<void>,
): Promise<void> {
  const useAndClose = async (database: StoredDatabase): Promise<void> => {
    try {
      await use(database);
    } finally {
      await database.close();
    }
  };
  const dataDir = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true ? path : dataDirOf(path);
  if (dataDir !== null) return useAndClose(await openStored(storedMember({ dataDir, walDir: "" }), timeoutMs));
  return withSnapshotInput(path, async (boltPath) => useAndClose(await openBolt(boltPath, timeoutMs)), keys);
}
