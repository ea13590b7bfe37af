/**
 * The framework for the command-line tools. Its flags, commands, help output, errors and exit codes behave like
 * etcdctl's.
 *
 * Thread: the main thread.
 *
 * Invariants: all of a command's output has been written by the time it exits. The bytes of arguments and input are
 * passed through unchanged.
 *
 *   const get = command({ use: "get <key>", short: "Gets a key", flags, run });
 *   const root = withHelp(command({ use: "etcdctl", short: "A client", commands: [get] }));
 *   await runTool(root, process.argv.slice(2), process.env);
 *
 *   // In `run`: prints "Error: …" and exits with the code.
 *   throw badArguments("get needs a key");
 */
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
  revisionFlag,
  sizeFlag,
  stringFlag,
  stringListFlag,
  boolFlag,
  uintFlag,
  type Flag,
  type Flags,
  type Values,
} from "./flags.js";
export { promptPassword, readChunks, readInput, readLineOrRest, readLine } from "./input.js";
export { log } from "./log.js";
export { runTool } from "./main.js";
export { badArguments, CommandError, ExitCode, painter, print, printError, type Paint } from "./output.js";
export { isTerminal, redirect, standardFiles } from "./standard.js";
export { columnsText, shortened, tableText } from "./table.js";
export { bytesOf, exactArguments, printable, quoted, textOf } from "./text.js";
