/**
 * Does all set-up that is still missing, so that `npm start` and `npm test` work from a fresh clone: packages,
 * compiled TypeScript in dist/, the native addon, and the commands in dist/bin. What is up to date is left alone;
 * whether it is, is decided by content, never by time stamps.
 *
 * Plain JavaScript, and nothing but Node's own modules: it runs before anything is installed or compiled.
 * `node scripts/setup.mjs` does it all and ends; test.mjs imports it.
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
  writeFileSync,
} from "node:fs";
import { createRequire } from "node:module";
import { homedir, tmpdir } from "node:os";
import { delimiter, dirname, join, relative, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

export const root = dirname(dirname(fileURLToPath(import.meta.url)));
const stampFolder = join(root, ".build", "setup");
const lockWaitMsMax = 15 * 60_000;
const lockPollMs = 500;

/** What a person must do before the set-up can go on; shown without a stack. */
export class SetupError extends Error {}

function progress(text) {
  process.stderr.write(`setup: ${text}\n`);
}

/** Whether `found` ("1.95.0") is at least `needed` ("1.89"). */
export function isAtLeast(found, needed) {
  const [a, b] = [found, needed].map((version) => version.split(".").map((part) => Number.parseInt(part, 10)));
  for (let i = 0; i < b.length; i++) {
    if ((a[i] || 0) !== b[i]) return (a[i] || 0) > b[i];
  }
  return true;
}

function readJson(path) {
  return JSON.parse(readFileSync(path, "utf8"));
}

function run(what, command, args, env = process.env) {
  const { error, status, signal } = spawnSync(command, args, { cwd: root, stdio: ["ignore", 2, 2], env });
  if (error) throw new SetupError(`${what}: cannot run ${command}: ${error.message}`);
  if (status !== 0) throw new SetupError(`${what} failed (${command} ended with ${signal || status}); see above`);
}

// Prerequisites: each function tells what is missing and what to do, or gives undefined

/** lmdb's prebuilt binaries need it, as do addons that are built on such a system. */
const glibcMin = "2.34";

function missingNode() {
  const needed = readJson(join(root, "package.json")).engines.node.replace(/^[^0-9]*/, "");
  if (isAtLeast(process.versions.node, needed)) return undefined;
  return (
    `Node.js ${needed} or newer is needed, this is ${process.versions.node} (${process.execPath}). ` +
    "Install a newer one from https://nodejs.org or with your version manager, and run the command again."
  );
}

/** Undefined where there is none, as on Alpine. */
function glibcVersion() {
  if (process.platform !== "linux") return undefined;
  process.report.excludeNetwork = true;
  return process.report.getReport().header.glibcVersionRuntime;
}

export function missingGlibc(found = glibcVersion()) {
  if (found === undefined || isAtLeast(found, glibcMin)) return undefined;
  return (
    `glibc ${glibcMin} or newer is needed, this system has ${found}. ` +
    "Debian 12, Ubuntu 22.04, RHEL 9 and later releases have it."
  );
}

function missingNpm() {
  if (npmScript() !== undefined || versionLine("npm") !== undefined) return undefined;
  return (
    "npm is needed to install packages, and there is none in the PATH. It comes with Node.js from " +
    "https://nodejs.org; some systems have a package `npm` of its own. Install it, and run the command again."
  );
}

/** Lets cargo be found, by the suites as well: rustup's folder is not in the PATH of every shell. */
function addRustToPath() {
  const cargoBin = join(process.env.CARGO_HOME || join(homedir(), ".cargo"), "bin");
  const path = (process.env.PATH || "").split(delimiter);
  if (!path.includes(cargoBin)) process.env.PATH = [...path, cargoBin].join(delimiter);
}

/** The first line that `command --version` prints; undefined when it cannot be run. */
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
  return `Rust ${needed} or newer is needed, this is ${found}. ${advice}`;
}

