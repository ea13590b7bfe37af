/**
 * Bundles each command and each worker thread, with everything it imports, into one file under dist/bundle/, so that
 * startup reads and resolves five files instead of four hundred. Run it with `node dist/scripts/bundle.js`.
 *
 *   dist/src/bin/etcd.js           → dist/bundle/bin/etcd.js and etcd.code.js
 *   dist/src/apply/apply.worker.js → dist/bundle/apply/apply.worker.js and apply.worker.code.js, …
 *
 * The first file of each pair is a stub that runs the second from V8's code cache (src/bin/run-bundle.ts). It has the
 * same relative path as its source, because worker threads are located by that path (src/platform/base/threads.ts). The
 * bundles are CommonJS, which starts without Node's ES module loader. Each has a source map for profilers, and a line
 * table for log lines and stack traces (src/platform/base/source-lines.ts).
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { builtinModules, SourceMap } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { build, type BuildOptions, type Plugin } from "esbuild";
import { lineTable, packageRoot, type SourceLocation } from "../src/platform/base/index.js";
import { bundlePage } from "./console/bundle.js";
import { buildLibrary } from "./library/build.js";

/** Packages that are inlined into the bundles. The others are rarely needed and stay external. */
const inlined = ["lmdb", "pino", "prom-client"];
/**
 * Modules of the inlined packages that are never used. Merely loading them costs 1.4 MiB, including Node's HTTPS
 * client.
 */
const unused = /\/(prom-client\/(lib\/)?(cluster|pushgateway|summary)|pino\/lib\/transport)$/;

const root = packageRoot();
const compiled = join(root, "dist", "src");
const target = join(root, "dist", "bundle");
/** The console is a bundle of its own, so that other etcdctl commands do not load it. */
const consoleEntry = join(compiled, "tools", "console", "index.js");
const builtins = new Set(builtinModules);
const resolving = Symbol("resolving");

/** Substitutes for modules that are slow to load, and of which little or nothing is used. */
const replacements: Readonly<Record<string, string>> = {
  // The real module loads Node's ES module loader. The class of any CommonJS module has the same function.
  "node:module": "export const { createRequire } = bundleModule.constructor;",
  // pino writes to our own destination, and only checks whether that is an instance of this class.
  "sonic-boom": "module.exports = class {};",
  // prom-client needs it only for exemplars.
  "@opentelemetry/api": "",
  // lmdb, loaded on first use. It allocates a buffer of 16 MiB, which triggers a full garbage collection.
  "lazy-lmdb": `export const open = (options) => require("lmdb-esm").open(options);
    export const nativeAddon = { getAddress: (buffer) => require("lmdb-esm").nativeAddon.getAddress(buffer) };`,
  // `require("lmdb")` would select the package's CommonJS build, which does not work in a bundle.
  "lmdb-esm": 'export { nativeAddon, open } from "lmdb";',
  // The backend stores raw bytes, so it needs no encoder.
  msgpackr: "export const Encoder = undefined;",
  // lmdb loads its addon with this function. Our own build of it is next to our addon.
  "node-gyp-build-optional-packages": `import { existsSync } from "node:fs";
    import { createRequire } from "node:module";
    import * as files from ${JSON.stringify(join(compiled, "platform", "base", "addon-file.js"))};
    export default () => {
      const [local, packaged] = [files.lmdbAddonFile(), files.addonPackage(files.addonPlatform()) + "/lmdb.node"];
      return createRequire(import.meta.url)(existsSync(local) ? local : packaged);
    };`,
};

/**
 * Plugin that decides which imports are bundled. Our own modules are treated as free of side effects, so one whose
 * exports are unused is left out. For example, the apply thread does not load process metrics just because an index.ts
 * re-exports them.
 */
