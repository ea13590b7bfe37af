/**
 * Checks that our C has no warnings. The build itself shows none, because native/lmdb/ is compiled as part of LMDB,
 * which has many. LONG=1 adds the warnings that only the optimizer finds.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirOf } from "../../../src/platform/base/temporary-dir.test-support.js";
import { packageRoot } from "../../support/package-root.js";
import { prepareLmdb, run } from "./build.js";
import { isLongRun } from "../../../src/platform/base/test-tier.test-support.js";

const warningFlags = ["-Wall", "-Wextra", "-Wpedantic", "-Wshadow", "-Wcast-qual", "-Wvla", "-Wstrict-prototypes"];
const depth = isLongRun() ? ["-O3", "-S", "-o", "-"] : ["-fsyntax-only"];

async function warningsOf(...args: string[]): Promise<string[]> {
  const { stderr } = await run("cc", [...args, ...warningFlags, ...depth], { env: { LC_ALL: "C" } });
  return stderr.split("\n").filter((line) => line.includes("warning: "));
}

test("our part of LMDB compiles without warnings, and a planted one is reported", async (t) => {
  const directory = temporaryDirOf(t);
  const flags = prepareLmdb(directory).flags.filter((flag) => flag !== "-w");
  const source = readFileSync(join(packageRoot, "native", "lmdb", "free-space.c"), "utf8");
  writeFileSync(join(directory, "free-space.c"), `${source}void planted(int planted) {}\n`);
  const ours = (await warningsOf(...flags, join(directory, "mdb.c"))).filter((line) =>
    /free.space|page-checks/.test(line),
  );
  assert.match(ours.join("\n"), /^.*unused parameter 'planted'.*$/);
});

test("our other C files compile without warnings", async () => {
  for (const file of ["scripts/release/res-query.c", "test/support/restrict.c"])
    assert.deepEqual(await warningsOf("-DCALL=0", file), []);
});
