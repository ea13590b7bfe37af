import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, test } from "node:test";
import { Script } from "node:vm";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { compileBundles, runBundle } from "./run-bundle.js";

const dir = temporaryDirOf({ after });

const file = join(dir, "sum.code.js");
writeFileSync(
  file,
  "(function (exports, require, module, bundleUrl) { module.exports = { add: (a, b) => a + b, bundleUrl }; })",
);

function load(): { add: (a: number, b: number) => number; bundleUrl: string } {
  const module = { filename: join(dir, "sum.js"), exports: {} };
  runBundle(module as unknown as NodeJS.Module, createRequire(import.meta.url));
  return module.exports as ReturnType<typeof load>;
}

const cacheFile = (): string =>
  join(
    dir,
    readdirSync(dir).find((name) => name.endsWith(".cache"))!,
  );

test("runs a bundle with and without a code cache", () => {
  assert.equal(load().add(2, 3), 5);
  compileBundles("tools", dir);
  const cachedData = readFileSync(cacheFile());
  assert.equal(new Script(readFileSync(file, "latin1"), { cachedData }).cachedDataRejected, false);
  assert.equal(load().add(2, 3), 5);
  assert.match(load().bundleUrl, /^file:.*sum\.code\.js$/);
});

test("a code cache is specific to one Node.js release, and is ignored if V8 rejects it", () => {
  assert.ok(cacheFile().includes(process.version));
  writeFileSync(cacheFile(), "built with other flags");
  assert.equal(load().add(2, 3), 5);
});
