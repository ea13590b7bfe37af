/** Registers tests that use a real etcd's programs, in files that also have self-contained tests. */
import type { TestContext } from "node:test";
import { extendedTest, test } from "../../src/platform/base/test-tier.test-support.js";
import { etcdBinaries, type EtcdBinaries } from "./etcd-cache.js";
import { ourBinaries } from "./programs.js";

type Body = (t: TestContext, programs: EtcdBinaries) => Promise<void>;

/** Registers an extended test that receives etcd's programs. It is skipped where Go is missing. */
export function etcdTest(name: string, body: Body): void {
  extendedTest(name, async (t) => {
    const cache = await etcdBinaries();
    return cache.kind === "ready" ? body(t, cache.binaries) : t.skip(cache.reason);
  });
}

/** Registers a basic test that receives our programs, and an extended test that receives etcd's. */
export function testWithBoth(name: string, body: Body): void {
  test(`${name} (with etcd-ts)`, (t) => body(t, ourBinaries));
  etcdTest(`${name} (with etcd)`, body);
}
