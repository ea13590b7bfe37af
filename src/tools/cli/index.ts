/**
 * The frame of the command line tools: flags, commands, helps, errors and exit codes as etcdctl's users know them.
 *
 * Main thread. Invariants: what a command prints is written when it ends; bytes of arguments and inputs pass unchanged.
 *
 *   const get = command({ use: "get <key>", short: "Gets it", flags: { limit: integer("How many") }, run });
 *   const root = withHelp(command({ use: "etcdctl", short: "A client", commands: [get] }));
 *   await runTool(root, process.argv.slice(2), process.env);
 *   throw new CommandError(ExitCode.BadArgs, "get needs a key");        // in run: "Error: …" and the code
 */
export { painter, type Paint } from "./color.js";
export { Command, command, type Invocation } from "./command.js";
export { execute, withHelp } from "./execute.js";
export { candidates, complete, completionCommand } from "./completion.js";
export { readEnvironment } from "./environment.js";
export {
  durationFlag,
  flagUsages,
  FlagError,
  FlagSet,
  intFlag,
  parseInteger,
  clampToSafeInteger,
  sizeFlag,
  stringFlag,
  stringListFlag,
  boolFlag,
  uintFlag,
  type Flags,
  type Values,
} from "./flags.js";
export { promptPassword, readChunks, readInput, readLineOrRest, readLine } from "./input.js";
export { log } from "./log.js";
export { runTool } from "./main.js";
export { CommandError, ExitCode, print, printError } from "./output.js";
export { isTerminal, redirect, standardFiles } from "./standard.js";
export { columnsText, shortened, tableText } from "./table.js";
export { bytesOf, exactArguments, printable, quoted, textOf } from "./text.js";
