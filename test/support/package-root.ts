/**
 * Locates the root of the checkout. Compiled tests run from an output directory of any depth, so they must not use
 * paths relative to their own location.
 */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const isPackageRoot = (dir: string): boolean => {
  const file = join(dir, "package.json");
  if (!existsSync(file)) return false;
  const content: unknown = JSON.parse(readFileSync(file, "utf8"));
  return typeof content === "object" && content !== null && "name" in content && content.name === "etcd-ts";
};

const findPackageRoot = (): string => {
  for (let dir = dirname(fileURLToPath(import.meta.url)); ; dir = dirname(dir)) {
    if (isPackageRoot(dir)) return dir;
    if (dir === dirname(dir)) throw new Error("no package.json of etcd-ts above the compiled tests");
  }
};

/** The directory that contains the package.json named "etcd-ts". */
export const packageRoot: string = findPackageRoot();
