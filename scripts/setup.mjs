/**
 * Performs any setup that is missing, so that `npm start` and `npm test` work from a fresh clone: it installs
 * packages, compiles TypeScript into dist/, builds the native addons and writes the commands in dist/bin. A step is
 * skipped if its stamp, a file of content hashes in .build/setup, is current. Timestamps are never used.
 *
 * This file is plain JavaScript and imports only built-in modules, because it runs before anything is installed or
 * compiled. It can be run as a program or imported. quick-build.mjs uses its steps to build for single tests.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createRequire } from "node:module";
import { homedir, tmpdir } from "node:os";
import { basename, delimiter, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

export const root = dirname(dirname(fileURLToPath(import.meta.url)));
export const stampDirectory = join(root, ".build", "setup");
const lockWaitMsMax = 15 * 60_000;
const lockPollMs = 500;

/** A problem that the user must fix. It is printed without a stack trace. */
export class SetupError extends Error {}

export function progress(text) {
  process.stderr.write(`setup: ${text}\n`);
}

/** Returns whether version `found` ("1.95.0") is at least `needed` ("1.89"). */
export function isAtLeast(found, needed) {
  const [a, b] = [found, needed].map((version) => version.split(".").map((part) => Number.parseInt(part, 10)));
  for (let i = 0; i < b.length; i++) {
    if ((a[i] || 0) !== b[i]) return (a[i] || 0) > b[i];
  }
  return true;
}

export function readJson(path) {
  return JSON.parse(readFileSync(path, "utf8"));
}

export function run(step, command, args, env = process.env) {
  const { error, status, signal } = spawnSync(command, args, { cwd: root, stdio: ["ignore", 2, 2], env });
  if (error) throw new SetupError(`${step}: cannot run ${command}: ${error.message}`);
  if (status !== 0) throw new SetupError(`${step} failed (${command} exited with ${signal || status}); see above`);
}

// Prerequisites. Each `missing…` function returns a message with the problem and its fix, or undefined.

/** Minimum glibc version for a source build. The release archives need only 2.28. */
const glibcMin = "2.34";

function missingNode() {
  const needed = readJson(join(root, "package.json")).engines.node.replace(/^[^0-9]*/, "");
  if (isAtLeast(process.versions.node, needed)) return undefined;
  return (
    `Node.js ${needed} or newer is needed, but this is ${process.versions.node} (${process.execPath}). ` +
    "Install a newer one from https://nodejs.org or with your version manager, and run the command again."
  );
}

/** Returns the glibc version, or undefined on a system without glibc, such as Alpine. */
function glibcVersion() {
  if (process.platform !== "linux") return undefined;
  process.report.excludeNetwork = true;
  return process.report.getReport().header.glibcVersionRuntime;
}

export function missingGlibc(found = glibcVersion()) {
  if (found === undefined || isAtLeast(found, glibcMin)) return undefined;
  return (
    `glibc ${glibcMin} or newer is needed, but this system has ${found}. ` +
    "Debian 12, Ubuntu 22.04, RHEL 9 and later releases meet this requirement."
  );
}

export function missingNpm() {
  if (npmScript() !== undefined || versionLine("npm") !== undefined) return undefined;
  return (
    "npm is needed to install packages, but it is not in the PATH. It comes with Node.js from " +
    "https://nodejs.org; some systems have a separate `npm` package. Install it, and run the command again."
  );
}

/** Adds rustup's directory to the PATH, which the test suites inherit. Not every shell has it there. */
function addRustToPath() {
  const cargoBin = join(process.env.CARGO_HOME || join(homedir(), ".cargo"), "bin");
  const path = (process.env.PATH || "").split(delimiter);
  if (!path.includes(cargoBin)) process.env.PATH = [...path, cargoBin].join(delimiter);
}

/** Returns the first line that `command --version` prints, or undefined if the command fails. */
function versionLine(command) {
  const { status, stdout } = spawnSync(command, ["--version"], { encoding: "utf8" });
  return status === 0 ? stdout.split("\n")[0] : undefined;
}

