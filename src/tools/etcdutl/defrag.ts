/** etcdutl defrag: rewrites a stopped member's database without its free pages. */
import { command, CommandError, ExitCode, log, stringFlag } from "../cli/index.js";
import { toCommandError } from "./failure.js";
import { globalFlags } from "./show.js";
import { openStored, storedMember } from "./stored-database.js";

export const defragCommand = command({
  use: "defrag --data-dir {data dir}",
  short: "Shrinks a stopped member's database file by rewriting it without its free space",
  long: `Shrinks a stopped member's database file by rewriting it without its free space.

For a running member, use etcdctl defrag.`,
  examples: {
    "Defragment a data directory": "etcdutl defrag --data-dir n1.etcd",
  },
  flags: { "data-dir": stringFlag("Data directory of the stopped member. Required") },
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
