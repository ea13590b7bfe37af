/**
 * Downloads Node.js versions from the npm packages that contain its official binaries, once, into
 * ${XDG_CACHE_HOME:-~/.cache}/etcd-ts/node-<version>/. The directory is renamed into place, so it is complete if it
 * exists.
 */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { cacheRoot } from "./etcd-cache.js";
import { npmEnvironment } from "./npm-environment.js";

const run = promisify(execFile);
const fetchMsMax = 600_000;

/** The version that releases bundle. The power loss test of a release fails if its members log another. */
export const bundledNodeVersion = "24.24.0";

/**
 * One release of each supported major version: the oldest supported release of the first, and recent releases of the
 * others.
 */
export const nodeVersions = ["20.19.0", "22.24.0", bundledNodeVersion, "26.15.0"] as const;

const cacheOf = (version: string): string => join(cacheRoot(), `node-${version}`);

/** Returns the directory in which `nodeBinDir` installs `node`. */
export const cachedNodeBinDir = (version: string): string => join(cacheOf(version), "package", "bin");

/** Returns the directory that contains `node`, or null if there is no package for this platform. */
export const nodeBinDir = async (version: string): Promise<string | null> => {
  requireExtendedTier("another version of Node");
  if (process.platform !== "linux" || (process.arch !== "x64" && process.arch !== "arm64")) return null;
  const binDir = cachedNodeBinDir(version);
  if (existsSync(binDir)) return binDir;
  await mkdir(cacheRoot(), { recursive: true });
  const work = await mkdtemp(join(cacheRoot(), "node-fetch-"));
  try {
    const name = `node-linux-${process.arch}`;
    await run("npm", ["pack", "--silent", `${name}@${version}`], {
      cwd: work,
      env: npmEnvironment(),
      timeout: fetchMsMax,
    });
    await run("tar", ["-xzf", `${name}-${version}.tgz`, "package/bin/node"], { cwd: work });
    await rm(join(work, `${name}-${version}.tgz`));
    // A concurrent run may have installed the same version first.
    await rename(work, cacheOf(version)).catch((error: unknown) => {
      if (!existsSync(binDir)) throw error;
    });
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  return binDir;
};
