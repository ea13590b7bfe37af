/**
 * Collects the JavaScript of a single-file program: the bundles of dist/bundle with their code caches, the npm packages
 * that those load on demand, the load bench and the preload script.
 */
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { build, type BuildOptions, type Plugin } from "esbuild";
import { runOn, type Architecture } from "./architectures.js";
import { npmComponent, type Component } from "./components.js";
import { readJson, root } from "./host.js";
import { embeddedRoot, type EmbeddedFile } from "./program-file.js";
import type { Release } from "./release.js";

/** Files of a program, with the third-party software in them. */
export interface Contents {
  readonly files: readonly EmbeddedFile[];
  readonly components: readonly Component[];
}

const bundleDirectory = join(root, "dist", "bundle");
const manifest = readJson<Record<"bin" | "dependencies", Record<string, string>>>(join(root, "package.json"));

export const commands = [...Object.keys(manifest.bin), "etcd-bench"];

function filesBelow(directory: string, pattern: RegExp): string[] {
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" });
  return names.filter((name) => pattern.test(name)).map((name) => join(directory, name));
}

const copyOf = (file: string, base = root): EmbeddedFile => ({
  path: relative(base, file),
  content: readFileSync(file),
});

/** Returns the npm packages that source files belong to. */
function packagesOf(sources: readonly string[]): Component[] {
  const directories = sources.flatMap((source) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(source) ?? []);
  return [...new Set(directories)].map((directory) => npmComponent(resolve(root, directory)));
}

/**
 * Writes a startup snapshot of Node.js itself below `staging`, and returns the flags that use it from there. Under a
 * member's V8 flags, the snapshot in the executable has no valid code cache, so each thread would compile Node's modules.
 */
async function writeSnapshot(architecture: Architecture, node: string, staging: string): Promise<string[]> {
  const settings = readFileSync(join(root, "scripts", "node-settings.conf"), "utf8");
  // The snapshot records this path, so it must not depend on the build.
  const flags = [...settings.match(/(?<=^member-flag ).*/gm)!, "--snapshot-blob=dist/bundle/member.snapshot"];
  const script = join(staging, "snapshot.cjs");
  // These values differ between builds. Node.js sets them again at every start.
  writeFileSync(script, 'for (const name of ["pid", "execPath", "execArgv", "argv", "argv0"]) delete process[name];');
  await runOn(architecture, node, [...flags, "--random-seed=1", "--predictable", "--build-snapshot", script], staging);
  return flags;
}

/** Returns the bundles, with code caches and a startup snapshot for the Node.js at `node`. */
export async function bundles(release: Release, architecture: Architecture, node: string): Promise<Contents> {
  const staging = release.stagingDirectory(`bundles-${architecture.name}`);
  const directory = join(staging, "dist", "bundle");
  cpSync(bundleDirectory, directory, { recursive: true, filter: (path) => !path.endsWith(".cache") });
  const code = "require(process.argv[2] + '/bin/run-bundle.js').compileBundles(...process.argv.slice(1))";
  const memberFlags = await writeSnapshot(architecture, node, staging);
  for (const [group, flags] of Object.entries({ member: memberFlags, tools: [] })) {
    // A fixed seed makes the caches reproducible. V8 does not require it of the process that uses them.
    const args = [...flags, "--random-seed=1", "--eval", code, group, directory, `${embeddedRoot}/dist/bundle`];
    await runOn(architecture, node, args, staging);
  }
  const sources = filesBelow(bundleDirectory, /\.map$/).flatMap((map) =>
    readJson<{ sources: string[] }>(map).sources.map((source) => relative(root, resolve(dirname(map), source))),
  );
  const isNeeded = (file: string): boolean => !file.endsWith(".map") && statSync(file).isFile();
  const files = filesBelow(directory, /\./)
    .filter(isNeeded)
    .map((file) => copyOf(file, staging));
  return { files, components: [...packagesOf(sources), ...kubernetesSchema()] };
}