export function missingRust() {
  const needed = /rust-version = "([^"]+)"/.exec(readFileSync(join(root, "native", "Cargo.toml"), "utf8"))[1];
  const advice = "Install it from https://rustup.rs (or run `rustup update stable`), and run the command again.";
  const found = versionLine("rustc");
  if (found === undefined || versionLine("cargo") === undefined) {
    return `Rust ${needed} or newer (rustc and cargo) is needed to build the native addon. ${advice}`;
  }
  const version = /\d+\.\d+\.\d+/.exec(found);
  if (version === null || isAtLeast(version[0], needed)) return undefined;
  return `Rust ${needed} or newer is needed, but this is ${found}. ${advice}`;
}

/** Rust links with `cc`, and lmdb needs `c++`. Both need the C library's development files, so the check links a program. */
export function missingCompiler() {
  const directory = mkdtempSync(join(tmpdir(), "etcd-ts-cc-"));
  const args = ["-x", "c", "-", "-o", join(directory, "program")];
  const links = (compiler) => spawnSync(compiler, args, { input: "int main(void) { return 0; }\n" }).status === 0;
  const isPresent = links("cc") && links("c++");
  rmSync(directory, { recursive: true });
  if (isPresent) return undefined;
  return (
    "C and C++ compilers (cc and c++) that can link programs are needed to build the native addons. Install them " +
    "(Debian and Ubuntu: `apt install g++`; Fedora and RHEL: `dnf install gcc-c++`; Alpine: `apk add g++`; " +
    "macOS (untested): `xcode-select --install`), and run the command again."
  );
}

/** Throws a SetupError that lists every missing prerequisite, if there is any. */
export function check(...found) {
  const missing = found.filter((text) => text !== undefined);
  if (missing.length > 0) throw new SetupError(missing.join("\n\n"));
}

// Stamps

function filesBelow(directory, matches) {
  if (!existsSync(directory)) return [];
  return readdirSync(directory, { withFileTypes: true })
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap((entry) => {
      const path = join(directory, entry.name);
      if (entry.isDirectory())
        return entry.name === "target" || entry.name === "node_modules" ? [] : filesBelow(path, matches);
      return matches(entry.name) ? [path] : [];
    });
}

export function hashOf(files, prefix = "") {
  const hash = createHash("sha256").update(prefix);
  for (const path of files) {
    const content = readFileSync(path);
    hash.update(`${relative(root, path)}\0${content.length}\0`).update(content);
  }
  return hash.digest("hex");
}

export function isStamped(name, content) {
  const stamp = join(stampDirectory, name);
  return existsSync(stamp) && readFileSync(stamp, "utf8") === content;
}

export function replaceFile(path, content) {
  mkdirSync(dirname(path), { recursive: true });
  const temporary = `${path}.${process.pid}`;
  writeFileSync(temporary, content);
  renameSync(temporary, path);
}

// Steps

/** Returns whether a package in the lock file is for another platform. */
function isForeign({ os, cpu, libc }) {
  const hostLibc = existsSync("/etc/alpine-release") ? "musl" : "glibc";
  const excludes = (list, value) => list !== undefined && !list.includes(value);
  return excludes(os, process.platform) || excludes(cpu, process.arch) || excludes(libc, hostLibc);
}

/** Returns whether node_modules matches package-lock.json, according to npm's hidden lock file. */
export function isInstalled(directory = root) {
  const hiddenLockFile = join(directory, "node_modules", ".package-lock.json");
  if (!existsSync(hiddenLockFile)) return false;
  const installed = readJson(hiddenLockFile).packages;
  const wanted = readJson(join(directory, "package-lock.json")).packages;
  for (const [path, entry] of Object.entries(wanted)) {
    if (path === "") continue;
    const actual = installed[path];
    if (actual === undefined ? !(entry.optional && isForeign(entry)) : actual.version !== entry.version) return false;
    if (actual !== undefined && !existsSync(join(directory, path))) return false;
  }
  return true;
}

/** Returns npm's entry script if npm started this process. pnpm and yarn set the same variable, but have no `ci`. */
function npmScript() {
  const script = process.env.npm_execpath;
  return script && /npm-cli\.c?js$/.test(script) ? script : undefined;
}

