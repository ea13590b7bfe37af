/** Runs a command line: finds the command, parses its flags, and reports errors with the same text as Go's cobra. */
import { suggestionText, type Environment } from "../../platform/base/index.js";
import { reportFailure } from "./failure.js";
import { boolFlag, FlagError, type FlagSet, UnknownFlagError } from "./flags.js";
import { ExitCode, print, printError } from "./output.js";
import { quoted } from "./text.js";
import { helpText, usageText } from "./usage.js";
import { command, type Command, helpUse, firstPositionalIndex } from "./command.js";

function helpCommand(root: Command, group: string): Command {
  return command({
    use: helpUse,
    short: "Describes a command and its flags",
    group,
    run: ({ args }) => {
      const { command: found, rest } = root.find(args);
      if (found !== root || rest.length === 0) return print(helpText(found));
      // As in cobra, a root has --help only when it is run itself.
      const usage = usageText(root).replace(/^ +-h, --help .*\n/m, "");
      printError(`Unknown help topic [${args.map((arg) => `\`${arg}\``).join(" ")}]\n${usage}`);
    },
  });
}

/** Adds the `help` command to a root command, listed under `group`. */
export function withHelp(root: Command, group = ""): Command {
  const help = helpCommand(root, group);
  help.parent = root;
  root.commands.push(help);
  return root;
}

/** Runs the command that `args` select and returns the process's exit code. */
export async function execute(root: Command, args: readonly string[], environment: Environment): Promise<number> {
  const { command: found, rest } = root.find(args);
  const flagSet = found.allFlags();
  const unknown = unknownCommandText(found, rest[firstPositionalIndex(rest, flagSet)]);
  if (unknown !== null) {
    printError(`Error: ${unknown}\nRun '${found.path} --help' for usage.\n`);
    if (root.style.repeatsErrors === true) printError(`Error: ${unknown}\n`);
    return ExitCode.Error;
  }
  const cleanups: (() => void)[] = [];
  try {
    const positional = found.spec.skipsFlagParsing === true ? rest : flagSet.parse(rest);
    const { help } = flagSet.values({ help: boolFlag("") });
    if (help || found.spec.run === undefined) print(helpText(found));
    else {
      checkChoice(found, positional);
      checkRequired(found, flagSet);
      const flags = flagSet.values({ ...found.spec.flags, ...found.spec.persistentFlags });
      await found.spec.run({ args: positional, rawArgs: rest, flags, flagSet, command: found, environment, cleanups });
    }
    return 0;
  } catch (error) {
    if (error instanceof FlagError) {
      const hint = error instanceof UnknownFlagError ? suggestionText(found.similarFlags(error.flagName)) : "";
      printError(`Error: ${error.message}${hint}\n${usageText(found)}\n`);
      const { repeatsErrors } = root.style;
      if (repeatsErrors === true) printError(`Error: ${error.message}\n`);
      if (repeatsErrors === "bare") printError(error.message);
      return ExitCode.Error;
    }
    return reportFailure(error);
  } finally {
    for (const cleanUp of cleanups) cleanUp();
  }
}

/**
 * Returns null unless `word` is to be rejected as a subcommand of `parent`. Below the root, etcd prints the help and
 * succeeds; that is kept, except where an extension was probably meant.
 */
function unknownCommandText(parent: Command, word: string | undefined): string | null {
  if (word === undefined || parent.spec.run !== undefined) return null;
  const similar = parent.similarCommands(word);
  if (parent.parent !== undefined && ![parent, ...similar].some(({ isExtension }) => isExtension)) return null;
  return `unknown command ${quoted(word)} for ${quoted(parent.path)}${suggestionText(similar.map(({ name }) => name))}`;
}

function checkRequired({ spec }: Command, set: FlagSet): void {
  const missing = (spec.required ?? []).filter((name) => !set.isChanged(name));
  if (missing.length === 0) return;
  throw new FlagError(`required flag(s) ${missing.map((name) => `"${name}"`).join(", ")} not set`);
}

function checkChoice({ spec, path }: Command, args: readonly string[]): void {
  if (spec.choices === undefined) return;
  if (args.length !== 1) throw new FlagError(`accepts 1 arg(s), received ${args.length}`);
  if (!spec.choices.includes(args[0]!)) throw new FlagError(`invalid argument ${quoted(args[0]!)} for ${quoted(path)}`);
}
