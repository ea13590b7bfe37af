/** etcdutl hashkv: the hash of a stopped member's history, which members with the same data share. */
import { statSync } from "node:fs";
import type { BackupKey } from "../../backup/index.js";
import { command, CommandError, ExitCode, FlagError, integer } from "../cli/index.js";
import { RevisionStatus } from "../../storage/mvcc/index.js";
import { keyFlag, keysOf } from "./encryption.js";
import { toldPlainly } from "./failure.js";
import { openHistory } from "./history.js";
import { globalFlags, show } from "./show.js";
import { withSnapshotInput } from "./snapshot-input.js";
import { dataDirOf, openBolt, openStored, storedMember, type StoredDatabase } from "./stored-database.js";

const faults: Readonly<Partial<Record<RevisionStatus, string>>> = {
  [RevisionStatus.Future]: "mvcc: required revision is a future revision",
  [RevisionStatus.Compacted]: "mvcc: required revision has been compacted",
};

export const hashKvCommand = command({
  use: "hashkv <filename>",
  short: "Prints the KV history hash of a given file",
  flags: { rev: integer("maximum revision to hash (default: latest revision)") },
  extensionFlags: keyFlag,
  run: (call) =>
    toldPlainly(async () => {
      const { args, flags, set } = call;
      const [path] = args;
      if (path === undefined || args.length !== 1) throw new FlagError(`accepts 1 arg(s), received ${args.length}`);
      return withDatabase(path, set.values(globalFlags).timeout, await keysOf(call), async (database) => {
        const history = await openHistory(database);
        const { status, hash, revision, compactRevision } = await history.hashKv(flags.rev);
        const fault = faults[status];
        if (fault !== undefined) throw new CommandError(ExitCode.Error, fault);
        show(call, {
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
