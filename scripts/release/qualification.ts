/** Ties the summary of `npm run qualify` to the sources that it has tested (docs/internals/qualification.md). */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { ReleaseError, sha256 } from "./host.js";

/** The summary of the last qualification that passed, relative to the checkout. */
export const summaryPath = ".ci/qualification.md";

/** The pages at the top level, and the manual's pages and pictures. Its examples are code. */
const isDocumentation = (path: string): boolean =>
  path === summaryPath || /^([^/]+\.md|docs\/.+\.(md|png|svg))$/.test(path);

export interface Checkout {
  readonly commit: string;
  /** A hash of the commit's files, apart from documentation. */
  readonly sources: string;
}

/** Identifies what is checked out in `directory`. Throws if any file but the summary differs from the commit. */
export function readCheckout(directory: string): Checkout {
  const git = (...args: string[]): string => execFileSync("git", args, { cwd: directory, encoding: "utf8" }).trimEnd();
  const changes = git("status", "--porcelain", "--untracked-files=all", "--", `:!${summaryPath}`);
  if (changes !== "") throw new ReleaseError(`the checkout has uncommitted changes:\n${changes}`);
  const entries = git("ls-tree", "-rz", "HEAD").split("\0");
  const sources = entries.filter((entry) => !isDocumentation(entry.slice(entry.indexOf("\t") + 1)));
  return { commit: git("rev-parse", "--short=9", "HEAD"), sources: sha256(sources.join("\0")).slice(0, 16) };
}

/** Returns the line that a summary contains only if every stage has passed. */
export const passedLine = (sources: string): string => `All stages have passed for the sources \`${sources}\`.`;

/** Returns the summary for the sources in `directory`. Throws unless they have passed. */
export function requireSummary(directory: string): string {
  const { sources } = readCheckout(directory);
  const path = join(directory, summaryPath);
  const summary = existsSync(path) ? readFileSync(path, "utf8") : "";
  if (summary.split("\n").includes(passedLine(sources))) return summary;
  throw new ReleaseError(`${summaryPath} does not record that these sources have passed; run npm run qualify`);
}
