/** Turns an error that ends a command into one message on stderr and an exit code. */
import { withGoSystemErrors } from "../../platform/base/index.js";
import { CommandError, ExitCode, printError } from "./output.js";

/** JavaScript's own errors are bugs in this program. Node's have a code, and can be caused by input or the system. */
function isBug(error: unknown): boolean {
  if (!(error instanceof Error)) return true;
  if (error.name === "AssertionError") return true;
  const isBuiltIn = error instanceof TypeError || error instanceof ReferenceError || error instanceof RangeError;
  return isBuiltIn && !("code" in error);
}

/** Prints the error, with a stack trace only if it is a bug, and returns the exit code. */
export function reportFailure(error: unknown): number {
  if (isBug(error)) {
    printError(`Error: internal error: ${error instanceof Error ? error.stack : String(error)}\n`);
    return ExitCode.Error;
  }
  const { message } = error as Error;
  if (message !== "") printError(`Error: ${withGoSystemErrors(message)}\n`);
  return error instanceof CommandError ? error.code : ExitCode.Error;
}
