/**
 * The file descriptors that a command uses for standard input, output and error. Tests run many commands in one process
 * and redirect these for each.
 */
interface StandardFiles {
  readonly input: number;
  readonly output: number;
  readonly error: number;
}

/** The current descriptors. `unread` holds input that has been read but not yet consumed. */
export const standardFiles = { input: 0, output: 1, error: 2, unread: Buffer.alloc(0) };

/**
 * Returns whether the descriptor is a terminal. `node:tty` is loaded lazily because it pulls in streams, which most
 * commands do not need.
 */
export function isTerminal(file: number): boolean {
  return process.getBuiltinModule("node:tty").isatty(file);
}

export function redirect(files: StandardFiles): void {
  Object.assign(standardFiles, files, { unread: Buffer.alloc(0) });
}
