/** Reads flags from environment variables. For example, ETCDCTL_DIAL_TIMEOUT sets --dial-timeout. */
import type { Environment } from "../../platform/base/index.js";
import { FlagError, type FlagSet } from "./flags.js";
import { log } from "./log.js";
import { CommandError, ExitCode } from "./output.js";

/**
 * Sets the flags listed in `names` from environment variables. As in etcd, the command fails if a flag is given both on
 * the command line and in a variable, and a value that cannot be parsed is ignored.
 */
export function readEnvironment(
  set: FlagSet,
  environment: Environment,
  { names, prefix, known }: { names: readonly string[]; prefix: string; known: readonly string[] },
): void {
  const flags = new Map(names.map((name) => [`${prefix}_${name.toUpperCase().replaceAll("-", "_")}`, name]));
  const shadowed = new Set([...flags].filter(([, name]) => set.isChanged(name)).map(([variable]) => variable));
  for (const [variable, value] of Object.entries(environment)) {
    const name = flags.get(variable);
    if (shadowed.has(variable)) {
      const reason = "either unset environment variable or disable flag)";
      const message = `conflicting environment variable is shadowed by corresponding command-line flag (${reason})`;
      log("fatal", message, { "environment-variable": variable });
      throw new CommandError(ExitCode.Error);
    }
    if (name !== undefined && value !== "") trySet(set, name, value!);
    else if (variable.startsWith(`${prefix}_`) && !known.includes(variable))
      log("warn", "unrecognized environment variable", {
        "environment-variable": `${variable}=${value && "(not shown)"}`,
      });
  }
}

function trySet(set: FlagSet, name: string, value: string): void {
  try {
    set.set(name, value);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
  }
}
