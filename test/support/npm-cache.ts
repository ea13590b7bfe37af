/**
 * Installs npm packages that only tests need, once, in ${XDG_CACHE_HOME:-~/.cache}/etcd-ts/. The directory is renamed
 * into place, so it is complete if it exists.
 */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { cacheRoot } from "./etcd-cache.js";
import { npmEnvironment } from "./npm-environment.js";

const installMsMax = 600_000;

/** Returns a node_modules directory with these packages, given as "name@version". No install scripts are run. */
export async function npmTools(packages: readonly string[]): Promise<string> {
  requireExtendedTier(packages.join(", "));
  const target = join(cacheRoot(), `npm-${createHash("sha256").update(packages.join()).digest("hex").slice(0, 16)}`);
  const modules = join(target, "node_modules");
  if (existsSync(modules)) return modules;
  await mkdir(cacheRoot(), { recursive: true });
  const work = await mkdtemp(join(cacheRoot(), "npm-install-"));
  try {
    const args = ["install", `--prefix=${work}`, "--ignore-scripts", "--no-audit", "--no-fund", ...packages];
    await promisify(execFile)("npm", args, { cwd: work, env: npmEnvironment(), timeout: installMsMax });
    // A concurrent run may have installed the same packages first.
    await rename(work, target).catch((error: unknown) => {
      if (!existsSync(modules)) throw error;
    });
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  return modules;
}
