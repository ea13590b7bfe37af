/** Compiles lmdb's addon for a release, as scripts/lmdb-addon.mjs describes. */
import { existsSync, mkdirSync, readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Architecture } from "./architectures.js";
import { npmComponent } from "./components.js";
import { downloads, progress, root, run, sha256 } from "./host.js";
import type { Contents } from "./javascript.js";
import { stripped } from "./native.js";
import { oncePerArchitecture, type Release } from "./release.js";
import { gccVersion, gnuTool } from "./toolchain.js";

const { lmdbAddonInputs, prepareLmdbAddon } = (await import(
  pathToFileURL(join(root, "scripts", "lmdb-addon.mjs")).href
)) as { lmdbAddonInputs: () => string[]; prepareLmdbAddon: (directory: string) => string[] };

const addonApi = join(root, "node_modules", "node-addon-api");

/** The libstdc++ of older systems lacks functions that this compiler calls. */
const linkFlags = ["-static-libstdc++", "-Wl,--exclude-libs,ALL", "-Wl,--gc-sections"];

/** Returns the path of the addon, which is kept in the cache. */
async function compile(architecture: Architecture): Promise<string> {
  const compiler = await gnuTool(architecture, "g++");
  const inputs = [...lmdbAddonInputs(), join(addonApi, "package.json")].map((path) => readFileSync(path, "utf8"));
  const output = join(downloads, `lmdb-${sha256([compiler, ...linkFlags, ...inputs].join()).slice(0, 16)}.node`);
  if (existsSync(output)) return output;
  progress(`compiling lmdb for ${architecture.name}`);
  mkdirSync(downloads, { recursive: true });
  const args = prepareLmdbAddon(join(root, ".build", `lmdb-${architecture.name}`));
  await run(compiler, [...linkFlags, `-ffile-prefix-map=${root}=.`, ...args, "-o", `${output}.${process.pid}`]);
  renameSync(`${output}.${process.pid}`, output);
  return output;
}

export const buildLmdbAddon = oncePerArchitecture(async (release, architecture) =>
  stripped(release, architecture, await compile(architecture)),
);

export async function lmdbAddon(release: Release, architecture: Architecture): Promise<Contents> {
  const path = `native/addon/lmdb.linux-${architecture.nodeName}-gnu.node`;
  const files = [{ path, content: await buildLmdbAddon(release, architecture), isNative: true }];
  const runtime = {
    type: "generic",
    name: "libstdc++",
    version: gccVersion,
    license: "GPL-3.0-or-later WITH GCC-exception-3.1",
    licenseTexts: [
      "Linked under the GCC Runtime Library Exception: https://www.gnu.org/licenses/gcc-exception-3.1.html",
    ],
  } as const;
  return { files, components: [npmComponent(addonApi), runtime] };
}
