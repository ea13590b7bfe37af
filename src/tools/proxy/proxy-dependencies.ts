/** What a proxy needs from the process that hosts it, and the error with which it fails to start. */
import type { LogLevel, RootLogger } from "../../platform/base/index.js";
import { CommandError, ExitCode, printError } from "../cli/index.js";

/** Fails the command. The constructor prints the message to stderr, without an "Error: " prefix. */
export class ProxyStartError extends CommandError {
  constructor(message: string) {
    printError(`${message}\n`);
    super(ExitCode.Error);
  }
}

export interface ProxyDependencies {
  /** The original command line, for log output. */
  readonly commandLine: readonly string[];
  readonly openLogger: (level: LogLevel) => RootLogger;
  /** Called once the proxy serves clients. Notifies the service manager. */
  readonly ready: (logger: RootLogger) => void;
  /** Resolves when the proxy should shut down. */
  readonly stopped: Promise<void>;
}
