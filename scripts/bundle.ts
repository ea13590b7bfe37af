/**
 * Puts each command and each worker thread with all that it imports into one file below dist/bundle/, so that a start
 * reads and resolves five files and not four hundred: `node dist/scripts/bundle.js`.
 *
 *   dist/src/bin/etcd.js           → dist/bundle/bin/etcd.js and etcd.code.js
 *   dist/src/apply/apply.worker.js → dist/bundle/apply/apply.worker.js and apply.worker.code.js, …
 *
 * The first of the two has the second run from compiled code (src/bin/run-bundle.ts), and is where its source was below
 * its folder, since threads are found by that (src/platform/base/threads.ts). They are CommonJS, which starts without Node's
 * loader of modules. Beside the code lie a source map, for profilers, and a table of lines, for log lines and stacks
 * (src/platform/base/source-lines.ts).
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { builtinModules, SourceMap } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { build, type BuildOptions, type Plugin } from "esbuild";
import { lineTable, packageRoot, type SourceLocation } from "../src/platform/base/index.js";

/** Packages that go into the bundle; others are rarely needed. */
const inlined = ["lmdb", "pino", "prom-client"];
/** Modules of these that nothing here uses, while merely loading them costs 1.4 MiB (Node's HTTPS client with them). */
const unused = /\/prom-client\/(lib\/)?(cluster|pushgateway|summary)$/;

const root = packageRoot();
const compiled = join(root, "dist", "src");
const target = join(root, "dist", "bundle");
const builtins = new Set(builtinModules);
const resolving = Symbol("resolving");

/** In place of packages that lmdb brings: loading them took longer than all else on the apply thread. */
const replacements: Readonly<Record<string, string>> = {
  // The backend stores bytes as they are.
  msgpackr: "export const Encoder = undefined;",
  // The package starts Node's part for child processes to find out.
  "detect-libc": `import { addonPlatform } from ${JSON.stringify(join(compiled, "platform", "base", "addon-file.js"))};
    export const MUSL = "musl";
    export const familySync = () => (addonPlatform().endsWith("-musl") ? MUSL : "glibc");`,
  // Where lmdb finds its native part: beside itself, and not beside the bundle.
  "lmdb-url": `import { createRequire } from "node:module";
    import { pathToFileURL } from "node:url";
    export const lmdbUrl = pathToFileURL(createRequire(import.meta.url).resolve("lmdb")).href;`,
};

/**
 * Which imports are followed. A module of ours that is imported but not used by name is left out, whatever it would do
 * when loaded: the apply thread needs no process metrics because an index.ts offers them.
 */
