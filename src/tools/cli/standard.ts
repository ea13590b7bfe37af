/** The files that a command reads and prints to. Tests run many commands in one process, each with files of its own. */
interface StandardFiles {
  readonly input: number;
  readonly output: number;
  readonly error: number;
}

/** Now in use, with what was read of the input and not yet taken. */
export const standardFiles = { input: 0, output: 1, error: 2, unread: Buffer.alloc(0) };

/** Node's module for terminals brings its streams, which most commands do without. */
export function isTerminal(file: number): boolean {
  return process.getBuiltinModule("node:tty").isatty(file);
}

export function redirect(files: StandardFiles): void {
  Object.assign(standardFiles, files, { unread: Buffer.alloc(0) });
}
