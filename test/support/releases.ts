/** Programs of earlier releases, of etcd and of etcd-ts, installed once into the test cache. */
import { execFile } from "node:child_process";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { cached, etcdBinaries, etcdVersion, failInCi, previousEtcdVersion, type CacheResult } from "./etcd-cache.js";
import { condaPackage } from "./conda-cache.js";
import { npmEnvironment } from "./npm-environment.js";
import { packageRoot } from "./package-root.js";

const run = promisify(execFile);

/** etcd 3.4 is not a Go module, so it comes from conda-forge. */
export const etcd34Version = "3.4.16";
export const etcd35Version = "3.5.36";
/** One release of each etcd minor version whose data directories etcd-ts must handle. */
export const etcdVersions: readonly string[] = [etcd34Version, etcd35Version, previousEtcdVersion, etcdVersion];

/** The oldest release of etcd 3.6. It lacks every fix that has changed how an entry is applied. */
export const oldestEtcd36Version = "3.6.0";
/** The oldest and the newest release of each minor version that can run in one cluster with etcd-ts. */
export const supportedEtcdVersions: readonly string[] = [
  "3.5.21",
  "3.5.37",
  oldestEtcd36Version,
  "3.6.18",
  "3.7.0",
  etcdVersion,
];

const succeeds = (program: string, args: readonly string[]): Promise<boolean> =>
  run(program, args, { cwd: packageRoot }).then(
    () => true,
    () => false,
  );

/** Like `etcdBinaries`, for any of `etcdVersions`. In 3.4, etcdctl has the commands of etcdutl. */
export async function etcdRelease(version: string): Promise<CacheResult> {
  if (version !== etcd34Version) return etcdBinaries(version);
  const installed = await condaPackage("etcd", version);
  if (installed.kind !== "ready") {
    failInCi(installed.reason);
    return installed;
  }
  const [etcd, etcdctl] = [join(installed.bin, "etcd"), join(installed.bin, "etcdctl")];
  return { kind: "ready", binaries: { etcd, etcdctl, etcdutl: etcdctl } };
}

/** The release of etcd-ts from which a cluster can roll. Stored fixtures cover the formats of all releases. */
export const previousRelease = "6b2ddb57";

/** Cargo settings for a short build. Only the behavior of the previous release matters, not its speed. */
const unoptimized = {
  CARGO_PROFILE_RELEASE_OPT_LEVEL: "0",
  CARGO_PROFILE_RELEASE_LTO: "off",
  CARGO_PROFILE_RELEASE_DEBUG: "0",
};

/** Builds the previous release from this repository's history and returns its `etcd`, or null if the clone lacks that commit. */
export async function previousServer(): Promise<string | null> {
  requireExtendedTier(`a build of ${previousRelease}`);
  if (!(await succeeds("git", ["cat-file", "-e", `${previousRelease}^{commit}`]))) return null;
  const tree = await cached(`etcd-ts-${previousRelease}`, async (directory) => {
    await mkdir(directory);
    await run("git", ["archive", "--output", join(directory, "source.tar"), previousRelease], { cwd: packageRoot });
    await run("tar", ["-xf", "source.tar"], { cwd: directory });
    const target = join(directory, "native", "target");
    const env = { ...npmEnvironment(), ...unoptimized, CARGO_TARGET_DIR: target };
    await run(process.execPath, ["scripts/setup.mjs"], { cwd: directory, env, maxBuffer: 64 << 20 });
    await rm(target, { recursive: true, force: true });
  });
  return join(tree, "dist", "bin", "etcd");
}
