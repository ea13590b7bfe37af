/** Compiles lmdb's addon from the sources in its package, because its prebuilt binaries require glibc 2.34. */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Architecture } from "./architectures.js";
import { npmComponent } from "./components.js";
import { downloads, progress, root, run, sha256 } from "./host.js";
import type { Contents } from "./javascript.js";
import { stripped } from "./native.js";
import type { Release } from "./release.js";
import { gccVersion, gnuTool } from "./toolchain.js";

const lmdb = join(root, "node_modules", "lmdb");
const addonApi = join(root, "node_modules", "node-addon-api");
const [liblmdb, lz4] = ["dependencies/lmdb/libraries/liblmdb", "dependencies/lz4/lib"];

/** The settings of lmdb's binding.gyp and of node-gyp, for the variant that uses only Node-API. */
const flags = [
  "-DMDB_MAXKEYSIZE=0",
  "-DMDB_USE_ROBUST",
  "-DNAPI_DISABLE_CPP_EXCEPTIONS",
  "-DNODE_GYP_MODULE_NAME=lmdb",
  "-DBUILDING_NODE_EXTENSION",
  "-D_FILE_OFFSET_BITS=64",
  "-O3",
  "-fPIC",
  "-fvisibility=hidden",
  "-fno-strict-aliasing",
  "-fno-exceptions",
  "-pthread",
];

/** The libstdc++ of older systems lacks functions that this compiler calls. */
const linkFlags = ["-shared", "-static-libstdc++", "-Wl,--exclude-libs,ALL", "-Wl,--gc-sections"];

/** Returns the path of the addon, which is kept in the cache. `node` is the executable whose headers to use. */
async function compile(architecture: Architecture, node: string): Promise<string> {
  const includes = [liblmdb, lz4, "../node-addon-api", join(dirname(node), "..", "include", "node")].map(
    (path) => `-I${path}`,
  );
  const cSources = [`${liblmdb}/mdb.c`, `${liblmdb}/midl.c`, `${liblmdb}/chacha8.c`, `${lz4}/lz4.c`];
  const cppSources = readdirSync(join(lmdb, "src"))
    .filter((name) => name.endsWith(".cpp"))
    .sort()
    .map((name) => `src/${name}`);
  const compiler = await gnuTool(architecture, "g++");
  const args = [...flags, ...linkFlags, ...includes, ...cppSources, ...cSources.flatMap((path) => ["-xc", path])];
  const versions = [lmdb, addonApi].map((directory) => npmComponent(directory).version);
  const output = join(downloads, `lmdb-${sha256([compiler, ...args, ...versions].join()).slice(0, 16)}.node`);
  if (existsSync(output)) return output;
  progress(`compiling lmdb for ${architecture.name}`);
  mkdirSync(downloads, { recursive: true });
  await run(compiler, [...args, "-o", `${output}.${process.pid}`], { cwd: lmdb });
  renameSync(`${output}.${process.pid}`, output);
  return output;
}

/** Returns the addon, in the first directory that lmdb searches, and the files by which lmdb finds its own. */
export async function lmdbAddon(release: Release, architecture: Architecture, node: string): Promise<Contents> {
  const content = await stripped(release, architecture, await compile(architecture, node));
  const files = [
    { path: "node_modules/lmdb/build/Release/lmdb.node", content, isNative: true },
    { path: "node_modules/lmdb/package.json", content: readFileSync(join(lmdb, "package.json")) },
    { path: "node_modules/lmdb/dist/index.js", content: "" },
  ];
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
