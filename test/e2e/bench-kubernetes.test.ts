/**
 * Runs `npm run bench -- --kubernetes` with a few nodes. Its load generator fails if a response is missing or a watch
 * delivers wrong events.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { etcdBinaries, packageRoot } from "../support/index.js";
import { runProgram } from "./pair.js";

test("both servers handle the kube-apiserver workload", async (t) => {
  if ((await etcdBinaries()).kind === "skipped") return t.skip("skipped: Go is missing");
  const bench = join(packageRoot, "dist", "bench", "load", "main.js");
  const { code, stdout, stderr } = await runProgram(process.execPath, [bench, "--kubernetes", "--scale=0.01"], {
    env: process.env,
  });
  assert.equal(code, 0, stderr);
  assert.match(stderr, /ours, 10 nodes: .*etcd, 10 nodes: /s);
  assert.doesNotMatch(stderr, /calls failed|calls timed out/);
  assert.match(stdout, /largest cluster sustained/);
});
