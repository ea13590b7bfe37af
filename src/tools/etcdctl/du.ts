/** etcdctl du (an etcd-ts extension): the flags. `du-report.ts` is loaded only when the command runs. */
import { badArguments, boolFlag, command, intFlag, stringFlag } from "../cli/index.js";
import { Session } from "./session.js";

export const duCommand = command({
  use: "du [prefix]",
  short: "Shows key counts and sizes by prefix, and the largest keys",
  isExtension: true,
  flags: {
    separator: stringFlag("Text that separates the segments of a key", "/"),
    depth: intFlag("Number of levels to show", 1),
    limit: intFlag("Maximum number of prefixes to show under each prefix, or 0 for all", 20),
    keys: intFlag("Number of largest keys to show, at most 100", 5),
    history: boolFlag(
      "Count old revisions and deleted keys, and find the largest keys, which visits every key in the server's index",
      true,
    ),
    consistency: stringFlag("Linearizable(l) or Serializable(s)", "l"),
  },
  run: async (invocation) => {
    const [prefix = "", ...rest] = invocation.args;
    const { consistency, ...flags } = invocation.flags;
    const reject = (message: string): never => {
      throw badArguments(message);
    };
    if (rest.length > 0) reject("du accepts at most one prefix");
    if (flags.separator === "") reject("--separator must not be empty");
    if (flags.depth < 1 || flags.limit < 0) reject("--depth must be positive, and --limit must not be negative");
    if (flags.keys < 0 || flags.keys > 100) reject("--keys must be between 0 and 100");
    if (consistency !== "l" && consistency !== "s") reject(`unknown consistency flag "${consistency}"`);
    const session = await Session.of(invocation);
    const { showUsage } = await import("./du-report.js");
    await showUsage(session, { ...flags, prefix, serializable: consistency === "s" });
  },
});