/** Rust links by `cc`, which needs the C library's own files, too: a program is linked to see it. */
export function missingCompiler() {
  const folder = mkdtempSync(join(tmpdir(), "etcd-ts-cc-"));
  const args = ["-x", "c", "-", "-o", join(folder, "program")];
  const { status } = spawnSync("cc", args, { input: "int main(void) { return 0; }\n" });
  rmSync(folder, { recursive: true });
  if (status === 0) return undefined;
  return (
    "A C compiler (cc) that can link programs is needed to build the native addon. Install it (Debian and Ubuntu: " +
    "`apt install gcc libc6-dev`; Fedora and RHEL: `dnf install gcc`; Alpine: `apk add gcc musl-dev`; macOS: " +
    "`xcode-select --install`), and run the command again."
  );
}

/** Throws SetupError with all that is missing. */
function check(...found) {
  const missing = found.filter((text) => text !== undefined);
  if (missing.length > 0) throw new SetupError(missing.join("\n\n"));
}

// Stamps

function filesBelow(folder, matches) {
  if (!existsSync(folder)) return [];
  return readdirSync(folder, { withFileTypes: true })
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap((entry) => {
      const path = join(folder, entry.name);
      if (entry.isDirectory())
        return entry.name === "target" || entry.name === "node_modules" ? [] : filesBelow(path, matches);
      return matches(entry.name) ? [path] : [];
    });
}

function hashOf(files) {
  const hash = createHash("sha256");
  for (const path of files) {
    const content = readFileSync(path);
    hash.update(`${relative(root, path)}\0${content.length}\0`).update(content);
  }
  return hash.digest("hex");
}

function isStamped(name, content) {
  const stamp = join(stampFolder, name);
  return existsSync(stamp) && readFileSync(stamp, "utf8") === content;
}

function replaceFile(path, content) {
  mkdirSync(dirname(path), { recursive: true });
  const temporary = `${path}.${process.pid}`;
  writeFileSync(temporary, content);
  renameSync(temporary, path);
}

// Steps

/** Whether this platform leaves an optional package of the lock file out. */
function isForeign({ os, cpu, libc }) {
  const libcHere = existsSync("/etc/alpine-release") ? "musl" : "glibc";
  const excludes = (list, value) => list !== undefined && !list.includes(value);
  return excludes(os, process.platform) || excludes(cpu, process.arch) || excludes(libc, libcHere);
}

/** Whether node_modules holds what package-lock.json names: npm notes what it installed in a lock file of its own. */
export function isInstalled(folder = root) {
  const notes = join(folder, "node_modules", ".package-lock.json");
  if (!existsSync(notes)) return false;
  const installed = readJson(notes).packages;
  const wanted = readJson(join(folder, "package-lock.json")).packages;
  for (const [path, entry] of Object.entries(wanted)) {
    if (path === "") continue;
    const there = installed[path];
    if (there === undefined ? !(entry.optional && isForeign(entry)) : there.version !== entry.version) return false;
    if (there !== undefined && !existsSync(join(folder, path))) return false;
  }
  return true;
}

/** npm itself, where it has started this; others that do (pnpm, yarn) know no `npm ci`. */
function npmScript() {
  const script = process.env.npm_execpath;
  return script && /npm-cli\.c?js$/.test(script) ? script : undefined;
}

function install() {
  if (isInstalled()) return;
  // The packages with install scripts (lmdb, msgpackr-extract) bring prebuilt binaries: the scripts are not needed.
  // Started by another npm, this one inherits its flags, of which `--global` and `--omit` are not meant here.
  const packages = ["--location=project", "--global=false", "--include=dev", "--include=optional"];
  const args = ["ci", "--ignore-scripts", ...packages, "--no-audit", "--no-fund"];
  const script = npmScript();
  progress("installing packages (npm ci)");
  if (script === undefined) run("npm ci", "npm", args);
  else run("npm ci", process.execPath, [script, ...args]);
}

const sourceFolders = ["src", "test", "bench", "scripts"];

/** Output of sources that are gone: a deleted test must not go on running. */
function prune() {
  for (const folder of sourceFolders) {
    for (const path of filesBelow(join(root, "dist", folder), (name) => /\.js(\.map)?$/.test(name))) {
      const source = join(root, relative(join(root, "dist"), path).replace(/\.js(\.map)?$/, ".ts"));
      if (!existsSync(source)) rmSync(path);
    }
  }
}

