/**
 * Runs a bundle with the code that V8 has made of it once and for all: compiling was a third of a start.
 *
 * Below dist/bundle/, `etcd.js` is a line that calls `runBundle`. The program is in `etcd.code.js`, as a function, and
 * its compiled functions are in a file beside it. V8 takes them if it has the flags under which they were compiled; else
 * it compiles what it comes across, as it does with any program.
 */
import { readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Script } from "node:vm";

type Bundle = (exports: unknown, require: NodeJS.Require, module: NodeJS.Module, url: string) => void;

/** For this Node.js alone: releases with one version of V8 differ in it, which V8 does not notice, and crashes. */
const cacheOf = (file: string): string => `${file}.${process.version}-${process.arch}.cache`;

function readCache(file: string): Buffer | undefined {
  try {
    return readFileSync(cacheOf(file));
  } catch {
    return undefined;
  }
}

/** Bundles are ASCII. */
function compile(file: string, cachedData?: Buffer): Script {
  return new Script(readFileSync(file, "latin1"), { filename: file, ...(cachedData && { cachedData }) });
}

/** Runs `x.code.js` as the module `x.js`, which gives what it has. */
export function runBundle(module: NodeJS.Module, require: NodeJS.Require): void {
  const file = module.filename.replace(/js$/, "code.js");
  const run = compile(file, readCache(file)).runInThisContext() as Bundle;
  run(module.exports, require, module, pathToFileURL(file).href);
}

/** Compiles all functions of the bundles in `folder`: scripts/setup.mjs has a process of its own do it. */
export function compileBundles(dir: string): void {
  // Loaded here: it brings Node's streams, which most commands do without.
  const { setFlagsFromString } = process.getBuiltinModule("node:v8");
  for (const name of readdirSync(dir, { recursive: true, encoding: "utf8" })) {
    if (!name.endsWith(".code.js")) continue;
    const file = join(dir, name);
    setFlagsFromString("--no-lazy");
    const script = compile(file);
    // The cache names the flags under which it is written. They must be those of a start, which are V8's own.
    setFlagsFromString("--lazy");
    // Flushed, since V8 runs whatever a power failure leaves of it.
    writeFileSync(`${cacheOf(file)}.new`, script.createCachedData(), { flush: true });
    renameSync(`${cacheOf(file)}.new`, cacheOf(file));
  }
}
