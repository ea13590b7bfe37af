/** The root command of etcdctl, and the small `options` and `version` commands. */
import { command, completionCommand, flagUsages, FlagSet, print, withHelp, type Command } from "../cli/index.js";
import { authCommand, roleCommand, userCommand } from "./auth.js";
import { checkCommand } from "./check.js";
import { electCommand, lockCommand } from "./concurrency.js";
import { consoleCommand } from "./console.js";
import { delCommand } from "./del.js";
import { diffCommand } from "./diff.js";
import { doctorCommand } from "./doctor.js";
import { duCommand } from "./du.js";
import { editCommand } from "./edit.js";
import { endpointCommand } from "./endpoint.js";
import { exportCommand } from "./export.js";
import { getCommand } from "./get.js";
import { globalFlags } from "./global-flags.js";
import { importCommand } from "./import.js";
import { leaseCommand } from "./lease.js";
import { alarmCommand, compactionCommand, defragCommand, downgradeCommand, moveLeaderCommand } from "./maintenance.js";
import { makeMirrorCommand } from "./make-mirror.js";
import { memberCommand } from "./member.js";
import { putCommand } from "./put.js";
import { revertCommand } from "./revert.js";
import { snapshotCommand } from "./snapshot.js";
import { statefulSetCommand } from "./statefulset.js";
import { quotaCommand, rateCommand } from "./tenants.js";
import { topCommand } from "./top.js";
import { txnCommand } from "./txn.js";
import { watchCommand } from "./watch.js";

/** Version of etcd's etcdctl that this tool is compatible with. */
const version = "3.7.5";
const apiVersion = "3.7";

const groups = {
  kv: "Key-value commands",
  cluster: "Cluster maintenance commands",
  concurrency: "Concurrency commands",
  auth: "Authentication commands",
  utility: "Utility commands",
};

const optionsCommand = command({
  use: "options",
  short: "Show the global command-line flags",
  group: "utility",
  run: () => {
    const set = new FlagSet();
    set.add(globalFlags);
    print(`The following options can be passed to any command:\n\n${flagUsages(set.entries())}`);
  },
});

const versionCommand = command({
  use: "version",
  short: "Prints the version of etcdctl",
  group: "utility",
  run: () => print(`etcdctl version: ${version}\nAPI version: ${apiVersion}\n`),
});

export function etcdctl(): Command {
  const root = command({
    use: "etcdctl",
    short: "A simple command line client for etcd3.",
    persistentFlags: globalFlags,
    style: {
      groups,
      footer: 'Use "etcdctl options" for a list of global command-line options (applies to all commands).\n',
      hidesGlobalFlags: true,
    },
    commands: [
      getCommand,
      putCommand,
      delCommand,
      txnCommand,
      compactionCommand,
      alarmCommand,
      defragCommand,
      endpointCommand,
      moveLeaderCommand,
      watchCommand,
      versionCommand,
      leaseCommand,
      memberCommand,
      snapshotCommand,
      makeMirrorCommand,
      lockCommand,
      electCommand,
      authCommand,
      userCommand,
      roleCommand,
      checkCommand,
      completionCommand("etcdctl", "utility"),
      downgradeCommand,
      optionsCommand,
      exportCommand,
      importCommand,
      editCommand,
      diffCommand,
      revertCommand,
      topCommand,
      duCommand,
      doctorCommand,
      consoleCommand,
      quotaCommand,
      rateCommand,
      statefulSetCommand,
    ],
  });
  return withHelp(root, "utility");
}
