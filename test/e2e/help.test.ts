/**
 * Compares every help page with etcd's. Subcommands, flags, types and defaults must be the same, and the descriptions
 * must not be etcd's.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { helpText } from "../../src/platform/config/index.js";
import { execute } from "../../src/tools/cli/index.js";
import { etcdctl } from "../../src/tools/etcdctl/index.js";
import { etcdutl } from "../../src/tools/etcdutl/index.js";
import { etcdBinaries } from "../support/index.js";
import { copiedSentences, sharedCommands, withoutDescriptions } from "./help-pages.js";
import { ownProxies } from "./own-proxies.js";
import { runProgram } from "./pair.js";
import { runInProcess } from "./run-in-process.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;

const withHelpFlag = (commands: string[][]): string[][] => commands.map((path) => [...path, "--help"]);
const tools = [
  ["etcdctl", etcdctl(), [["options"], ...withHelpFlag(sharedCommands(etcdctl()))]],
  ["etcdutl", etcdutl(), withHelpFlag(sharedCommands(etcdutl()))],
  // `etcd --help` is the server's page.
  ["etcd", ownProxies([]), withHelpFlag(ownProxies([]).commands.flatMap(sharedCommands))],
] as const;

for (const [name, root, pages] of tools) {
  test(`${name}: ${pages.length} help pages have etcd's interface and our own descriptions`, { skip }, async () => {
    if (cache.kind === "skipped") throw new Error(cache.reason);
    const texts = { ours: "", etcd: "" };
    for (const args of pages) {
      const etcd = await runProgram(cache.binaries[name], args);
      const ours = await runInProcess("", () => execute(root, args, {}));
      assert.deepEqual([args, withoutDescriptions(ours)], [args, withoutDescriptions(etcd)]);
      texts.ours += ours.stdout;
      texts.etcd += etcd.stdout;
    }
    assert.deepEqual(copiedSentences(texts), []);
  });
}

test("the server's help has our own descriptions", { skip }, async () => {
  if (cache.kind === "skipped") throw new Error(cache.reason);
  const { stdout, stderr } = await runProgram(cache.binaries.etcd, ["--help"]);
  assert.deepEqual(copiedSentences({ ours: helpText(), etcd: stdout + stderr }), []);
});

test("the comparison keeps the interface and errors, and detects a copied sentence", () => {
  const usage = `Usage:
  tool pick <fruit> [flags]

Examples:
  # Pick one
  tool pick pear

Available Commands:
  ripe        Picks only what is ripe

Flags:
  -n, --count int   How many to pick (default 3)
`;
  const reduced = "Usage:\n  tool pick\n\n  ripe\n\nFlags:\n  -n, --count int (default 3)\n";
  assert.deepEqual(withoutDescriptions({ stdout: `Picks\n\n${usage}`, stderr: `Error: a\n${usage}\na`, code: 1 }), {
    stdout: reduced,
    stderr: `Error: a\n${reduced}\na`,
    code: 1,
  });
  assert.deepEqual(copiedSentences({ ours: "Say how many to pick. Pick one", etcd: usage }), ["how many to pick"]);
});
