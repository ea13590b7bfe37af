/**
 * Splits the command line as Go's flag package does. -f and --f are equivalent. A value follows an = or is the next
 * argument, except that a boolean's value must follow an =. Parsing stops at the first non-flag argument.
 */
import { isTypoOf, suggestionText } from "../base/index.js";

/** A flag could not be parsed. The message is printed to stderr with the usage text, and the exit code is 2. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** One flag from the command line. `value` is undefined for a boolean flag without a value. */
interface GivenFlag {
  readonly name: string;
  readonly value: string | undefined;
}

/** Whether a flag is a boolean or requires a value. Undefined means that the flag is unknown. */
export type FlagKind = "boolean" | "value" | undefined;

export interface CommandLine {
  readonly flags: readonly GivenFlag[];
  /** Whether -h or --help appeared before any error. Later arguments were not parsed. */
  readonly isHelp: boolean;
  /** The remaining non-flag arguments. etcd accepts none. */
  readonly rest: readonly string[];
}

/** Splits the arguments. Throws UsageError with Go's text, plus those of `suggested` that resemble an unknown flag. */
export function readCommandLine(
  args: readonly string[],
  kindOf: (name: string) => FlagKind,
  suggested: readonly string[] = [],
): CommandLine {
  const flags: GivenFlag[] = [];
  for (let i = 0; i < args.length; i++) {
    const arg = args[i]!;
    if (!arg.startsWith("-") || arg === "-") return { flags, isHelp: false, rest: args.slice(i) };
    if (arg === "--") return { flags, isHelp: false, rest: args.slice(i + 1) };
    const { name, value } = splitFlag(arg);
    const kind = kindOf(name);
    if (kind === undefined) {
      if (name === "help" || name === "h") return { flags, isHelp: true, rest: [] };
      const similar = suggested.filter((one) => isTypoOf(name, one)).map((one) => `--${one}`);
      throw new UsageError(`flag provided but not defined: -${name}${suggestionText(similar)}`);
    }
    if (kind === "boolean" || value !== undefined) flags.push({ name, value });
    else if (i + 1 < args.length) flags.push({ name, value: args[++i] });
    else throw new UsageError(`flag needs an argument: -${name}`);
  }
  return { flags, isHelp: false, rest: [] };
}

function splitFlag(arg: string): GivenFlag {
  const match = /^--?([^-=][^=]*)(?:=(.*))?$/s.exec(arg);
  if (match === null) throw new UsageError(`bad flag syntax: ${arg}`);
  return { name: match[1]!, value: match[2] };
}
