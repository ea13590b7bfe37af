/** The process entry point that etcdctl and etcdutl share. */
import type { Environment } from "../../platform/base/index.js";
import type { Command } from "./command.js";
import { execute } from "./execute.js";
import { complete } from "./completion.js";
import { reportFailure } from "./failure.js";
import { exactArguments } from "./text.js";

/** Runs the command line and exits. Output is written synchronously, so nothing is lost by exiting at once. */
export async function runTool(root: Command, commandLine: readonly string[], environment: Environment): Promise<never> {
  // Also receives unhandled rejections, and errors of streams and timers that no command awaits.
  process.on("uncaughtException", (error) => process.exit(reportFailure(error)));
  const args = exactArguments(commandLine);
  process.exit(complete(root, args) ? 0 : await execute(root, args, environment));
}
