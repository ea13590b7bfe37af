/** Reads the name, version and Git revision of etcd-ts from the package that it runs from. */
import { readFileSync } from "node:fs";
import { packageRoot } from "../platform/base/index.js";
import { join } from "node:path";

interface ProductVersion {
  readonly name: string;
  readonly version: string;
  /** The commit that was built, or "unknown" if Git was not available to the build. */
  readonly revision: string;
}

let cached: ProductVersion | undefined;

export function productVersion(): ProductVersion {
  return (cached ??= readVersion());
}

function readVersion(): ProductVersion {
  const root = packageRoot();
  const { name, version } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as ProductVersion;
  return { name, version, revision: revisionOf(root) };
}

/** Reads the revision file that the build writes next to the compiled files. */
function revisionOf(root: string): string {
  try {
    return readFileSync(join(root, "dist", "revision"), "utf8").trim();
  } catch {
    return "unknown";
  }
}