export function install() {
  if (isInstalled()) return;
  // The install scripts of lmdb and msgpackr-extract are not needed, because they only provide addons.
  // A nested npm inherits the outer npm's flags, so `--global` and `--omit` must be overridden.
  const packages = ["--location=project", "--global=false", "--include=dev", "--include=optional"];
  const args = ["ci", "--ignore-scripts", ...packages, "--no-audit", "--no-fund"];
  const script = npmScript();
  progress("installing packages (npm ci)");
  if (script === undefined) run("npm ci", "npm", args);
  else run("npm ci", process.execPath, [script, ...args]);
}

export const sourceDirectories = ["src", "test", "bench", "scripts"];

/** Removes the output of deleted sources, so that a deleted test no longer runs. */
export function prune() {
  for (const directory of sourceDirectories) {
    for (const path of filesBelow(join(root, "dist", directory), (name) => /\.c?js(\.map)?$/.test(name))) {
      const source = join(root, relative(join(root, "dist"), path).replace(/js(\.map)?$/, "ts"));
      if (!existsSync(source)) rmSync(path);
    }
  }
}

/** The console's page has its own tsconfig.json, and is bundled directly from its sources. */
const pageDirectory = join(root, "src", "tools", "console", "browser");
const pageSources = () => filesBelow(pageDirectory, () => true);

export function typeScriptSources() {
  return sourceDirectories
    .flatMap((directory) => filesBelow(join(root, directory), (name) => /\.c?ts$/.test(name)))
    .filter((path) => !path.startsWith(pageDirectory));
}

/** Returns the path of the JavaScript file that a TypeScript source compiles to. */
export function outputOf(source) {
  return join(root, "dist", relative(root, source).replace(/ts$/, "js"));
}

const compilerSettings = [join(root, "tsconfig.json"), join(root, "package-lock.json")];

/** Returns a map from each source to a hash of its content and of the compiler settings. */
export function hashSources(sources) {
  const settings = hashOf(compilerSettings);
  return new Map(sources.map((source) => [source, hashOf([source], settings)]));
}

/** Returns the stamp of one compiled file. It covers the output too, which detects output from any other build. */
export function fileStamp(source, sourceHash) {
  return existsSync(outputOf(source)) ? hashOf([outputOf(source)], sourceHash) : "absent";
}

/**
 * Runs tsc, and returns the stamps of the compiled files. `hashes` is the result of hashSources for those files.
 *
 * The stamp of the full build is removed first. Otherwise, reverting an edit would make it match again while dist/
 * still contains the edit.
 */
export function runTsc(args, hashes) {
  rmSync(join(stampDirectory, "typescript"), { force: true });
  run("tsc", process.execPath, [join(root, "node_modules", "typescript", "bin", "tsc"), ...args]);
  // If a source changed while tsc was running, it is unknown which version was compiled.
  const hashesAfter = hashSources([...hashes.keys()].filter(existsSync));
  const unchanged = [...hashes].filter(([source, hash]) => hashesAfter.get(source) === hash);
  return Object.fromEntries(unchanged.map(([source, hash]) => [relative(root, source), fileStamp(source, hash)]));
}

/** Returns a hash of the bundles and their inputs. Tests are not bundled. */
export function bundleStamp() {
  const isBundled = (name) => /\.js(\.map)?$/.test(name) && !/\.test(-support)?\./.test(name);
  const files = ["src", "bundle"].flatMap((directory) => filesBelow(join(root, "dist", directory), isBundled));
  const scripts = ["console", "library"].flatMap((name) => filesBelow(join(root, "dist", "scripts", name), isBundled));
  return hashOf([
    ...files,
    ...pageSources(),
    join(root, "dist", "scripts", "bundle.js"),
    ...scripts,
    ...compilerSettings,
  ]);
}

export function bundle() {
  run("bundling dist/src", process.execPath, [join(root, "dist", "scripts", "bundle.js")]);
  replaceFile(join(stampDirectory, "bundle"), bundleStamp());
}

