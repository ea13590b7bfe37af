/** The repository's files as the tidy rules see them: a map from root-relative path to contents. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

export type Tree = ReadonlyMap<string, string>;

const ignored = /^(\.git|\.build|dist|node_modules|target|\.tmp)$|\.node$/;

function walk(root: string, dir: string): string[] {
  return readdirSync(join(root, dir), { withFileTypes: true }).flatMap((entry) => {
    if (ignored.test(entry.name)) return [];
    if (entry.isSymbolicLink()) return [];
    const path = dir === "" ? entry.name : `${dir}/${entry.name}`;
    return entry.isDirectory() ? walk(root, path) : [path];
  });
}

function list(root: string, args: readonly string[]): string[] {
  const text = execFileSync("git", ["ls-files", "-z", ...args], {
    cwd: root,
    encoding: "utf8",
    stdio: ["ignore", "pipe", "ignore"],
  });
  return text.split("\0");
}

/** Returns tracked files and untracked code files. Without git, returns all files except build output. */
function paths(root: string): string[] {
  try {
    const untracked = list(root, ["--others", "--exclude-standard", "src", "test", "bench", "scripts", "native"]);
    return [...new Set([...list(root, ["--cached"]), ...untracked])].filter((path) => path !== "");
  } catch {
    return walk(root, "");
  }
}

/**
 * Reads the repository at `root`. Files that git tracks but that have been deleted are skipped. A .tsx file is listed as
 * .ts, so that the same rules apply to it.
 */
export function readTree(root: string): Tree {
  const tree = new Map<string, string>();
  for (const path of paths(root).sort()) {
    try {
      tree.set(path.replace(/\.tsx$/, ".ts"), readFileSync(join(root, path), "utf8"));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  }
  return tree;
}
