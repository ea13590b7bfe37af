/** etcdutl defrag: rewrites a stopped member's database without its free pages. */
import { command, CommandError, ExitCode, log, stringFlag } from "../cli/index.js";
import { toCommandError } from "./failure.js";
import { globalFlags } from "./show.js";
import { openStored, storedMember } from "./stored-database.js";

export const defragCommand = command({
  use: "defrag",
  short: "Defragments the storage of the etcd",
  flags: { "data-dir": stringFlag("Required. Defragments a data directory not in use by etcd.") },
  required: ["data-dir"],
  run: async ({ flags, flagSet }) => {
    const dataDir = flags["data-dir"];
    try {
      const member = storedMember({ dataDir, walDir: "" });
      const path = member.dbPath;
      const database = await openStored(member, flagSet.values(globalFlags).timeout);
      try {
        log("info", "defragmenting", { path });
        await database.rewrite(new Map());
        log("info", "finished defragmenting directory", { path });
      } finally {
        await database.close();
      }
    } catch (error) {
      const failure = toCommandError(error);
      if (!(failure instanceof CommandError) || failure.code !== ExitCode.Error) throw failure;
      throw new CommandError(ExitCode.Error, `Failed to defragment etcd data[${dataDir}] (${failure.message})`);
    }
  },
});