const importsPlugin: Plugin = {
  name: "follow",
  setup: (build) => {
    build.onResolve({ filter: /^[^./]/ }, ({ path, importer }) => {
      const name = path.replace(/^node:/, "");
      if (builtins.has(name)) return { path: `node:${name}`, external: true, sideEffects: false };
      if (path in replacements) return { path, namespace: "replacement" };
      if (path.startsWith("bun:")) return { path, external: true };
      if (importer.includes("/node_modules/") || inlined.includes(path)) return undefined;
      return { path, external: true };
    });
    build.onResolve({ filter: /^\.\// }, ({ path, resolveDir }) =>
      unused.test(resolve(resolveDir, path)) ? { path, namespace: "unused" } : undefined,
    );
    build.onLoad({ filter: /^/, namespace: "unused" }, () => ({ contents: "" }));
    build.onLoad({ filter: /^/, namespace: "replacement" }, ({ path }) => ({
      contents: replacements[path]!,
      resolveDir: root,
    }));
    build.onLoad({ filter: /\/node_modules\/lmdb\/[^/]+\.js$/ }, ({ path }) => {
      const text = readFileSync(path, "utf8");
      if (!text.includes("import.meta.url")) return undefined;
      return { contents: `import { lmdbUrl } from "lmdb-url";\n${text.replaceAll("import.meta.url", "lmdbUrl")}` };
    });
    build.onResolve({ filter: /^\.{1,2}\// }, async ({ path, importer, resolveDir, kind, pluginData }) => {
      if (pluginData === resolving || !importer.startsWith(compiled)) return undefined;
      const found = await build.resolve(path, { importer, resolveDir, kind, pluginData: resolving });
      return { ...found, sideEffects: false };
    });
  },
};

/** Commands, as package.json names them, what is loaded before the server's and in its place, and threads. */
function entryPoints(): string[] {
  const { bin } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { bin: Record<string, string> };
  const commands = [...Object.keys(bin), "process", "proxy"].map((name) => join(compiled, "bin", `${name}.js`));
  const files = readdirSync(compiled, { recursive: true, encoding: "utf8" });
  return [...commands, ...files.filter((name) => name.endsWith(".worker.js")).map((name) => join(compiled, name))];
}

/** The place in the sources of each line of a bundle, from its source map. */
function sourceLocationsOf(text: string, map: string, file: string): (SourceLocation | null)[] {
  const sourceMap = new SourceMap(JSON.parse(map) as ConstructorParameters<typeof SourceMap>[0]);
  return text.split("\n").map((line, i) => {
    const entry = sourceMap.findEntry(i, line.length - line.trimStart().length);
    if (!("originalSource" in entry) || entry.generatedLine !== i) return null;
    const source = relative(root, resolve(dirname(file), entry.originalSource));
    return { file: source, line: entry.originalLine + 1 };
  });
}

/**
 * A text with one character beyond Latin-1 is held in two bytes a character by each thread that runs it; esbuild leaves
 * such characters in regular expressions and comments.
 */
function toAscii(text: string): string {
  return text.replace(/[^\0-\x7f]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

const runner = join(target, "bin", "run-bundle.js");

/** What `x.js` says, for `x.code.js`. */
function stubOf(file: string): string {
  const path = relative(dirname(file), runner);
  return `require(${JSON.stringify(path.startsWith(".") ? path : `./${path}`)}).runBundle(module, require);\n`;
}

const common: BuildOptions = {
  outbase: compiled,
  outdir: target,
  bundle: true,
  platform: "node",
  target: "node20",
  format: "cjs",
  sourcesContent: false,
  legalComments: "none",
  logLevel: "warning",
  plugins: [importsPlugin],
};

/** A bundle is a function, called by src/bin/run-bundle.ts. Packages are loaded by `require`, for which it needs no help. */
const bundles: BuildOptions = {
  entryPoints: entryPoints(),
  outExtension: { ".js": ".code.js" },
  sourcemap: "linked",
  define: { "import.meta.url": "bundleUrl" },
  supported: { "dynamic-import": false },
  banner: { js: '(function (exports, require, module, bundleUrl) { "use strict";' },
  footer: { js: "})" },
};

async function main(): Promise<void> {
  const runBundle: BuildOptions = { entryPoints: [join(compiled, "bin", "run-bundle.js")] };
  const built = await Promise.all([bundles, runBundle].map((one) => build({ ...common, ...one, write: false })));
  const outputFiles = built.flatMap((one) => one.outputFiles);
  const stagingDir = `${target}.${process.pid}`;
  const texts = new Map(outputFiles.map(({ path, text }) => [path, text]));
  const writeOutput = (path: string, text: string): void => {
    const file = join(stagingDir, relative(target, path));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
  };
  for (const [path, text] of texts) {
    writeOutput(path, path.endsWith(".js") ? toAscii(text) : text);
    const map = texts.get(`${path}.map`);
    if (map === undefined) continue;
    writeOutput(`${path}.lines`, JSON.stringify(lineTable(sourceLocationsOf(text, map, path))));
    const stub = path.replace(/code\.js$/, "js");
    writeOutput(stub, stubOf(stub));
  }
  writeOutput(join(target, "package.json"), '{ "type": "commonjs" }\n');
  // A server that starts meanwhile finds the old files or the new ones.
  rmSync(target, { recursive: true, force: true });
  renameSync(stagingDir, target);
}

await main();
