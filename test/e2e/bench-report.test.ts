/** Tests the bench's --tune, --html and --compare on three members, and opens the page in a browser. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { execFile } from "node:child_process";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { Cluster, ourCommand, packageRoot, stableLeaderFlags, temporaryDirOf } from "../support/index.js";
import { checkView, openPage, see } from "./console/browser.js";

const main = join(packageRoot, "dist", "bench", "load", "main.js");

test("recommends settings, and compares two runs on one page", async (t) => {
  const cluster = await Cluster.start(
    [ourCommand(), ourCommand(), ourCommand()],
    [...stableLeaderFlags, "--quota-backend-bytes=30000000"],
  );
  t.after(() => cluster.stop());
  const endpoints = `--endpoints=${cluster.members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join()}`;
  // With large values and a small quota, each load ends after a number of puts, however slow the machine is.
  const load = [
    "--quick",
    "--only=put-200,put-2k",
    "--seconds=600",
    "--value=20000",
    "--keys=100",
    "--dial-timeout=30s",
  ];
  const bench = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [main, endpoints, ...load, ...args])).stdout;
  const dir = temporaryDirOf(t);
  const [before, after] = [join(dir, "before.html"), join(dir, "after.html")];

  await bench(`--html=${before}`);
  const text = await bench("--tune", `--compare=${before}`, `--html=${after}`);
  assert.match(text, /--election-timeout=\d+ \((now 5000|unchanged)\)/);
  assert.match(text, /^longest pause in writes +(?!0 ms)\d/m);
  const manual = readFileSync(join(packageRoot, "docs", "load-testing.md"), "utf8");
  const outline = /^(?:member +\w+|budget|measured for tuning|Recommended settings:|No member.*|ETCD_\w+=)/gm;
  const outlineOf = (report: string): string[] => report.match(outline)!.map((line) => line.replace(/ +/, " "));
  assert.deepEqual(outlineOf(text), outlineOf(manual));

  const page = await openPage(t, pathToFileURL(after).href);
  await see(page, /A hung leader is replaced in about/);
  assert.equal(await page.getByRole("row", { name: /^server etcd-ts \S+ etcd-ts / }).count(), 1);
  await see(page, "Comparison with the earlier run");
  const count = (name: string, shape: string): Promise<number> =>
    page.getByRole("img", { name }).locator(shape).count();
  assert.equal(await count("put p99 against rate", "polyline"), 2);
  assert.equal(await count("latency distribution of put, 200/s", "polyline"), 2);
  assert.equal(await count("WAL syncs over 1 ms", "g rect"), 6);
  assert.doesNotMatch(await page.content(), /NaN|undefined|Infinity|src=|href=/);
  await checkView(page, "bench-report");
});
