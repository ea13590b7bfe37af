/** Programs of earlier releases, of etcd and of etcd-ts, installed once into the test cache. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/base/test-tier.test-support.js";
import {
  cacheRoot,
  etcdBinaries,
  etcdVersion,
  failInCi,
  formerEtcdVersion,
  withLock,
  type CacheResult,
} from "./etcd-cache.js";
import { npmEnvironment } from "./npm-environment.js";
import { packageRoot } from "./package-root.js";

const run = promisify(execFile);

/** etcd 3.4 is not a Go module, so it comes from conda-forge. */
export const etcd34Version = "3.4.16";
export const etcd35Version = "3.5.36";
/** One release of each minor version whose data directories etcd-ts meets. */
export const etcdVersions: readonly string[] = [etcd34Version, etcd35Version, formerEtcdVersion, etcdVersion];

const succeeds = (program: string, args: readonly string[]): Promise<boolean> =>
  run(program, args, { cwd: packageRoot }).then(
    () => true,
    () => false,
  );

/** Runs `install` unless an earlier run has completed it. Returns the directory. */
async function cached(name: string, install: (directory: string) => Promise<unknown>): Promise<string> {
  const directory = join(cacheRoot(), name);
  const done = `${directory}.complete`;
  await mkdir(cacheRoot(), { recursive: true });
  await withLock(`${directory}.lock`, async () => {
    if (existsSync(done)) return;
    await rm(directory, { recursive: true, force: true });
    await install(directory);
    await writeFile(done, "");
  });
  return directory;
}

/** Like `etcdBinaries`, for any of `etcdVersions`. In 3.4, etcdctl has the commands of etcdutl. */
export async function etcdRelease(version: string): Promise<CacheResult> {
  if (version !== etcd34Version) return etcdBinaries(version);
  requireExtendedTier("etcd 3.4");
  if (!(await succeeds("micromamba", ["--version"]))) {
    failInCi("micromamba is missing");
    return { kind: "skipped", reason: "micromamba is missing" };
  }
  const prefix = await cached(`etcd-${version}`, (directory) =>
    run("micromamba", ["create", "--yes", "--quiet", "--prefix", directory, "-c", "conda-forge", `etcd=${version}`]),
  );
  const [etcd, etcdctl] = [join(prefix, "bin", "etcd"), join(prefix, "bin", "etcdctl")];
  return { kind: "ready", binaries: { etcd, etcdctl, etcdutl: etcdctl } };
}

/** The last commit that kept the database in `member/db`. */
export const previousRelease = "e226809";

/** Builds it from this repository's history and returns its `etcd`; null in a clone without that history. */
export async function previousServer(): Promise<string | null> {
  requireExtendedTier(`a build of ${previousRelease}`);
  if (!(await succeeds("git", ["cat-file", "-e", `${previousRelease}^{commit}`]))) return null;
  const tree = await cached(`etcd-ts-${previousRelease}`, async (directory) => {
    await mkdir(directory);
    await run("git", ["archive", "--output", join(directory, "source.tar"), previousRelease], { cwd: packageRoot });
    await run("tar", ["-xf", "source.tar"], { cwd: directory });
    await run(process.execPath, ["scripts/setup.mjs"], { cwd: directory, env: npmEnvironment(), maxBuffer: 64 << 20 });
    await rm(join(directory, "native", "target"), { recursive: true, force: true });
  });
  return join(tree, "dist", "bin", "etcd");
}
