/**
 * Runs a bundle with a V8 code cache that was generated ahead of time. Without it, compilation takes a third of the
 * startup time.
 *
 * In dist/bundle/, `etcd.js` is a single line that calls `runBundle`. The program is in `etcd.code.js`, wrapped in a
 * function, and its code cache is in a file next to it. V8 accepts the cache if it runs with the flags that the cache
 * was built with. Otherwise it compiles lazily, as usual.
 */
import { readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Script } from "node:vm";

type Bundle = (exports: unknown, require: NodeJS.Require, module: NodeJS.Module, url: string) => void;

/**
 * Returns the cache file for this exact Node.js release. Releases with the same V8 version can still be incompatible,
 * and V8 then crashes instead of rejecting the cache.
 */
const cacheOf = (file: string): string => `${file}.${process.version}-${process.arch}.cache`;

function readCache(file: string): Buffer | undefined {
  try {
    return readFileSync(cacheOf(file));
  } catch {
    return undefined;
  }
}

/** Compiles a bundle. Bundles are ASCII, so they can be read as Latin-1. */
function compile(file: string, cachedData?: Buffer, filename = file): Script {
  return new Script(readFileSync(file, "latin1"), { filename, ...(cachedData && { cachedData }) });
}

/** Runs `x.code.js` as the module `x.js`, which passes in its own `module` and `require`. */
export function runBundle(module: NodeJS.Module, require: NodeJS.Require): void {
  const file = module.filename.replace(/js$/, "code.js");
  const run = compile(file, readCache(file)).runInThisContext() as Bundle;
  run(module.exports, require, module, pathToFileURL(file).href);
}

/** Matches the bundles that run in a member's process, under the member flags of scripts/node-settings.conf. */
const memberBundle = /^(bin\/(etcd|process)\.|api\/|apply\/|jobs\/)/;

/**
 * Writes code caches with all functions of one group of the bundles in `dir`. The build runs this in a separate process,
 * which has that group's V8 flags and no worker threads. A cache records its bundle's path for stack traces, so
 * `runtimeDir` must be the directory from which the bundles will run.
 */
export function compileBundles(group: "member" | "tools", dir: string, runtimeDir = dir): void {
  // Loaded lazily, because it pulls in Node's streams, which most commands do not need.
  const v8 = process.getBuiltinModule("node:v8");
  for (const name of readdirSync(dir, { recursive: true, encoding: "utf8" })) {
    if (!name.endsWith(".code.js") || memberBundle.test(name) !== (group === "member")) continue;
    const file = join(dir, name);
    v8.setFlagsFromString("--no-lazy");
    const script = compile(file, undefined, join(runtimeDir, name));
    // The cache records the V8 flags in effect when it is written. They must match those at startup.
    v8.setFlagsFromString("--lazy");
    // Flush before renaming, because V8 would execute a cache that a power failure has left corrupt.
    writeFileSync(`${cacheOf(file)}.new`, script.createCachedData(), { flush: true });
    renameSync(`${cacheOf(file)}.new`, cacheOf(file));
  }
}
