/** etcdutl snapshot salvage: saves the state of a member that cannot start as a snapshot. */
import { badArguments, boolFlag, command, log, revisionFlag, stringFlag } from "../cli/index.js";
import { lockStoppedMember, salvageSnapshot } from "../../server/index.js";
import { withCommandErrors } from "./failure.js";

export const salvageCommand = command({
  use: "salvage <filename> --data-dir {data dir} {--before-index {index} | --skip-corrupt}",
  short: "Saves a stopped member's state without a failed Raft entry or corrupt data",
  isExtension: true,
  flags: {
    "data-dir": stringFlag("Data directory of a stopped etcd-ts member"),
    "wal-dir": stringFlag("WAL directory of that member (use --data-dir if none given)"),
    "before-index": revisionFlag("Index of the failed entry. It and all later entries are left out"),
    "skip-corrupt": boolFlag(
      "Accept a corrupt database: save its intact keys without their history, and list what is lost",
    ),
    "database-file": stringFlag(
      "Database file to read instead of --data-dir if no WAL is usable. Requires --skip-corrupt",
    ),
  },
  run: ({ args, flags }) =>
    withCommandErrors(async () => {
      const [path] = args;
      if (path === undefined || args.length !== 1) throw badArguments("snapshot salvage requires exactly one argument");
      const { "data-dir": dataDir, "database-file": file, "skip-corrupt": skipsCorrupt } = flags;
      const failedIndex = flags["before-index"] === 0 ? null : flags["before-index"];
      if ((dataDir === "") === (file === ""))
        throw badArguments("exactly one of --data-dir and --database-file is required");
      if (failedIndex === null && !skipsCorrupt) throw badArguments("--before-index or --skip-corrupt is required");
      if (failedIndex !== null && file !== "") throw badArguments("--before-index requires --data-dir");
      const held = file === "" ? lockStoppedMember({ dataDir, walDir: flags["wal-dir"] }) : null;
      const options = { dbPath: held?.paths.dbPath ?? file, held, failedIndex, skipsCorrupt };
      const { revision, lastIndex, losses } = await salvageSnapshot(options, path).finally(() => held?.release());
      for (const loss of losses) log("warn", "skipped corrupt data", { ...loss });
      if (skipsCorrupt)
        log("info", "saved the intact keys without their history", { path, revision, losses: losses.length });
      if (failedIndex === null) return;
      log("warn", "the snapshot lacks the failed entry and all later ones, which remain in the member's WAL", {
        "first-index": failedIndex,
        "last-index": lastIndex,
        entries: lastIndex - failedIndex + 1,
      });
      log("info", "saved the state before the failed entry", { path, index: failedIndex - 1, revision });
    }),
});
