/** A copy of the built project whose two addons are compiled with sanitizers. */
import assert from "node:assert/strict";
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { addonFile, lmdbAddonFile } from "../../../src/platform/base/index.js";
import { packageRoot, patience } from "../../support/index.js";
import { attempt, buildDirectory, buildRust, prepareLmdb, run } from "./build.js";

/** `vptr` is off, because node-addon-api casts each wrapped object to its final class while still constructing it. */
const sanitizerFlags = ["-O0", "-g1", "-fsanitize=address,undefined", "-fno-sanitize=vptr"];
/** As a shared library next to AddressSanitizer's, this runtime would ignore `log_path`. */
const linkFlags = ["-static-libubsan", "-Wl,--exclude-libs,ALL"];

/** The copy is inside the checkout, so that it finds the installed packages. */
const root = join(buildDirectory, "project");
const objects = join(root, "objects");
const inCopy = (path: string): string => join(root, relative(packageRoot, path));

/** Compiles the sources of lmdb's addon that match `changed`, and links it. */
async function buildLmdb(changed: RegExp): Promise<void> {
  const { flags, sources } = prepareLmdb(objects);
  const all = [...flags, ...sanitizerFlags];
  await run("gcc", [...all, "-c", ...sources.filter((path) => changed.test(path))], { cwd: objects });
  const inputs = sources.map((path) => basename(path).replace(/\w+$/, "o"));
  await run("g++", [...all, ...linkFlags, ...inputs, "-o", inCopy(lmdbAddonFile())], { cwd: objects });
}

export async function createCopy(): Promise<void> {
  rmSync(root, { recursive: true, force: true });
  for (const path of ["package.json", "dist", "node_modules/lmdb"])
    cpSync(join(packageRoot, path), join(root, path), { recursive: true, verbatimSymlinks: true });
  for (const path of ["docs", "src", "test"]) symlinkSync(join(packageRoot, path), join(root, path));
  mkdirSync(dirname(inCopy(addonFile())), { recursive: true });
  copyFileSync(await buildRust(["-p", "etcd-addon"], ["-Cpanic=abort"]), inCopy(addonFile()));
  await buildLmdb(/./);
}

/** Rebuilds the copy's page allocator with these replacements in its source. */
export async function plantInAllocator(...edits: (readonly [from: string, to: string])[]): Promise<void> {
  let source = readFileSync(join(packageRoot, "native", "lmdb", "free-space.c"), "utf8");
  for (const [from, to] of edits) {
    assert.ok(source.includes(from), `the allocator contains ${from}`);
    source = source.replace(from, to);
  }
  writeFileSync(join(objects, "free-space.c"), source);
  await buildLmdb(/mdb\.c$/);
}

/**
 * Runs Node.js in the copy. The reports of all its processes are collected in the empty `directory`, because a test may
 * expect a process to die. Tests pass only the PATH on to a member, so a `node` in it loads the sanitizer.
 */
export async function runSanitized(
  directory: string,
  args: readonly string[],
): Promise<{ hasFailed: boolean; output: string; reports: string }> {
  const runtime = (await run("gcc", ["-print-file-name=libasan.so"])).stdout.trim();
  const [node, log] = [join(directory, "node"), `log_path=${join(directory, "report")}`];
  // Node.js does not free its memory at exit.
  const variables = `LD_PRELOAD='${runtime}' ASAN_OPTIONS='${log}-asan:detect_leaks=0' UBSAN_OPTIONS='${log}-ubsan'`;
  writeFileSync(node, `#!/bin/sh\n${variables} exec '${process.execPath}' "$@"\n`, { mode: 0o755 });
  // These would select other programs than the copy's, or other tests.
  const unset = ["OURS", "PROGRAMS", "RELEASE", "BUNDLED_NODE", "MEMBER_NODE_VERSION", "LONG", "NODE_TEST_CONTEXT"];
  const env = {
    ...Object.fromEntries(unset.map((name) => [name, undefined])),
    PATH: `${directory}:${process.env["PATH"]}`,
    PATIENCE: String(5 * patience),
    TEST_TIER: "basic",
  };
  const result = await attempt(node, args, { cwd: root, env });
  const files = readdirSync(directory).filter((name) => name.startsWith("report"));
  return { ...result, reports: files.map((name) => readFileSync(join(directory, name), "utf8")).join("") };
}
