/** Builds the release in this checkout and in a fresh clone, with another path and umask, and compares the artifacts. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { hostArchitecture, npmEnvironment, packageRoot, runRelease, temporaryDirOf } from "../../support/index.js";
import { longSkip } from "./harness.js";

const run = promisify(execFile);
const buildInClone = 'umask 077; git clone --quiet "$1" clone; cd clone; shift; npm run release -- "$@"';

test("two builds of one commit are identical", { skip: longSkip() }, async (t) => {
  const { stdout: changes } = await run("git", ["status", "--porcelain"], { cwd: packageRoot });
  if (changes !== "") return t.skip("the checkout has uncommitted changes");
  const dir = temporaryDirOf(t);
  const argsFor = (output: string): string[] => ["--arch", hostArchitecture, "--output", join(dir, output)];
  await Promise.all([
    runRelease(argsFor("first")),
    run("sh", ["-ec", buildInClone, "sh", packageRoot, ...argsFor("second")], { cwd: dir, env: npmEnvironment() }),
  ]);
  const [first = "", second] = ["first", "second"].map((name) => readFileSync(join(dir, name, "SHA256SUMS"), "utf8"));
  for (const suffix of [".tar.gz", ".oci.tar", ".deb", ".tgz", ".cdx.json"])
    assert.ok(first.includes(`${suffix}\n`), suffix);
  assert.equal(second, first);
});
