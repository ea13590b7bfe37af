/** Asks for confirmation before loading a cluster that holds other data. */
import { createInterface } from "node:readline/promises";
import type { Readable, Writable } from "node:stream";
import { keysText } from "./own-keys.js";

interface Terminal {
  readonly input: Readable & { readonly isTTY?: boolean };
  readonly output: Writable;
}

/**
 * Returns whether the load may start. `otherKeys` is null if the user is not permitted to count them. Throws if
 * confirmation is required but the input is not a terminal.
 */
export async function confirmLoad(
  otherKeys: number | null,
  isConfirmed: boolean,
  { input, output }: Terminal = { input: process.stdin, output: process.stderr },
): Promise<boolean> {
  if (otherKeys === 0) return true;
  output.write(
    (otherKeys === null
      ? "This cluster may hold other data: the user is not permitted to read all keys.\n"
      : `This cluster holds ${keysText(otherKeys)} that the benchmark did not write.\n`) +
      "The load will slow down its other clients, and the benchmark's history stays in the database until the next compaction.\n",
  );
  if (isConfirmed) return true;
  if (input.isTTY !== true) throw new Error("--yes is required to load a cluster that holds other data");
  // Disable readline's terminal mode, so that Ctrl-C terminates the program as usual.
  const lines = createInterface({ input, output, terminal: false });
  try {
    return /^y(es)?$/i.test((await lines.question("Continue? [y/N] ")).trim());
  } finally {
    lines.close();
  }
}
