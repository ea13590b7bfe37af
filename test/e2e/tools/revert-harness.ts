/** A member, with shorthands for the command lines of the revert tests. `DIR` in a line is the temporary directory. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { until } from "../../support/index.js";
import { ToolHarness } from "./harness.js";

export interface Tools {
  readonly harness: ToolHarness;
  /** Runs command lines, which must succeed, and returns the last one's output. */
  readonly ctl: (...lines: string[]) => Promise<string>;
  /** Runs a command line, checks its exit code and standard error, and returns its output. */
  readonly fails: (line: string, code: number, error: RegExp) => Promise<string>;
  /** Returns the current revision. */
  readonly revision: () => Promise<number>;
  readonly contents: () => Promise<string>;
}

export async function start(t: TestContext, ...args: Parameters<typeof ToolHarness.start>): Promise<Tools> {
  const harness = await ToolHarness.start(...args);
  t.after(() => harness.stop());
  const wordsOf = (line: string): string[] => line.replaceAll("DIR", harness.directory).split(" ");
  const ctl = async (...lines: string[]): Promise<string> => {
    let output = "";
    for (const line of lines) output = await harness.ctl(...wordsOf(line));
    return output;
  };
  const fails: Tools["fails"] = async (line, code, error) => {
    const result = await harness.run(wordsOf(line));
    assert.match(result.stderr, error);
    assert.equal(result.code, code, result.stderr);
    return result.stdout;
  };
  return {
    harness,
    ctl,
    fails,
    revision: async () => (JSON.parse(await ctl("get k -w json")) as { header: { revision: number } }).header.revision,
    contents: async () =>
      (await ctl("get --prefix "))
        .trim()
        .replace(/(.*)\n(.*)\n?/g, "$1=$2 ")
        .trim(),
  };
}

/** Starts a member that backs up to DIR/backup. */
export async function startWithBackup(t: TestContext): Promise<Tools> {
  const tools = await start(t, (directory) => [`--backup-to=${directory}/backup`]);
  await tools.harness.member.waitForLog("the backup has a snapshot");
  return tools;
}

/** Waits until the backup has the current revision, and returns the path of the file that holds it. */
export async function backedUp({ harness, revision }: Pick<Tools, "harness" | "revision">): Promise<string> {
  const [backup, current] = [join(harness.directory, "backup"), await revision()];
  const hasIt = (name: string): boolean => Number(/-(\d+)-[^-]+\.log$/.exec(name)?.[1]) >= current;
  const find = (): string | undefined => readdirSync(backup, { recursive: true, encoding: "utf8" }).sort().find(hasIt);
  await until(() => find() !== undefined, "the backup has the last write");
  return join(backup, find()!);
}