function compile() {
  const sources = sourceFolders.flatMap((folder) => filesBelow(join(root, folder), (name) => name.endsWith(".ts")));
  const hash = hashOf([...sources, join(root, "tsconfig.json"), join(root, "package-lock.json")]);
  if (isStamped("typescript", hash) && existsSync(join(root, "dist", "bundle", "bin", "etcd.js"))) return;
  progress("compiling TypeScript (tsc)");
  run("tsc", process.execPath, [join(root, "node_modules", "typescript", "bin", "tsc"), "--outDir", "dist"]);
  prune();
  run("the bundle of dist/src", process.execPath, [join(root, "dist", "scripts", "bundle.js")]);
  replaceFile(join(stampFolder, "typescript"), hash);
}

/**
 * The bundles' functions, compiled for this Node.js (src/bin/run-bundle.ts). Without the environment, since V8 takes them
 * only under the flags that they were compiled with.
 */
function compileBundles() {
  const folder = join(root, "dist", "bundle");
  const note = join(folder, "compiled-for");
  if (existsSync(note) && readFileSync(note, "utf8") === process.version) return;
  const code = `require("./dist/bundle/bin/run-bundle.js").compileBundles(${JSON.stringify(folder)})`;
  run("compiling the bundles", process.execPath, ["--input-type=commonjs", "--eval", code], {});
  replaceFile(note, process.version);
}

function nativeSources() {
  return hashOf(filesBelow(join(root, "native"), (name) => /\.(rs|toml|lock)$/.test(name)));
}

/** What the addon was built from and what came out: a file built from other sources in between is noticed. */
function nativeStamp(addon) {
  return `${nativeSources()} ${existsSync(addon) ? hashOf([addon]) : "absent"}`;
}

/** Whether an addon has been built of these sources, on whatever platform: what a fresh clone does not have. */
function wasNativeBuilt() {
  const stamp = join(stampFolder, "native");
  return existsSync(stamp) && readFileSync(stamp, "utf8").startsWith(nativeSources());
}

async function findAddon() {
  const { addonFile } = await import(
    pathToFileURL(join(root, "dist", "src", "platform", "base", "addon-file.js")).href
  );
  return addonFile();
}

const ownTargetFolder = join(root, "native", "target");

/** Builds the addon in release mode and puts it where src/platform/native/addon.ts looks. */
function buildAddon(addon) {
  const targetFolder = resolve(process.env.CARGO_TARGET_DIR || ownTargetFolder);
  progress("building the native addon (cargo; the first time takes a few minutes)");
  const manifest = join(root, "native", "Cargo.toml");
  const args = ["build", "--release", "--locked", "-p", "etcd-addon"];
  run("the build of the native addon", "cargo", [...args, "--manifest-path", manifest, "--target-dir", targetFolder]);
  const library = process.platform === "darwin" ? "libetcd_addon.dylib" : "libetcd_addon.so";
  // A running process keeps the file it has mapped: the new one takes the name in one step.
  const temporary = `${addon}.${process.pid}.new`;
  copyFileSync(join(targetFolder, "release", library), temporary);
  renameSync(temporary, addon);
}

