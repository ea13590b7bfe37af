/**
 * The only user of the lmdb package. It does not touch the package until a function is called, so that the main
 * thread's bundle can load it on demand (scripts/bundle.ts).
 */
import { createRequire } from "node:module";
import * as lmdb from "lmdb";

/** The version whose internals lmdb-native.ts relies on. */
const lmdbVersion = "3.5.9";

/** lmdb exports this, but its type declarations omit it. */
interface UndeclaredExports {
  readonly nativeAddon: { getAddress(buffer: ArrayBuffer): number };
}

let installedVersion: string | undefined;

function readInstalledVersion(): string {
  const main = createRequire(import.meta.url).resolve("lmdb");
  return (createRequire(main)("../package.json") as { version: string }).version;
}

/** Opens an environment. Throws, before it accesses the file, if another version of lmdb is installed. */
export function openLmdb(options: object): lmdb.RootDatabase {
  installedVersion ??= readInstalledVersion();
  if (installedVersion !== lmdbVersion)
    throw new Error(`lmdb ${installedVersion} is installed, but exactly version ${lmdbVersion} is required`);
  return lmdb.open(options as Parameters<typeof lmdb.open>[0]);
}

/** Returns the address of a buffer's memory, which is stable as long as the buffer is referenced. */
export function addressOf(buffer: ArrayBuffer): number {
  return (lmdb as unknown as UndeclaredExports).nativeAddon.getAddress(buffer);
}
