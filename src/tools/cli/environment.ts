/** Variables that stand for flags: ETCDCTL_DIAL_TIMEOUT is --dial-timeout. */
import type { Environment } from "../../platform/base/index.js";
import { FlagError, type FlagSet } from "./flags.js";
import { log } from "./log.js";
import { CommandError, ExitCode } from "./output.js";

/**
 * Sets the flags `names` of `set` from variables. One that is given both ways ends the command, as in etcd; a value
 * that cannot be read is passed over, as there.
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
      log("warn", "unrecognized environment variable", { "environment-variable": `${variable}=${value}` });
  }
}

function trySet(set: FlagSet, name: string, value: string): void {
  try {
    set.set(name, value);
  } catch (error) {
    if (!(error instanceof FlagError)) throw error;
  }
}
