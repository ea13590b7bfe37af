/** etcdctl top (an etcd-ts extension): the flags. `top-view.ts` is loaded only when the command runs. */
import { badArguments, command, CommandError, durationFlag, ExitCode, intFlag, painter } from "../cli/index.js";
import { clusterFlag } from "./global-flags.js";
import { Session } from "./session.js";

export const topCommand = command({
  use: "top",
  short: "Shows the load on each member, and the clients and prefixes that cause it",
  long: `Shows the load on each member, and the clients and prefixes that cause it.

With -w json, each update is one JSON object on a line of its own. The formats simple and table are the same.`,
  isExtension: true,
  flags: {
    ...clusterFlag,
    interval: durationFlag("Time between updates", 2000, "2s"),
    count: intFlag("Number of updates, or -1 for no limit (default: no limit for tables on a terminal, otherwise 1)"),
    limit: intFlag("Number of clients, prefixes and keys to show for each kind of load", 2),
    depth: intFlag("Number of slash-separated key segments that form a prefix in the table of changes", 2),
  },
  run: async (invocation) => {
    if (invocation.args.length > 0) throw badArguments("top takes no arguments");
    const { interval, count, depth, limit } = invocation.flags;
    if (interval <= 0 || count < -1 || depth < 1 || limit < 1)
      throw badArguments("--interval, --limit and --depth must be positive, and --count positive or -1");
    const session = await Session.of(invocation);
    const { format } = session.display;
    if (format === "fields" || format === "protobuf")
      throw new CommandError(ExitCode.BadFeature, `${format} not supported as output format`);
    const { runTop } = await import("./top-view.js");
    await runTop(session, invocation.flags, painter(invocation.environment));
  },
});
