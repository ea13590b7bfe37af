/**
 * Builds only what a given set of test files needs, for `npm test -- FILE`.
 *
 * A quick build must never be mistaken for a full one:
 *
 * - Changed TypeScript files are compiled into dist/ without type checking. The output is the same as that of a full
 *   build, but the full build's stamp is removed, so the next setup checks types and bundles again.
 * - A development addon is never written to native/addon/, so it cannot be packaged. It is installed in node_modules
 *   under the name of the platform package, which the loader uses only when native/addon/ has no addon.
 */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import * as setup from "./setup.mjs";

const { root, stampDirectory } = setup;

/** Compiles the sources whose output is missing or outdated. With `verbatimModuleSyntax`, each compiles on its own. */
function compileChanged() {
  const stampFile = join(stampDirectory, "typescript-files");
  const stamps = existsSync(stampFile) ? setup.readJson(stampFile) : {};
  const hashes = setup.hashSources(setup.typeScriptSources());
  const changed = new Map(
    [...hashes].filter(([source, hash]) => stamps[relative(root, source)] !== setup.fileStamp(source, hash)),
  );
  const deleted = Object.keys(stamps).filter((path) => !hashes.has(join(root, path)));
  if (changed.size === 0 && deleted.length === 0) return;
  rmSync(join(stampDirectory, "typescript"), { force: true });
  setup.prune();
  for (const path of deleted) delete stamps[path];
  if (changed.size > 0) {
    setup.progress(`compiling ${changed.size} TypeScript file${changed.size === 1 ? "" : "s"} without type checking`);
    const project = join(stampDirectory, "tsconfig.quick.json");
    const compilerOptions = { noCheck: true, noResolve: true, types: [] };
    const files = [...changed.keys()];
    setup.replaceFile(
      project,
      JSON.stringify({ extends: join(root, "tsconfig.json"), compilerOptions, include: [], files }),
    );
    Object.assign(stamps, setup.runTsc(["--project", project], changed));
  }
  setup.replaceFile(stampFile, JSON.stringify(stamps));
}

/**
 * Returns the text of every compiled module that `files` can load. It follows each string that names a module,
 * relative to the current module or to dist/src, which covers worker threads and child processes as well as imports.
 */
function reachableModules(files) {
  const paths = new Set(files);
  const texts = [];
  for (const path of paths) {
    const text = readFileSync(path, "utf8");
    texts.push(text);
    for (const [, name] of text.matchAll(/"([\w./-]+\.c?js)"/g)) {
      const candidates = [resolve(dirname(path), name), join(root, "dist", "src", name)];
      for (const candidate of candidates) if (!paths.has(candidate) && existsSync(candidate)) paths.add(candidate);
    }
  }
  return texts;
}

/**
 * Returns how much must be built for these compiled test files. Each level includes the previous ones, and the result
 * errs on the side of building too much.
 *
 * - `modules`: the compiled TypeScript.
 * - `addon`: an addon, either the release build or the development build.
 * - `commands`: the bundles and dist/bin. Any module that locates the package root is assumed to run these.
 * - `release`: the full build, for tests that package or install the project.
 */
export function buildLevelOf(files) {
  const packagesProject = /^import \{[^}]*\b(addonFile|installWithoutOptional|releaseArtifact)\b|\("npm", \["pack"/m;
  if (files.some((file) => packagesProject.test(readFileSync(file, "utf8")))) return "release";
  const texts = reachableModules(files);
  const imports = (name) => texts.some((text) => new RegExp(`^import \\{[^}]*\\b${name}\\b`, "m").test(text));
  if (imports("packageRoot")) return "commands";
  return imports("addonFile") ? "addon" : "modules";
}

/** Makes an up-to-date addon loadable: the release addon if it is current, and otherwise a development build. */
async function provideAddon() {
  await setup.buildLmdb();
  const releaseAddon = await setup.findAddon();
  if (setup.reuseReleaseAddon(releaseAddon)) return;
  const addon = setup.developmentAddonOf(releaseAddon);
  if (!existsSync(addon) || !setup.isStamped("native-quick", setup.nativeStamp(addon))) {
    setup.check(setup.missingRust(), setup.missingCompiler());
    const sources = setup.nativeSources();
    mkdirSync(dirname(addon), { recursive: true });
    setup.buildAddon(addon, "quick");
    setup.replaceFile(join(stampDirectory, "native-quick"), setup.nativeStamp(addon, sources));
  }
  // The loader would prefer the outdated release addon.
  if (existsSync(releaseAddon)) renameSync(releaseAddon, setup.shelvedAddonOf(releaseAddon));
  setup.progress("using the development addon; `npm run build` builds the release addon");
}

function buildCommands() {
  if (!setup.isStamped("bundle", setup.bundleStamp())) {
    setup.progress("bundling the commands");
    setup.bundle();
  }
  setup.compileBundles();
  setup.writeRevision();
  setup.writeCommands();
}

/** Builds what these TypeScript test files need, and returns their compiled paths. Throws SetupError. */
export async function quickBuild(sources) {
  setup.checkPlatform();
  if (!setup.isInstalled()) setup.check(setup.missingNpm());
  const files = sources.map(setup.outputOf);
  const level = await setup.withLock(async () => {
    setup.install();
    compileChanged();
    const level = buildLevelOf(files);
    if (level === "addon" || level === "commands") await provideAddon();
    if (level === "commands") buildCommands();
    return level;
  });
  if (level === "release") await setup.setUp();
  return files;
}
