/** Installs a program from conda-forge once, into ${XDG_CACHE_HOME:-~/.cache}/etcd-ts/. */
import { execFile, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { cached, cacheRoot } from "./etcd-cache.js";

const installMsMax = 900_000;

/** The directory with the package's programs, or why the tests that need them cannot run. */
type CondaResult =
  | { readonly kind: "ready"; readonly bin: string }
  | { readonly kind: "skipped"; readonly reason: string };

const findInstaller = (): string | undefined =>
  ["micromamba", "mamba", "conda"].find((each) => spawnSync(each, ["--version"]).status === 0);

const skipped = (name: string): CondaResult => ({
  kind: "skipped",
  reason: `skipped: installing ${name} needs micromamba or conda`,
});

async function install(installer: string, prefix: string, names: readonly string[], version: string): Promise<void> {
  const args = ["create", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge"];
  const packages = names.map((each) => `${each}=${version}`);
  await promisify(execFile)(installer, [...args, ...packages], { timeout: installMsMax });
}

/** Like `condaPackage`, for a package whose programs contain the path of their installation. */
export async function condaPackageInPlace(name: string, version: string): Promise<CondaResult> {
  requireExtendedTier(name);
  const installer = findInstaller();
  if (installer === undefined) return skipped(name);
  const prefix = await cached(`${name}-${version}`, (directory) => install(installer, directory, [name], version));
  return { kind: "ready", bin: join(prefix, "bin") };
}

/**
 * The environment is renamed into place, so the package must be relocatable, as Go programs are. `companions` are
 * further packages of the same version.
 */
export async function condaPackage(name: string, version: string, ...companions: string[]): Promise<CondaResult> {
  requireExtendedTier(name);
  const target = join(cacheRoot(), `${name}-${version}`);
  const ready = { kind: "ready", bin: join(target, "bin") } as const;
  if (existsSync(target)) return ready;
  const installer = findInstaller();
  if (installer === undefined) return skipped(name);
  await mkdir(cacheRoot(), { recursive: true });
  const work = await mkdtemp(join(cacheRoot(), `${name}-build-`));
  try {
    const prefix = join(work, "environment");
    await install(installer, prefix, [name, ...companions], version);
    // A concurrent run may have installed it first.
    await rename(prefix, target).catch((error: unknown) => {
      if (!existsSync(target)) throw error;
    });
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  return ready;
}
