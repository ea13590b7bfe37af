/** Synchronous input for commands: all of standard input, single lines, and passwords without echo. */
import { readFileSync, readSync } from "node:fs";
import { print } from "./output.js";
import { standardFiles } from "./standard.js";
import { textOf } from "./text.js";

export function readInput(): string {
  return textOf(readFileSync(standardFiles.input));
}

const sleepCell = new Int32Array(new SharedArrayBuffer(4));

/** Returns the next line including its newline, or undefined if the input ends before a newline. */
export function readLine(): string | undefined {
  const chunk = Buffer.alloc(1 << 16);
  for (;;) {
    const end = standardFiles.unread.indexOf(10);
    if (end !== -1) {
      const line = textOf(standardFiles.unread.subarray(0, end + 1));
      standardFiles.unread = standardFiles.unread.subarray(end + 1);
      return line;
    }
    const length = readSome(standardFiles.input, chunk);
    if (length === 0) return undefined;
    standardFiles.unread = Buffer.concat([standardFiles.unread, chunk.subarray(0, length)]);
  }
}

/** Yields the rest of a file's content. */
export function* readChunks(file: number): Generator<Buffer, void, undefined> {
  if (file === standardFiles.input) {
    yield standardFiles.unread;
    standardFiles.unread = Buffer.alloc(0);
  }
  for (;;) {
    const chunk = Buffer.allocUnsafe(1 << 16);
    const length = readSome(file, chunk);
    if (length === 0) return;
    yield chunk.subarray(0, length);
  }
}

/** Returns the next line without its line terminator. At the end of the input, returns whatever remains. */
export function readLineOrRest(): string {
  const line = readLine();
  if (line !== undefined) return line.replace(/\r?\n$/, "");
  const rest = textOf(standardFiles.unread);
  standardFiles.unread = Buffer.alloc(0);
  return rest;
}

function readSome(file: number, chunk: Buffer): number {
  for (;;) {
    try {
      return readSync(file, chunk);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === "EOF") return 0;
      if (code !== "EAGAIN") throw error;
      Atomics.wait(sleepCell, 0, 0, 10);
    }
  }
}

/** Reads a password without echoing it. Like etcdctl, it prompts on standard output unless `write` says otherwise. */
export function promptPassword(prompt: string, write: (text: string) => void = print): string {
  write(prompt);
  // Imported lazily, because loading this module takes longer than most commands do.
  const { spawnSync } = process.getBuiltinModule("node:child_process");
  const echo = (mode: string): void => void spawnSync("stty", [mode], { stdio: ["inherit", "ignore", "ignore"] });
  echo("-echo");
  const line = readLineOrRest();
  echo("echo");
  write("\n");
  return line;
}
