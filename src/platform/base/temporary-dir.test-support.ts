/** Temporary directories for tests. They are created in ETCD_TS_TEST_TMP if it is set. */
import { mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

export interface TemporaryDir {
  readonly path: string;
  readonly remove: () => Promise<void>;
}

/** The children of a killed process can still create files for a moment. */
const wholeTree = { recursive: true, force: true, maxRetries: 5 };

/** Creates a directory that the caller removes, for example after it has stopped the processes that use it. */
export function createTemporaryDir(parent = process.env["ETCD_TS_TEST_TMP"] ?? tmpdir()): string {
  return mkdtempSync(join(parent, "etcd-ts-test-"));
}

/**
 * Creates a directory, and removes it in an `after` hook: of a test, given its context, or of the current file or suite,
 * given `{ after }`. Hooks run in the order of their registration.
 */
export function temporaryDirOf(owner: { after(hook: () => Promise<void>): void }): string {
  const path = createTemporaryDir();
  owner.after(() => rm(path, wholeTree));
  return path;
}

/** Like `createTemporaryDir`, but also returns a function that removes the directory without blocking. */
export async function temporaryDir(parent?: string): Promise<TemporaryDir> {
  const path = createTemporaryDir(parent);
  return { path, remove: () => rm(path, wholeTree) };
}
