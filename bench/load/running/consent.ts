/** Asks before a cluster that others use is loaded. */
import { createInterface } from "node:readline/promises";
import type { Readable, Writable } from "node:stream";

interface Terminal {
  readonly input: Readable & { readonly isTTY?: boolean };
  readonly output: Writable;
}

/** Whether the load may begin; throws when there is nobody to ask. */
export async function confirmLoad(
  otherKeys: number,
  isConfirmed: boolean,
  { input, output }: Terminal = { input: process.stdin, output: process.stderr },
): Promise<boolean> {
  if (otherKeys === 0) return true;
  output.write(
    `This cluster holds ${otherKeys.toLocaleString("en-US")} keys that the benchmark did not write.\n` +
      "The load will slow down its other clients, and the benchmark's history stays in the database until the next compaction.\n",
  );
  if (isConfirmed) return true;
  if (input.isTTY !== true) throw new Error("--yes is required to load a cluster that holds other data");
  // Without a terminal of its own, so that Ctrl-C ends the program here as anywhere.
  const lines = createInterface({ input, output, terminal: false });
  try {
    return /^y(es)?$/i.test((await lines.question("Continue? [y/N] ")).trim());
  } finally {
    lines.close();
  }
}
