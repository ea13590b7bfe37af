/** Implements `npm test -- PATH…`: finds the test files, builds what they need and runs them, once or on each edit. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, realpathSync, statSync } from "node:fs";
import { constants } from "node:os";
import { basename, join, relative, resolve } from "node:path";
import { parseArgs } from "node:util";
import { quickBuild } from "./quick-build.mjs";
import { root, SetupError, sourceDirectories, typeScriptSources } from "./setup.mjs";
import { watchSources } from "./watch.mjs";

const usage = "usage: npm test -- [--watch] [--test-name-pattern=REGEX] [--basic | --extended] PATH...";

/** Returns whether the arguments select test files rather than suites. `bench` is a suite, and `bench/` a path. */
export function selectsFiles(args) {
  return args.some((arg) => /[/.]|^(src|test|--watch)$|^--test-name-pattern/.test(arg));
}

function parseOptions(args) {
  const flag = { type: "boolean", default: false };
  const options = {
    watch: flag,
    basic: flag,
    extended: flag,
    "test-name-pattern": { type: "string", multiple: true, default: [] },
  };
  try {
    const { values, positionals: paths } = parseArgs({ args, options, allowPositionals: true });
    if (paths.length === 0) throw new Error("no test file or directory was given");
    const patterns = values["test-name-pattern"];
    // Report an invalid pattern before building.
    for (const pattern of patterns) RegExp(pattern);
    const tier = values.extended ? "extended" : values.basic ? "basic" : undefined;
    return { paths, patterns, tier, isWatching: values.watch };
  } catch (error) {
    throw new SetupError(`${error.message}\n${usage}`);
  }
}

/** Returns a hint that lists the test files with the same base name as `path`, or an empty string. */
function suggestionFor(path, tests) {
  const stem = (file) => basename(file).split(".")[0];
  const similar = tests.filter((file) => stem(file) === stem(path)).map((file) => relative(root, file));
  return similar.length === 0 ? "" : `\nDid you mean ${similar.join(" or ")}?`;
}

/** Returns the test files that `paths` name. A path is relative to where npm was run, or else to the repository. */
function findTests(paths) {
  const tests = typeScriptSources().filter((file) => file.endsWith(".test.ts"));
  const found = paths.flatMap((path) => {
    const absolute = [process.env.INIT_CWD ?? ".", root].map((base) => resolve(base, path)).find(existsSync);
    if (absolute === undefined) throw new SetupError(`${path}: no such file or directory${suggestionFor(path, tests)}`);
    const real = realpathSync(absolute);
    const matches = tests.filter((file) => file === real || file.startsWith(`${real}/`));
    if (matches.length > 0) return matches;
    if (statSync(real).isDirectory()) throw new SetupError(`${path}: the directory contains no *.test.ts files`);
    const directories = sourceDirectories.join(", ");
    throw new SetupError(`${path}: not a *.test.ts file under ${directories}${suggestionFor(path, tests)}`);
  });
  return [...new Set(found)];
}

function killGroup(pid) {
  try {
    process.kill(-pid, "SIGKILL");
  } catch (error) {
    // The group has already exited. macOS reports EPERM if only zombies remain.
    if (error.code !== "ESRCH" && error.code !== "EPERM") throw error;
  }
}

/**
 * Runs compiled test files and returns the exit status. They run in their own process group, which is killed when they
 * finish, when `abortSignal` fires or when this process is interrupted, so that no server outlives its test.
 */
async function runCompiled(files, { patterns, tier }, abortSignal) {
  // These variables are handled as in test/suites/run-suite.ts.
  const { NODE_TEST_CONTEXT: _, TEST_TIER: __, NODE_EXTRA_CA_CERTS: extraCas, ...inherited } = process.env;
  const env = { ...inherited, TEST_TIER: tier, CALLERS_EXTRA_CA_CERTS: extraCas ?? inherited.CALLERS_EXTRA_CA_CERTS };
  const runner = join(root, "dist", "test", "suites", "run-files.js");
  const args = ["--enable-source-maps", runner, ...patterns.map((pattern) => `--pattern=${pattern}`), ...files];
  const child = spawn(process.execPath, args, { cwd: root, env, stdio: ["ignore", 1, 2], detached: true });
  const stop = () => killGroup(child.pid);
  const interrupt = (signal) => {
    stop();
    process.exit(128 + constants.signals[signal]);
  };
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"];
  for (const signal of signals) process.on(signal, interrupt);
  abortSignal?.addEventListener("abort", stop);
  const [status] = await once(child, "exit");
  stop();
  abortSignal?.removeEventListener("abort", stop);
  for (const signal of signals) process.off(signal, interrupt);
  return status ?? 1;
}

async function buildAndRun(options, abortSignal) {
  const files = await quickBuild(findTests(options.paths));
  return abortSignal?.aborted ? 1 : runCompiled(files, options, abortSignal);
}

/** Runs the tests again after each edit, until interrupted. An edit cancels the tests that are still running. */
async function watchAndRun(options) {
  let edited;
  watchSources(
    [...sourceDirectories, "native"].map((name) => join(root, name)),
    (path) => edited.abort(path),
  );
  for (;;) {
    edited = new AbortController();
    try {
      await buildAndRun(options, edited.signal);
    } catch (error) {
      if (!(error instanceof SetupError)) throw error;
      process.stderr.write(`\n${error.message}\n`);
    }
    if (!edited.signal.aborted) {
      process.stdout.write("watch: waiting for changes (Ctrl-C to exit)\n");
      await once(edited.signal, "abort");
    }
    process.stdout.write(`\nwatch: ${relative(root, edited.signal.reason)} changed\n`);
  }
}

/** Runs the test files that the arguments select and returns the exit status. Throws SetupError. */
export async function testFiles(args) {
  const options = parseOptions(args);
  if (!options.isWatching) return buildAndRun(options);
  // A wrong path is fatal at the start. Later it is only reported, because the file may come back.
  findTests(options.paths);
  return watchAndRun(options);
}