/** Type-checks, compiles and bundles all TypeScript. Only this function writes the `typescript` stamp. */
function compile() {
  const sources = typeScriptSources();
  const hash = hashOf([...sources, ...pageSources(), ...compilerSettings]);
  if (isStamped("typescript", hash) && existsSync(join(root, "dist", "bundle", "bin", "etcd.js"))) return;
  progress("compiling TypeScript (tsc)");
  const fileStamps = runTsc(["--outDir", "dist"], hashSources(sources));
  replaceFile(join(stampDirectory, "typescript-files"), JSON.stringify(fileStamps));
  runTsc(["--project", pageDirectory], new Map());
  prune();
  bundle();
  replaceFile(join(stampDirectory, "typescript"), hash);
}

/**
 * Writes the bundles' V8 code caches for this version of Node.js (src/bin/run-bundle.ts). The environment is empty,
 * because V8 accepts a cache only under the flags that it was created with.
 */
export function compileBundles() {
  const directory = join(root, "dist", "bundle");
  const stamp = join(directory, "compiled-for");
  if (existsSync(stamp) && readFileSync(stamp, "utf8") === process.version) return;
  const code = 'require("./dist/bundle/bin/run-bundle.js").compileBundles(...process.argv.slice(1))';
  for (const [group, flags] of Object.entries({ member: nodeSettings("member-flag"), tools: [] })) {
    const args = [...flags, "--input-type=commonjs", "--eval", code, group, directory];
    run(`compiling the bundles of the ${group}`, process.execPath, args, {});
  }
  replaceFile(stamp, process.version);
}

export function nativeSources() {
  return hashOf(filesBelow(join(root, "native"), (name) => /\.(rs|toml|lock)$/.test(name)));
}

/** Returns the hashes of the Rust sources and of the addon. The second detects an addon that has been replaced. */
export function nativeStamp(addon, sources = nativeSources()) {
  return `${sources} ${createHash("sha256").update(readFileSync(addon)).digest("hex")}`;
}

/** Returns whether an addon has been built from the current sources, on any platform. False in a fresh clone. */
function wasNativeBuilt() {
  const stamp = join(stampDirectory, "native");
  return existsSync(stamp) && readFileSync(stamp, "utf8").startsWith(nativeSources());
}

const importAddonFiles = () =>
  import(pathToFileURL(join(root, "dist", "src", "platform", "base", "addon-file.js")).href);

/** Returns the path of the release addon. */
export async function findAddon() {
  return (await importAddonFiles()).addonFile();
}

async function compileLmdb(addon) {
  const { prepareLmdbAddon } = await import("./lmdb-addon.mjs");
  check(missingCompiler());
  progress("building lmdb's addon (c++)");
  const temporary = `${addon}.${process.pid}.new`;
  run("building lmdb's addon", "c++", [...prepareLmdbAddon(join(root, ".build", "lmdb")), "-o", temporary]);
  renameSync(temporary, addon);
}

/** Builds lmdb's addon in a clone. Code that is not bundled loads it through a link in the lmdb package. */
export async function buildLmdb() {
  const { lmdbAddonInputs, lmdbDirectory } = await import("./lmdb-addon.mjs");
  const addon = (await importAddonFiles()).lmdbAddonFile();
  const sources = hashOf(lmdbAddonInputs());
  if (!existsSync(addon) || !isStamped("lmdb", nativeStamp(addon, sources))) {
    await compileLmdb(addon);
    replaceFile(join(stampDirectory, "lmdb"), nativeStamp(addon, sources));
  }
  const link = join(lmdbDirectory(), "build", "Release", "lmdb.node");
  if (existsSync(link)) return;
  mkdirSync(dirname(link), { recursive: true });
  rmSync(link, { force: true });
  symlinkSync(relative(dirname(link), addon), link);
}

const defaultTargetDirectory = join(root, "native", "target");

/** Builds the addon with a cargo profile, `release` or `quick`, and copies it to the path `addon`. */
export function buildAddon(addon, profile) {
  const targetDirectory = resolve(process.env.CARGO_TARGET_DIR || defaultTargetDirectory);
  progress(`building the native addon (cargo, ${profile} profile; the first build takes a few minutes)`);
  const manifest = join(root, "native", "Cargo.toml");
  const args = ["build", "--profile", profile, "--locked", "-p", "etcd-addon"];
  run("building the native addon", "cargo", [...args, "--manifest-path", manifest, "--target-dir", targetDirectory]);
  const library = process.platform === "darwin" ? "libetcd_addon.dylib" : "libetcd_addon.so";
  // Replace the file by renaming, because a running process may have the old one mapped.
  const temporary = `${addon}.${process.pid}.new`;
  copyFileSync(join(targetDirectory, profile, library), temporary);
  renameSync(temporary, addon);
}

