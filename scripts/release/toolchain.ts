/**
 * The C and C++ toolchain of a release: conda-forge's GCC with the libraries of an old glibc, so that the programs run
 * on the same systems as the bundled Node.js, whichever system builds them.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Architecture } from "./architectures.js";
import { downloads, progress, ReleaseError, run } from "./host.js";

export const gccVersion = "14.3.0";
export const glibcVersion = "2.28";

/** Returns the path of `gcc`, `g++` or one of the binutils, after installing the toolchain if necessary. */
export async function gnuTool({ cpu, condaName }: Architecture, name: string): Promise<string> {
  const target = `${cpu}-conda-linux-gnu`;
  const directory = join(downloads, `gcc-${gccVersion}-glibc-${glibcVersion}-${cpu}`);
  if (!existsSync(directory))
    await install(directory, target, [`gxx_impl_${condaName}=${gccVersion}`, `sysroot_${condaName}=${glibcVersion}`]);
  return join(directory, "bin", `${target}-${name}`);
}

/** An environment cannot be renamed, so `directory` becomes a link to it once it is complete. */
async function install(directory: string, target: string, packages: readonly string[]): Promise<void> {
  const installer = ["micromamba", "mamba", "conda"].find((each) => spawnSync(each, ["--version"]).status === 0);
  if (installer === undefined)
    throw new ReleaseError("micromamba or conda was not found; see docs/internals/releases.md");
  progress(`installing ${packages.join(" and ")}`);
  mkdirSync(downloads, { recursive: true });
  const prefix = join(mkdtempSync(`${directory}.`), "environment");
  await run(installer, [
    "create",
    "--yes",
    "--prefix",
    prefix,
    "--override-channels",
    "--channel",
    "conda-forge",
    ...packages,
  ]);
  // By default, every program would search the toolchain's own directory for its libraries.
  const specs = join(prefix, "lib", "gcc", target, gccVersion, "specs");
  writeFileSync(`${specs}.new`, readFileSync(specs, "utf8").replaceAll(/%\{!static:-rpath [^}]*\}/g, ""));
  renameSync(`${specs}.new`, specs);
  // A concurrent build may have installed it first.
  if (!existsSync(directory)) symlinkSync(prefix, directory);
}
