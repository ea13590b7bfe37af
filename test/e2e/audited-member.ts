/** Starts members with an audit log, and parses its lines. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { Member, optionsWithFixedIds, ourCommand, temporaryDir, until, type JsonObject } from "../support/index.js";

export interface AuditLine {
  readonly user?: string;
  readonly remote: string;
  readonly method: string;
  readonly request: JsonObject;
  readonly result?: string;
  readonly revision?: number;
}

/** Parses the complete lines of `text`. */
export function parseLines(text: string): AuditLine[] {
  return text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line) as AuditLine);
}

/** Returns the lines of a file, or none if it does not exist. */
export async function readLines(path: string): Promise<AuditLine[]> {
  return parseLines(await readFile(path, "utf8").catch(() => ""));
}

/** Waits until the file has a matching line, and returns it. */
export async function waitForLine(path: string, matches: (line: AuditLine) => boolean): Promise<AuditLine> {
  let found: AuditLine | undefined;
  await until(async () => (found = (await readLines(path)).find(matches)) !== undefined, "a line of the audit log");
  return found!;
}

/** Starts a member that is killed after the test. */
export async function startAudited(t: TestContext, destination: string, ...flags: string[]): Promise<Member> {
  const directory = await temporaryDir();
  const options = await optionsWithFixedIds(ourCommand(), join(directory.path, "data"), [
    `--audit-log=${destination}`,
    ...flags,
  ]);
  const member = Member.launch(options);
  t.after(async () => {
    await member.kill();
    await directory.remove();
  });
  await member.ready();
  return member;
}
