/** etcdctl compaction: discards the key-value history before a revision. */
import {
  command,
  CommandError,
  ExitCode,
  FlagError,
  parseInteger,
  print,
  clampToSafeInteger,
  boolFlag,
} from "../cli/index.js";
import { kvRpc } from "../../proto/index.js";
import { orFail, Session } from "./session.js";

function revisionArgument(given: string): number {
  try {
    return clampToSafeInteger(parseInteger(given, 10));
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw new CommandError(ExitCode.Error, error.message);
  }
}

export const compactionCommand = command({
  use: "compaction [options] <revision>",
  short: "Compacts the event history in etcd",
  group: "kv",
  flags: { physical: boolFlag("'true' to wait for compaction to physically remove all old revisions") },
  run: async (invocation) => {
    if (invocation.args.length !== 1) throw new CommandError(ExitCode.BadArgs, "compaction command needs 1 argument");
    const revision = revisionArgument(invocation.args[0]!);
    const session = await Session.of(invocation);
    await orFail(session.callOnce(kvRpc.Compact, { revision, physical: invocation.flags.physical }));
    print(`compacted revision ${revision}\n`);
  },
});
