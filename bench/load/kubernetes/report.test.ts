import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { packageRoot } from "../../../src/platform/base/index.js";
import { timeText } from "../../../src/tools/tuning/index.js";
import { formatNumber, markdown } from "../report.js";
import { typicalFootprint } from "./footprint.js";
import { reportHtml } from "./html-report.js";
import { limits } from "./limits.js";
import { resources } from "./model.js";
import { estimatedRows, reportOf, reportText } from "./report.js";
import type { Setup } from "./setup.js";
import { findingsWith, GiB, memberWith, syncsWith, trialWith } from "./trial.test-support.js";

const setup: Setup = {
  members: [
    {
      name: "<a>:2379",
      isLeader: true,
      hasMetrics: true,
      server: "etcd 3.7.5",
      cores: 8,
      limits: { database: 8 * GiB, memory: Number.NaN, keyIndex: Number.NaN },
    },
  ],
  clusterSize: 3,
  clientTls: "TLS with a client certificate",
  peerTls: "TLS",
  credentials: "none",
  roundTripMs: 1,
  generator: { host: "bench", cores: 8, threads: 8, sharesHost: false },
};

const report = reportOf(
  setup,
  findingsWith([
    trialWith(2000),
    trialWith(8000, {}, { stop: { kind: "backlog" }, compactionSeconds: 400 }),
    trialWith(4000, { writeP99Ms: 200, members: [memberWith({ syncs: syncsWith(2000) })] }),
  ]),
);

test("the page has the verdict, then hosts, disks, TLS and the server, then the charts", () => {
  const html = reportHtml(report);
  const parts = [...report.verdict.sentences, "&lt;a>:2379", "etcd 3.7.5", ">slow ", "TLS with a client", "<svg"];
  const positions = [...parts, "<h2>Estimated"].map((part) => html.indexOf(part));
  assert.ok(
    positions.every((at, i) => at > (positions[i - 1] ?? 0)),
    String(positions),
  );
  assert.match(html, /Only 1 of 3 members were observed/);
});

test("every red cell links to what it means and what to do, and every red dot has such a cell", () => {
  const html = reportHtml(report);
  const explanations = Array.from(html.matchAll(/<strong>(.*?)<\/strong>/g), ([, cell]) => {
    const id = /href="#(mark-\d+)"/.exec(cell!)![1];
    return new RegExp(`<li id="${id}">(.*)</li>`).exec(html)![1]!;
  });
  const expected = [
    /is slow: .* Check it with etcdutl disk-check/,
    /4,000 nodes, the write p99 was 200 ms, above the limit of 100 ms: .* Disk sync ran out: .* faster disk/,
    /8,000 nodes, the compaction time was 400 s.* What ran out is unknown: .* Look for/,
    /8,000 nodes, the writes of 5 s were in flight.* Look for/,
  ];
  assert.equal(explanations.length, expected.length);
  expected.forEach((pattern, i) => assert.match(explanations[i]!, pattern));
  assert.equal(html.match(/<circle [^>]*#b3261e/g)!.length, 2);
});

test("the text keeps measured and estimated figures in separate tables", () => {
  const [measured, estimated] = ["Measured:", "Estimated for"].map((title) =>
    reportText(report)
      .split("\n\n")
      .find((block) => block.startsWith(title))!,
  );
  assert.doesNotMatch(measured!, /estimated|quota/);
  assert.match(estimated!, /estimated quota +estimated memory\n2,000 +204,000 +336 /);
});

test("the manual's tables are those of the model", () => {
  const page = readFileSync(join(packageRoot(), "docs", "capacity.md"), "utf8");
  const sizes = markdown(estimatedRows(typicalFootprint, [500, 1000, 5000, 10_000, 25_000, 50_000, 100_000]));
  assert.ok(page.includes(sizes), sizes);
  for (const { name, objectsPerNode, bytes, writesPerNodeSecond } of resources) {
    const cells = [1000 * objectsPerNode, bytes, 1000 * writesPerNodeSecond].map((each) => formatNumber(each, 0));
    assert.ok(page.includes(`| ${name} | ${cells.join(" | ")} |`), name);
  }
  for (const { title, maxMs } of Object.values(limits))
    assert.ok(page.includes(`| ${title} | ${timeText(maxMs)} |`), title);
});