const importsPlugin: Plugin = {
  name: "follow",
  setup: (build) => {
    build.onResolve({ filter: /^[^./]/ }, ({ path, importer }) => {
      const name = path.replace(/^node:/, "");
      const fullName = builtins.has(name) ? `node:${name}` : path;
      if (fullName in replacements) return { path: fullName, namespace: "replacement" };
      if (builtins.has(name)) return { path: fullName, external: true, sideEffects: false };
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
    // tsc removes comments, including the annotations that let esbuild drop unused message descriptors.
    build.onLoad({ filter: /\/dist\/src\/proto\/gen\// }, ({ path }) => ({
      contents: readFileSync(path, "utf8").replace(/\bdescribe(Message|Enum)\(/g, "/* @__PURE__ */ $&"),
    }));
    build.onResolve({ filter: /^\.{1,2}\// }, async ({ path, importer, resolveDir, kind, pluginData }) => {
      if (pluginData === resolving || !importer.startsWith(compiled)) return undefined;
      const found = await build.resolve(path, { importer, resolveDir, kind, pluginData: resolving });
      if (found.path === consoleEntry) return { path: relative(join(compiled, "bin"), consoleEntry), external: true };
      return { ...found, sideEffects: false };
    });
  },
};

/** Plugin that makes the bundles of the main and apply threads easier for V8 to optimize. */
const requestPathPlugin: Plugin = {
  name: "request-path",
  setup: (build) => {
    // esbuild initializes everything that a dynamic import reaches lazily, which turns its constants into variables.
    // The client's dynamic imports only shorten etcdctl's startup.
    build.onLoad({ filter: /\/dist\/src\/client\// }, ({ path }) => {
      let imports = "";
      const text = readFileSync(path, "utf8").replace(/\bimport\(("\.[^"]+")\)/g, (_, name: string, at: number) => {
        imports += `\nimport * as module${at} from ${name};`;
        return `Promise.resolve(module${at})`;
      });
      return { contents: text + imports };
    });
  },
};

/** Plugin for the main thread, which opens a database only to convert or restore one. */
const lazyLmdbPlugin: Plugin = {
  name: "lazy-lmdb",
  setup: (build) =>
    build.onResolve({ filter: /^lmdb$/, namespace: "file" }, () => ({ path: "lazy-lmdb", namespace: "replacement" })),
};
const mainEntry = join(compiled, "bin", "etcd.js");
const applyEntry = join(compiled, "apply", "apply.worker.js");

/**
 * Returns the entry points: the commands in package.json, the server's preload script, the proxy that can run in its
 * place, the console, and the worker threads.
 */
function entryPoints(): string[] {
  const { bin } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { bin: Record<string, string> };
  const commands = [...Object.keys(bin), "process", "proxy"].map((name) => join(compiled, "bin", `${name}.js`));
  const files = readdirSync(compiled, { recursive: true, encoding: "utf8" });
  const workers = files.filter((name) => name.endsWith(".worker.js") && !name.startsWith("testing/"));
  return [...commands, consoleEntry, ...workers.map((name) => join(compiled, name))];
}

/** Returns the source location of each line of a bundle, according to its source map. */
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
 * Escapes all non-ASCII characters, which esbuild leaves in regular expressions and comments. A single character
 * outside Latin-1 makes V8 store the whole source with two bytes per character, in every thread that runs it.
 */
function toAscii(text: string): string {
  return text.replace(/[^\0-\x7f]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

const runner = join(target, "bin", "run-bundle.js");

/** Returns the contents of the stub `x.js`, which runs `x.code.js`. */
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

const prologue = '(function (exports, require, module, bundleUrl) { "use strict"; const bundleModule = module;';

/**
 * Each bundle is wrapped in a function that src/bin/run-bundle.ts calls. External packages are loaded with `require`
 * instead of `import()`, so that the bundle needs no module loader.
 */
const bundles: BuildOptions = {
  outExtension: { ".js": ".code.js" },
  sourcemap: "linked",
  // With tsconfig.json, esbuild adds "use strict" to a module depending on which of its imports is resolved first. The
  // output would then differ between builds.
  tsconfigRaw: {},
  define: { "import.meta.url": "bundleUrl" },
  supported: { "dynamic-import": false },
  banner: { js: prologue },
  footer: { js: "})" },
};

/** Node defines these globals with getters, which would run on every use. */
const requestPathBundles: BuildOptions = {
  ...bundles,
  banner: { js: `${prologue} const { Buffer, performance, process } = globalThis;` },
};

async function main(): Promise<void> {
  const builds: BuildOptions[] = [
    { ...requestPathBundles, entryPoints: [mainEntry], plugins: [lazyLmdbPlugin, importsPlugin, requestPathPlugin] },
    { ...requestPathBundles, entryPoints: [applyEntry], plugins: [importsPlugin, requestPathPlugin] },
    { ...bundles, entryPoints: entryPoints().filter((path) => path !== mainEntry && path !== applyEntry) },
    { entryPoints: [join(compiled, "bin", "run-bundle.js")] },
  ];
  const built = await Promise.all(builds.map((one) => build({ ...common, ...one, write: false })));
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
  for (const { path, text } of await bundlePage(join(target, "console"))) writeOutput(path, text);
  writeOutput(join(target, "package.json"), '{ "type": "commonjs" }\n');
  // Swap the whole directory, so that a server starting concurrently never sees a mix of old and new files.
  rmSync(target, { recursive: true, force: true });
  renameSync(stagingDir, target);
}

await main();
await buildLibrary();
