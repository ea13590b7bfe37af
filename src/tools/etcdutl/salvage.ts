/** etcdutl snapshot salvage: saves a stopped member's state before a Raft entry that cannot be applied. */
import { badArguments, command, log, revisionFlag, stringFlag } from "../cli/index.js";
import { lockStoppedMember, salvageSnapshot } from "../../server/index.js";
import { withCommandErrors } from "./failure.js";

export const salvageCommand = command({
  use: "salvage <filename> --data-dir {data dir} --before-index {index}",
  short: "Saves a stopped member's state before a Raft entry that cannot be applied",
  isExtension: true,
  flags: {
    "data-dir": stringFlag("Required. Data directory of a stopped etcd-ts member"),
    "wal-dir": stringFlag("WAL directory of that member (use --data-dir if none given)"),
    "before-index": revisionFlag("Required. Index of the failed entry. It and all later entries are left out"),
  },
  required: ["data-dir", "before-index"],
  run: ({ args, flags }) =>
    withCommandErrors(async () => {
      const [path] = args;
      if (path === undefined || args.length !== 1) throw badArguments("snapshot salvage requires exactly one argument");
      const failedIndex = flags["before-index"];
      const held = lockStoppedMember({ dataDir: flags["data-dir"], walDir: flags["wal-dir"] });
      const { revision, lastIndex } = await salvageSnapshot(held, failedIndex, path).finally(() => held.release());
      log("warn", "the snapshot lacks the failed entry and all later ones, which remain in the member's WAL", {
        "first-index": failedIndex,
        "last-index": lastIndex,
        entries: lastIndex - failedIndex + 1,
      });
      log("info", "saved the state before the failed entry", { path, index: failedIndex - 1, revision });
    }),
});
