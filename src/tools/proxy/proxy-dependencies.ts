/** What a proxy has from the process that it runs in. */
import type { LogLevel, RootLogger } from "../../platform/base/index.js";
import { CommandError, ExitCode, printError } from "../cli/index.js";

/** Ends the command with a text on stderr that has no "Error: " before it. */
export class ProxyStartError extends CommandError {
  constructor(message: string) {
    printError(`${message}\n`);
    super(ExitCode.Error);
  }
}

export interface ProxyDependencies {
  /** As it was typed, for the log. */
  readonly commandLine: readonly string[];
  readonly openLogger: (level: LogLevel) => RootLogger;
  /** Clients are served: tells the service manager. */
  readonly ready: (logger: RootLogger) => void;
  /** Settles when the proxy is to end. */
  readonly stopped: Promise<void>;
}
