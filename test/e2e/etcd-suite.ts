/** Runs one of etcd's own test suites. Their tests use fixed ports, so each run has its own network namespace. */
import { spawnSync } from "node:child_process";
import { mkdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { etcdBinaries, etcdTestFixtures, etcdTests, ourCommand, temporaryDirOf } from "../support/index.js";
import { goTestsPass, type GoTests } from "./go-tests.js";

/** The reason to skip the suites, or false. */
export const namespacesSkip =
  spawnSync("unshare", ["-n", "ip", "link", "set", "lo", "up"]).status !== 0 && "no network namespaces";

const inOwnNetwork = ["unshare", "-n", "sh", "-c", 'ip link set lo up && exec "$0" "$@"'] as const;

/** These tests need failpoints, or are combinations of options that have no meaning. A release of etcd skips them too. */
const skipReasons = /make gofail-enable|options not supported by RangeStream|Skipping test for single-member cluster/;

interface EtcdSuite extends Omit<GoTests, "command" | "cwd" | "skipReasons"> {
  readonly suite: Parameters<typeof etcdTests>[0];
  /** Patterns of the test names to leave out. */
  readonly skipped?: readonly string[];
  /** Paths of the servers, by the name under which the tests start them. `etcd` is etcd-ts by default. */
  readonly servers?: { readonly etcd?: string; readonly "etcd-last-release": string };
}

export async function etcdSuitePasses(t: TestContext, options: EtcdSuite): Promise<void> {
  const { suite, skipped = [], servers, ...tests } = options;
  const [cache, program] = [await etcdBinaries(), await etcdTests(suite)];
  if (cache.kind !== "ready" || program === null) return t.skip("skipped: Go is missing");
  // The tests expect all programs in one directory, and their keys and certificates next to the working directory.
  const dir = temporaryDirOf(t);
  const [bin, cwd] = [join(dir, "bin"), join(dir, "tests", suite)];
  await Promise.all([mkdir(bin), mkdir(cwd, { recursive: true })]);
  const programs = { ...cache.binaries, etcd: ourCommand()[0]!, ...servers };
  for (const [name, path] of Object.entries(programs)) await symlink(path, join(bin, name));
  await symlink(await etcdTestFixtures(), join(dir, "tests", "fixtures"));
  await goTestsPass(t, {
    ...tests,
    command: [...inOwnNetwork, program, `-bin-dir=${bin}`, "-test.timeout=0", `-test.skip=${skipped.join("|")}`],
    skipReasons,
    cwd,
    env: { RESULTS_DIR: cwd, ...tests.env },
  });
}
