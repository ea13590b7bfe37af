/** The public entry points of the package. */
import { join } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";

export interface Entry {
  /** The name in `etcd-ts/<name>`, and of the files in dist/library/. */
  readonly name: string;
  /** The directory of the index.ts, relative to the repository. */
  readonly directory: string;
}

export const clientEntry: Entry = { name: "client", directory: "src/client/library" };
export const testingEntry: Entry = { name: "testing", directory: "src/testing" };
export const entries = [clientEntry, testingEntry];
export const libraryDir = join(packageRoot(), "dist", "library");
