/** etcdctl top (an etcd-ts extension): the flags. `top-view.ts` is loaded only when the command runs. */
import { badArguments, command, durationFlag, intFlag, painter } from "../cli/index.js";
import { clusterFlag } from "./global-flags.js";
import { Session } from "./session.js";

export const topCommand = command({
  use: "top",
  short: "Shows the load on each member, and the clients and prefixes that cause it",
  isExtension: true,
  flags: {
    ...clusterFlag,
    interval: durationFlag("Time between updates", 2000, "2s"),
    count: intFlag("Number of updates (default: unlimited on a terminal, otherwise 1)"),
    limit: intFlag("Number of clients and prefixes to show for each kind of load", 2),
    depth: intFlag("Number of slash-separated key segments that form a prefix in the table of changes", 2),
  },
  run: async (invocation) => {
    if (invocation.args.length > 0) throw badArguments("top takes no arguments");
    const { interval, count, depth, limit } = invocation.flags;
    if (interval <= 0 || count < 0 || depth < 1 || limit < 1)
      throw badArguments("--interval, --count, --limit and --depth must be positive");
    const session = await Session.of(invocation);
    const { runTop } = await import("./top-view.js");
    await runTop(session, invocation.flags, painter(invocation.environment));
  },
});
