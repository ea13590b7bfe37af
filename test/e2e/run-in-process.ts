/**
 * Runs one of our CLI commands inside the test process, which is much cheaper than spawning it. Commands run one at a
 * time.
 */
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { redirect } from "../../src/tools/cli/index.js";
import { temporaryDir } from "../support/index.js";
import type { ProgramResult } from "./pair.js";

let last: Promise<unknown> = Promise.resolve();

/** Runs `body`, which returns the exit code, with its standard streams redirected to temporary files. */
export const runInProcess = (stdin: string | Uint8Array, body: () => Promise<number>): Promise<ProgramResult> => {
  const result = last.then(() => run(stdin, body));
  last = result.catch(() => {});
  return result;
};

const run = async (stdin: string | Uint8Array, body: () => Promise<number>): Promise<ProgramResult> => {
  const dir = await temporaryDir();
  const path = (name: string): string => join(dir.path, name);
  writeFileSync(path("input"), stdin);
  const files = {
    input: openSync(path("input"), "r"),
    output: openSync(path("output"), "w"),
    error: openSync(path("error"), "w"),
  };
  redirect(files);
  try {
    const code = await body();
    return { stdout: readFileSync(path("output"), "utf8"), stderr: readFileSync(path("error"), "utf8"), code };
  } finally {
    Object.values(files).forEach(closeSync);
    await dir.remove();
  }
};
