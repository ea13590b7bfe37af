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
import { revertCommand } from "./revert/index.js";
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
  kv: "Keys and leases:",
  cluster: "Members and maintenance:",
  concurrency: "Locks and elections:",
  auth: "Access control:",
  utility: "Other:",
};

const optionsCommand = command({
  use: "options",
  short: "Lists the flags that all commands share, such as --endpoints",
  group: "utility",
  run: () => {
    const set = new FlagSet();
    set.add(globalFlags);
    const title =
      "Global flags. Each has a variable, such as ETCDCTL_DIAL_TIMEOUT for --dial-timeout; set only one of the two.";
    print(`${title}\n\n${flagUsages(set.entries())}`);
  },
});

const versionCommand = command({
  use: "version",
  short: "Shows which etcd release and API this tool is compatible with",
  group: "utility",
  run: () => print(`etcdctl version: ${version}\nAPI version: ${apiVersion}\n`),
});

export function etcdctl(): Command {
  const root = command({
    use: "etcdctl",
    short: "Reads and writes the keys of a running etcd-ts or etcd cluster, and administers it",
    persistentFlags: globalFlags,
    style: {
      groups,
      footer: 'Run "etcdctl options" to see the flags for endpoints, TLS, credentials and output formats.\n',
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
