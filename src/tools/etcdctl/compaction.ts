/** etcdctl compaction. */
import { command, CommandError, ExitCode, FlagError, parseInteger, print, saturated, truth } from "../cli/index.js";
import { encodeCompactionRequest } from "../../proto/index.js";
import { failing, Session } from "./session.js";

function revisionArgument(given: string): number {
  try {
    return saturated(parseInteger(given, 10));
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
    throw new CommandError(ExitCode.Error, error.message);
  }
}

export const compactionCommand = command({
  use: "compaction [options] <revision>",
  short: "Compacts the event history in etcd",
  group: "kv",
  flags: { physical: truth("'true' to wait for compaction to physically remove all old revisions") },
  run: async (call) => {
    if (call.args.length !== 1) throw new CommandError(ExitCode.BadArgs, "compaction command needs 1 argument");
    const revision = revisionArgument(call.args[0]!);
    const session = await Session.of(call);
    const request = encodeCompactionRequest({ revision, physical: call.flags.physical });
    await failing(session.ask("/etcdserverpb.KV/Compact", request));
    print(`compacted revision ${revision}\n`);
  },
});
