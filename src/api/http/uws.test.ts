/** Tests the order in which the packages of uWebSockets.js are tried, with a copy of the loader next to small ones. */
import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import type { loadUws } from "./uws.js";

/** Calls `loadUws` in a directory that has these packages, given by their code. */
async function loadWith(t: TestContext, packages: Readonly<Record<string, string>>): Promise<unknown> {
  const directory = temporaryDirOf(t);
  for (const [name, code] of Object.entries(packages)) {
    mkdirSync(join(directory, "node_modules", name), { recursive: true });
    writeFileSync(join(directory, "node_modules", name, "index.js"), code);
  }
  copyFileSync(new URL("./uws.js", import.meta.url), join(directory, "uws.mjs"));
  return ((await import(join(directory, "uws.mjs"))) as { loadUws: typeof loadUws }).loadUws();
}

const republished = { "@btc-vision/uwebsockets.js": "exports.from = 'third party';" };

test("the authors' package is preferred", async (t) => {
  const loaded = await loadWith(t, { ...republished, "uWebSockets.js": "exports.from = 'authors';" });
  assert.deepEqual(loaded, { from: "authors" });
});

test("a republication is used if the authors' package does not load", async (t) => {
  const loaded = await loadWith(t, { ...republished, "uWebSockets.js": "throw new Error('GLIBC_2.38 not found');" });
  assert.deepEqual(loaded, { from: "third party" });
});