async function buildNative() {
  const addon = await findAddon();
  if (existsSync(addon) && isStamped("native", nativeStamp(addon))) return;
  check(missingRust(), missingCompiler());
  buildAddon(addon);
  replaceFile(join(stampFolder, "native"), nativeStamp(addon));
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

/** The proxies are commands of `etcd`, but need nothing of the server. */
const serverModules = `require("../bundle/bin/process.js");
const isProxy = ["gateway", "grpc-proxy"].includes(process.argv[2]);
require(\`../bundle/bin/\${isProxy ? "proxy" : "etcd"}.js\`);`;

/**
 * Variables that Node and its packages obey are not etcd's, and may be there for another program. Its debugger, which
 * SIGUSR1 starts, gets an address that there cannot be. Programs that etcdctl runs get them back (src/tools/etcdctl/program.ts).
 */
const onItsOwn = `set -f
for word in $(export -p); do
  case \${word%%=*} in
    *[!A-Za-z0-9_]*) ;;
    NODE_* | UV_* | OPENSSL_* | LMDB_* | npm_config_* | LIBC | PREBUILDS_ONLY | LOG_STREAM | LOG_TOKENS)
      eval "[ -z \\"\\\${\${word%%=*}+x}\\" ] || export CALLERS_\${word%%=*}=\\"\\$\${word%%=*}\\""
      unset "\${word%%=*}"
      ;;
  esac
done
debugger='--inspect-port=[::1%none]:1024'
`;

/**
 * A command that both /bin/sh and Node read: it must start with an empty environment too, where `env node` may find
 * nothing. `node` is used when there is none in the PATH; the shell's builtins alone find it.
 */
export function commandText(name, node) {
  const isServer = name === "etcd";
  const isUsable = node !== undefined && !node.includes("'");
  const start = isServer
    ? readFileSync(new URL("etcd.sh", import.meta.url), "utf8")
    : `exec "$node" "$debugger" "$0" "$@"\n`;
  const fallback = isUsable ? ` || { [ -x '${node}' ] && echo '${node}'; }` : "";
  return `#!/bin/sh
":" /*
node=$(command -v node${fallback}) || { echo "${name}: Node.js is needed (https://nodejs.org)" >&2; exit 1; }
${onItsOwn}${start}*/
${isServer ? serverModules : `require("../bundle/bin/${name}.js");`}
`;
}

function writeRevision() {
  const file = join(root, "dist", "revision");
  const text = `${revision()}\n`;
  if (!existsSync(file) || readFileSync(file, "utf8") !== text) replaceFile(file, text);
}

function writeCommands() {
  replaceFile(join(root, "dist", "bin", "package.json"), '{ "type": "commonjs" }\n');
  for (const name of Object.keys(readJson(join(root, "package.json")).bin)) {
    const path = join(root, "dist", "bin", name);
    const command = commandText(name, process.execPath);
    if (!existsSync(path) || readFileSync(path, "utf8") !== command) replaceFile(path, command);
    chmodSync(path, 0o755);
  }
}

// One set-up at a time

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === "EPERM";
  }
}

/** The process that holds the lock; undefined when it is gone or has not yet said who it is. */
function lockHolder(lock) {
  try {
    return Number(readFileSync(lock, "utf8"));
  } catch {
    return undefined;
  }
}

async function withLock(body) {
  const lock = join(stampFolder, "lock");
  mkdirSync(stampFolder, { recursive: true });
  for (let waitedMs = 0; ; waitedMs += lockPollMs) {
    try {
      writeFileSync(lock, String(process.pid), { flag: "wx" });
      break;
    } catch (error) {
      if (error.code !== "EEXIST") throw error;
    }
    const holder = lockHolder(lock);
    if (holder > 0 && !isAlive(holder)) rmSync(lock, { force: true });
    else if (waitedMs === 0) progress(`waiting for another set-up (process ${holder})`);
    else if (waitedMs > lockWaitMsMax)
      throw new SetupError(`${lock} has been held for too long; remove it if no set-up runs`);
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

/** Completes an installed package: its commands get to know this machine's Node, and the addon is built if need be. */
async function setUpInstalled() {
  const addon = await findAddon();
  if (!loads(addon)) {
    check(missingRust(), missingCompiler());
    buildAddon(addon);
    // Half a gigabyte that nothing builds on.
    rmSync(ownTargetFolder, { recursive: true, force: true });
  }
  compileBundles();
  writeCommands();
}

/** Brings everything up to date, or all but a clone's addon. Throws SetupError with what to do. */
export async function setUp({ withAddon = true } = {}) {
  check(missingNode(), missingGlibc());
  addRustToPath();
  await (existsSync(join(root, "tsconfig.json")) ? setUpClone(withAddon) : setUpInstalled());
}

/** setUp for a command: a SetupError is printed and ends the process with 1. */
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