/** Returns where a quick build keeps an outdated release addon, in case the Rust edit is reverted. */
export function shelvedAddonOf(addon) {
  return join(stampDirectory, basename(addon));
}

/** Returns the path of the development addon. For `name.platform.node`, it is in the package `name-platform`. */
export function developmentAddonOf(addon) {
  return join(root, "node_modules", basename(addon, ".node").replace(".", "-"), "index.node");
}

/** Returns whether the release addon is up to date, after restoring the shelved one if that matches the sources. */
export function reuseReleaseAddon(addon) {
  const isCurrent = (file) => existsSync(file) && isStamped("native", nativeStamp(file));
  if (isCurrent(addon)) return true;
  if (!isCurrent(shelvedAddonOf(addon))) return false;
  renameSync(shelvedAddonOf(addon), addon);
  return true;
}

async function buildNative() {
  await buildLmdb();
  const addon = await findAddon();
  if (!reuseReleaseAddon(addon)) {
    check(missingRust(), missingCompiler());
    // Hash before building, so that an edit during the build causes another build.
    const sources = nativeSources();
    buildAddon(addon, "release");
    replaceFile(join(stampDirectory, "native"), nativeStamp(addon, sources));
  }
  rmSync(shelvedAddonOf(addon), { force: true });
  rmSync(dirname(developmentAddonOf(addon)), { recursive: true, force: true });
}

function revision() {
  try {
    return execFileSync("git", ["rev-parse", "--short=9", "HEAD"], {
      cwd: root,
      encoding: "utf8",
      stdio: ["ignore", "pipe", "ignore"],
    }).trim();
  } catch {
    return "unknown";
  }
}

/** The JavaScript part of dist/bin/etcd. The proxies are subcommands of `etcd`, but do not load the server. */
const serverModules = `require("../bundle/bin/process.js");
const isProxy = ["gateway", "grpc-proxy"].includes(process.argv[2]);
require(\`../bundle/bin/\${isProxy ? "proxy" : "etcd"}.js\`);`;

/** Returns the values of a keyword in node-settings.conf. */
function nodeSettings(keyword) {
  const lines = readFileSync(new URL("node-settings.conf", import.meta.url), "utf8").split("\n");
  return lines.filter((line) => line.startsWith(`${keyword} `)).map((line) => line.slice(keyword.length + 1));
}

/** Returns shell code that applies the settings of every command. */
const commonSettings = () => `set -f
for word in $(export -p); do
  case \${word%%=*} in
    *[!A-Za-z0-9_]*) ;;
    ${nodeSettings("hide").join(" | ")})
      eval "[ -z \\"\\\${\${word%%=*}+x}\\" ] || export CALLERS_\${word%%=*}=\\"\\$\${word%%=*}\\""
      unset "\${word%%=*}"
      ;;
  esac
done
node_flags='${nodeSettings("flag").join(" ")}'
`;

/** Returns shell code that applies the server's settings, and defines the variables that etcd.sh reads. */
function serverSettings() {
  return `export ${nodeSettings("server-variable").join(" ")}
member_flags='${nodeSettings("member-flag").join(" ")}'
address_space_kib=${nodeSettings("server-address-space-kib")[0]}
`;
}

/**
 * Returns the text of a command in dist/bin, which is valid both as a shell script and as JavaScript. The command must
 * also start in an empty environment, where `env node` may fail, so it locates Node.js with shell builtins only.
 * `node` is the fallback path, used if the PATH has no Node.js.
 */
export function commandText(name, node) {
  const isServer = name === "etcd";
  const isUsable = node !== undefined && !node.includes("'");
  const start = isServer
    ? serverSettings() + readFileSync(new URL("etcd.sh", import.meta.url), "utf8")
    : `exec "$node" $node_flags "$0" "$@"\n`;
  const fallback = isUsable ? ` || { [ -x '${node}' ] && echo '${node}'; }` : "";
  return `#!/bin/sh
":" /*
node=$(command -v node${fallback}) || { echo "${name}: Node.js is needed (https://nodejs.org)" >&2; exit 1; }
${commonSettings()}${start}*/
${isServer ? serverModules : `require("../bundle/bin/${name}.js");`}
`;
}

