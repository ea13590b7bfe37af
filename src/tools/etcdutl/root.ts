/** The root command of etcdutl, which lists all of its subcommands. */
import { command, completionCommand, print, withHelp, type Command } from "../cli/index.js";
import { checkCommand } from "./check.js";
import { convertCommand } from "./convert.js";
import { defragCommand } from "./defrag.js";
import { diskCheckCommand } from "./disk-check/index.js";
import { hashKvCommand } from "./hashkv.js";
import { migrateCommand } from "./migrate.js";
import { globalFlags } from "./show.js";
import { snapshotCommand } from "./snapshot.js";

/** Version of etcd's etcdutl that this tool is compatible with. */
const version = "3.7.5";
const apiVersion = "3.7";

const versionCommand = command({
  use: "version",
  short: "Shows which etcd release and API this tool is compatible with",
  run: () => print(`etcdutl version: ${version}\nAPI version: ${apiVersion}\n`),
});

export function etcdutl(): Command {
  return withHelp(
    command({
      use: "etcdutl",
      short: "Works on snapshot files and on the data directories of stopped members",
      persistentFlags: globalFlags,
      style: { repeatsErrors: true },
      commands: [
        checkCommand,
        convertCommand,
        defragCommand,
        diskCheckCommand,
        snapshotCommand,
        hashKvCommand,
        versionCommand,
        completionCommand("etcdutl"),
        migrateCommand,
      ],
    }),
  );
}