/** Returns the Go modules from which the console's schema of Kubernetes types is derived. They have our license. */
function kubernetesSchema(): Component[] {
  const schema = readFileSync(join(root, "src", "tools", "console", "values", "gen", "kubernetes-schema.ts"), "utf8");
  const licenseTexts = ["Copyright The Kubernetes Authors.", readFileSync(join(root, "LICENSE"), "utf8")];
  return Array.from(schema.matchAll(/(k8s\.io\/\w+) (v\d+\.\d+\.\d+)/g), ([, name = "", version = ""]) => {
    return { type: "golang", name, version, license: "Apache-2.0", licenseTexts };
  });
}

/** Bundles a module and its imports into the file `path` of the program. */
async function bundle(entry: string, path: string, options: BuildOptions = {}): Promise<Contents> {
  const { outputFiles, metafile } = await build({
    absWorkingDir: root,
    entryPoints: [entry],
    bundle: true,
    platform: "node",
    format: "cjs",
    define: { "import.meta.url": JSON.stringify(`file://${embeddedRoot}/${path}`) },
    supported: { "dynamic-import": false },
    legalComments: "none",
    logLevel: "error",
    ...options,
    write: false,
    metafile: true,
  });
  const { inputs } = Object.values(metafile.outputs)[0]!;
  return { files: [{ path, content: outputFiles[0]!.contents }], components: packagesOf(Object.keys(inputs)) };
}

/** Bundles each package that the bundles load by name, as node_modules/NAME/index.js. */
export function externalPackages(): Promise<Contents[]> {
  const code = filesBelow(bundleDirectory, /\.code\.js$/).map((file) => readFileSync(file, "latin1"));
  const loadedModules = (name: string): string[] =>
    code.flatMap((text) => text.match(new RegExp(`(?<=\\(")${name}(/\\w+)?(?="\\))`, "g")) ?? []);
  // These are optional addons, without which their packages work too.
  const options = { external: ["@napi-rs/nice", "bufferutil", "utf-8-validate"] };
  const names = [...new Set(Object.keys(manifest.dependencies).flatMap(loadedModules))];
  const require = createRequire(import.meta.url);
  return Promise.all([
    ...names.map((name) => bundle(require.resolve(name), `node_modules/${name}/index.js`, options)),
    // piscina starts its threads from this file.
    bundle("./node_modules/piscina/dist/worker.js", "node_modules/piscina/worker.js", options),
  ]);
}

/** Leaves out those of our modules whose exports are unused, such as most of the test helpers. */
const withoutUnusedModules: Plugin = {
  name: "without-unused-modules",
  setup: (plugin) =>
    plugin.onResolve({ filter: /^\./ }, ({ path, resolveDir }) =>
      resolveDir.startsWith(join(root, "dist")) ? { path: resolve(resolveDir, path), sideEffects: false } : undefined,
    ),
};

/** Returns `etcd-bench`, the thread of its --kubernetes, and the .proto files from which it encodes its requests. */
export async function bench(): Promise<Contents> {
  const options = { plugins: [withoutUnusedModules] };
  const { files, components } = await bundle("./dist/bench/load/etcd-bench.js", "dist/bin/etcd-bench", options);
  const thread = await bundle(
    "./dist/bench/load/kubernetes/generator.worker.js",
    "dist/bin/generator.worker.js",
    options,
  );
  const protoFiles = filesBelow(join(root, "src", "proto"), /\.proto$/).map((file) => copyOf(file));
  return { files: [...files, ...thread.files, ...protoFiles], components };
}

/** Returns the commands of dist/bin without their shell code, the version files and the preload script. */
export async function entryPoints({ version, revision }: Release): Promise<Contents> {
  const scripts = Object.values(manifest.bin).map((path) => {
    const text = readFileSync(join(root, path), "utf8");
    return { path, content: text.slice(text.lastIndexOf("*/\n") + 3) };
  });
  const files = [
    ...scripts,
    { path: "package.json", content: JSON.stringify({ name: "etcd-ts", version }) },
    { path: "dist/revision", content: revision },
    ...(await bundle("./dist/scripts/release/preload.js", "preload.js")).files,
  ];
  return { files, components: [] };
}
