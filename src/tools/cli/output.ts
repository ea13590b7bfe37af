/**
 * Command output and exit codes. Output is written synchronously, because the process may exit right afterwards. The
 * reader of a pipe may have closed it already.
 */
import { writeSync } from "node:fs";
import { styleText } from "node:util";
import { systemErrorText, type Environment } from "../../platform/base/index.js";
import { isTerminal, standardFiles } from "./standard.js";
import { bytesOf } from "./text.js";

/** etcd's exit codes, shared by etcdctl and etcdutl. */
export const ExitCode = {
  Error: 1,
  BadConnection: 2,
  InvalidInput: 3,
  BadFeature: 4,
  Interrupted: 5,
  Io: 6,
  /** An extension command printed a result, but could not cover everything. */
  Incomplete: 7,
  BadArgs: 128,
} as const;

/**
 * Fails the command with an exit code. The message is printed to stderr after "Error: "; if it is empty, nothing is
 * printed.
 */
export class CommandError extends Error {
  override readonly name = "CommandError";
  readonly code: number;

  constructor(code: number, text = "", options?: ErrorOptions) {
    super(text, options);
    this.code = code;
  }
}

export const badArguments = (text: string): CommandError => new CommandError(ExitCode.BadArgs, text);

const sleepCell = new Int32Array(new SharedArrayBuffer(4));

function write(descriptor: number, content: string | Uint8Array): void {
  const bytes = typeof content === "string" ? bytesOf(content) : content;
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === "EPIPE") exitBySigpipe();
      if (code !== "EAGAIN") throw error;
      // Another process has made the pipe non-blocking, and its reader is slow.
      Atomics.wait(sleepCell, 0, 0, 1);
    }
  }
}

/**
 * Terminates by SIGPIPE, as a C program does when its pipe is closed. Node ignores that signal by default; adding and
 * removing a listener restores the default action.
 */
function exitBySigpipe(): never {
  const ignore = (): void => {};
  process.on("SIGPIPE", ignore).off("SIGPIPE", ignore);
  process.kill(process.pid, "SIGPIPE");
  process.exit(141);
}

/** Throws CommandError if the output cannot be written, such as on a full disk. */
export function print(content: string | Uint8Array): void {
  try {
    write(standardFiles.output, content);
  } catch (error) {
    throw new CommandError(ExitCode.Io, systemErrorText(error, "/dev/stdout"));
  }
}

export function printError(text: string): void {
  try {
    write(standardFiles.error, text);
  } catch {
    // There is nowhere left to report this, and a lost log line must not fail the command.
  }
}

export type Paint = (style: Parameters<typeof styleText>[0], text: string) => string;

/**
 * Returns a function that styles text. It leaves the text unchanged if the output is not a terminal, TERM is "dumb" or
 * NO_COLOR is set.
 */
export function painter({ NO_COLOR = "", TERM = "" }: Environment): Paint {
  const isPlain = !isTerminal(standardFiles.output) || NO_COLOR !== "" || TERM === "dumb";
  return isPlain ? (_, text) => text : styleText;
}