export function writeRevision() {
  const file = join(root, "dist", "revision");
  const text = `${revision()}\n`;
  if (!existsSync(file) || readFileSync(file, "utf8") !== text) replaceFile(file, text);
}

export function writeCommands() {
  replaceFile(join(root, "dist", "bin", "package.json"), '{ "type": "commonjs" }\n');
  for (const name of Object.keys(readJson(join(root, "package.json")).bin)) {
    const path = join(root, "dist", "bin", name);
    const command = commandText(name, process.execPath);
    if (!existsSync(path) || readFileSync(path, "utf8") !== command) replaceFile(path, command);
    chmodSync(path, 0o755);
  }
}

// Locking: only one setup runs at a time.

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === "EPERM";
  }
}

/** Returns the lock holder's process ID: 0 if it has not written it yet, undefined if the lock has been released. */
function lockHolder(lock) {
  try {
    return Number(readFileSync(lock, "utf8"));
  } catch {
    return undefined;
  }
}

export async function withLock(body) {
  const lock = join(stampDirectory, "lock");
  mkdirSync(stampDirectory, { recursive: true });
  for (let waitedMs = 0; ; waitedMs += lockPollMs) {
    try {
      writeFileSync(lock, String(process.pid), { flag: "wx" });
      break;
    } catch (error) {
      if (error.code !== "EEXIST") throw error;
    }
    const holder = lockHolder(lock);
    if (holder > 0 && !isAlive(holder)) rmSync(lock, { force: true });
    else if (waitedMs === 0) progress(`waiting for another setup (process ${holder})`);
    else if (waitedMs > lockWaitMsMax)
      throw new SetupError(`${lock} has been held for too long; remove it if no setup is running`);
    await new Promise((resolve) => setTimeout(resolve, lockPollMs));
  }
  try {
    return await body();
  } finally {
    rmSync(lock, { force: true });
  }
}

/** Brings a clone up to date. */
async function setUpClone(withAddon) {
  const needsPackages = !isInstalled();
  const needsRust = !wasNativeBuilt();
  check(needsPackages ? missingNpm() : undefined, ...(needsRust ? [missingRust(), missingCompiler()] : []));
  await withLock(async () => {
    install();
    compile();
    compileBundles();
    if (withAddon) await buildNative();
    writeRevision();
    writeCommands();
  });
}

function loads(addon) {
  try {
    createRequire(import.meta.url)(addon);
    return true;
  } catch {
    return false;
  }
}

/** Sets up an installed package: builds the addons unless they load, and records the path of Node.js in the commands. */
async function setUpInstalled() {
  const { addonFile, lmdbAddonFile } = await importAddonFiles();
  const addon = addonFile();
  if (!loads(addon) || !loads(lmdbAddonFile())) {
    check(missingRust(), missingCompiler());
    await compileLmdb(lmdbAddonFile());
    buildAddon(addon, "release");
    // The build directory takes half a gigabyte and is never reused.
    rmSync(defaultTargetDirectory, { recursive: true, force: true });
  }
  compileBundles();
  writeCommands();
}

/** Checks the prerequisites of every build, and makes cargo available if rustup installed it. */
export function checkPlatform() {
  check(missingNode(), missingGlibc());
  addRustToPath();
}

/** Brings everything up to date. `withAddon: false` skips the addon in a clone. Throws SetupError. */
export async function setUp({ withAddon = true } = {}) {
  checkPlatform();
  await (existsSync(join(root, "tsconfig.json")) ? setUpClone(withAddon) : setUpInstalled());
}

/** Like setUp, but prints a SetupError and exits with status 1. */
export async function setUpOrExit() {
  try {
    await setUp();
  } catch (error) {
    if (!(error instanceof SetupError)) throw error;
    process.stderr.write(`\n${error.message}\n`);
    process.exit(1);
  }
}

if (process.argv[1] && fileURLToPath(import.meta.url) === process.argv[1]) await setUpOrExit();
