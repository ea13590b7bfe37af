/** Captures every state in which kill -9 could leave a directory tree while an operation of this process changes it. */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { mock } from "node:test";

const mutations = ["renameSync", "linkSync", "rmSync", "rmdirSync", "mkdirSync", "writeFileSync"] as const;

/** Returns the names and inodes under `root`. Inside a staging directory, only the presence of a database matters. */
function fingerprint(root: string): string {
  const names = fs.readdirSync(root, { recursive: true, encoding: "utf8" });
  return names
    .filter((name) => !/\.staging-\w+\/./.test(name) || name.endsWith("/snap/db"))
    .toSorted()
    .map((name) => `${name} ${fs.lstatSync(join(root, name), { throwIfNoEntry: false })?.ino}`)
    .join("\n");
}

/** Keeps hard links, and stores the zeros of WAL segments as holes. */
function copyTree(from: string, to: string): void {
  const { status, stderr } = spawnSync("cp", ["-aT", "--sparse=always", from, to], { encoding: "utf8" });
  // The WAL's own thread may rename a staged segment during the copy.
  if (status !== 0 && !/\.staging-/.test(stderr)) throw new Error(`cp: ${stderr}`);
}

/**
 * Runs `operation` and copies `root` into `store` after each file system call that changed it. Returns one function per
 * state, which restores that state at `root`. The last state is that of the finished operation.
 */
export async function crashStates(root: string, store: string, operation: () => unknown): Promise<(() => void)[]> {
  const copies: string[] = [];
  let last = fingerprint(root);
  const capture = (): void => {
    const now = fingerprint(root);
    if (now === last) return;
    last = now;
    copies.push(join(store, String(copies.length)));
    copyTree(root, copies.at(-1)!);
  };
  const mocks = mutations.map((name) => {
    const original = fs[name] as (...args: unknown[]) => unknown;
    return mock.method(fs, name, (...args: unknown[]) => {
      const result = original(...args);
      capture();
      return result;
    });
  });
  syncBuiltinESMExports();
  try {
    await operation();
  } finally {
    for (const each of mocks) each.mock.restore();
    syncBuiltinESMExports();
  }
  return copies.map((copy) => () => {
    fs.rmSync(root, { recursive: true });
    copyTree(copy, root);
  });
}
