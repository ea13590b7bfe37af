/**
 * Lets an `Operator` follow the procedures that use the member's service, without systemd or root. Hosts 1 and 3 have
 * the unit of the Debian package, and the others that of the archive. release/runbooks.test.ts has a real systemd.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { packageRoot } from "../../support/index.js";
import { blocksOf, type Host } from "./operator.js";

const packageUnit = await readFile(join(packageRoot, "scripts", "release", "debian", "etcd.service"), "utf8");
const [archiveUnit = ""] = await blocksOf("installation.md", "sh", "systemd");
const [setUpShell = ""] = await blocksOf("operation.md", "sh", "Set up the shell");
const [configure = ""] = await blocksOf("installation.md", "sh", "Form a cluster without TLS");
const [start = ""] = await blocksOf("installation.md", "sh", "Start the member");

/** Returns a `systemctl` function. A start reads the settings at once, and the member replaces the shell at its end. */
function systemctlFor(unit: string): string {
  const valuesOf = (name: string): string => unit.match(new RegExp(`(?<=^${name}=-?)[^-].*`, "gm"))!.join(" ");
  return `run_member() {
eval "$member_variables"
etcd
}
systemctl() {
  case "$*" in
    show*User) id -un ;;
    show*Environment) echo ${valuesOf("Environment")} ;;
    show*EnvironmentFiles) echo ${valuesOf("EnvironmentFile")} ;;
    enable* | restart*)
      member_variables=$(set -a; ${valuesOf("Environment")}; . ${valuesOf("EnvironmentFile")}; export -p)
      trap run_member EXIT ;;
  esac
}`;
}

/** Adapts commands for the first host to another one. */
export const forHost = (host: Host, commands: string): string =>
  commands.replace("name=n1 address=10.0.0.1", `name=n${host} address=10.0.0.${host}`);

/** Returns the commands that give a new host its settings. */
export const configureOn = (host: Host): string => `mkdir -p /etc/default /var/lib/\n${forHost(host, configure)}`;

/** Returns the commands that set up a shell on a configured host. `systemctl stop` does nothing in it. */
export const shellOn = (host: Host): string =>
  `${systemctlFor(host % 2 === 1 ? packageUnit : archiveUnit)}\n{ ${setUpShell} } > /dev/null`;

/** Adapts a list of members to these hosts, which do not use TLS. */
export const withoutTls = (commands: string): string => commands.replaceAll("https:", "http:");

export { start as startService };
