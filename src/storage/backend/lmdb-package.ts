/**
 * The only user of the lmdb package. It does not touch the package until a function is called, so that the main
 * thread's bundle can load it on demand (scripts/bundle.ts).
 */
import * as lmdb from "lmdb";

/** lmdb exports this, but its type declarations omit it. */
interface UndeclaredExports {
  readonly nativeAddon: { getAddress(buffer: ArrayBuffer): number };
}

/** Opens an environment. */
export function openLmdb(options: object): lmdb.RootDatabase {
  return lmdb.open(options as Parameters<typeof lmdb.open>[0]);
}

/** Returns the address of a buffer's memory, which is stable as long as the buffer is referenced. */
export function addressOf(buffer: ArrayBuffer): number {
  return (lmdb as unknown as UndeclaredExports).nativeAddon.getAddress(buffer);
}
