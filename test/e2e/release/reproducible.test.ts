/** Builds the current commit in two fresh clones with different paths, times and umasks, and compares the artifacts. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { hostArchitecture, npmEnvironment, packageRoot, temporaryDir } from "../../support/index.js";
import { longSkip } from "./harness.js";

const build = 'umask "$3"; git clone --quiet "$1" "$2"; cd "$2"; npm run release -- --arch "$4"';

test("two builds of one commit are identical", { skip: longSkip() }, async (t) => {
  const dir = await temporaryDir();
  t.after(() => dir.remove());
  const checksumsOf = async (name: string, umask: string): Promise<string> => {
    const args = ["-ec", build, "sh", packageRoot, join(dir.path, name), umask, hostArchitecture];
    await promisify(execFile)("sh", args, { env: npmEnvironment() });
    return readFileSync(join(dir.path, name, ".build", "release", "SHA256SUMS"), "utf8");
  };
  const first = await checksumsOf("first", "022");
  for (const suffix of [".tar.gz", ".oci.tar", ".deb", ".tgz", ".cdx.json"])
    assert.ok(first.includes(`${suffix}\n`), suffix);
  assert.equal(await checksumsOf("second-clone", "077"), first);
});
