/**
 * Checks that the alert rules and the dashboard only query metrics that exist. The alerts' behavior is tested with
 * `promtool test rules`.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import { definitions } from "../src/platform/metrics/index.js";
import { packageRoot } from "./support/index.js";

const read = (name: string): string => readFileSync(join(packageRoot, "scripts", "monitoring", name), "utf8");

/** Returns the metrics in a PromQL expression that a member does not export. */
const unknownMetrics = (expression: string): string[] =>
  [...expression.matchAll(/\b(?:etcd|grpc_server|process|os)_\w+/g)]
    .map(([name]) => name.replace(/_(bucket|count|sum)$/, ""))
    .filter((name) => !(name in definitions));

test("the alert rules only use metrics that a member exports", () => {
  const { groups } = parse(read("alerts.yml")) as { groups: { rules: { alert: string; expr: string }[] }[] };
  const rules = groups.flatMap((group) => group.rules);
  assert.ok(rules.length > 10);
  assert.deepEqual(
    rules.flatMap(({ expr }) => unknownMetrics(expr)),
    [],
  );
  assert.equal(new Set(rules.map(({ alert }) => alert)).size, rules.length);
});

test("the dashboard only uses metrics that a member exports", () => {
  const { panels } = JSON.parse(read("dashboard.json")) as { panels: { targets?: { expr: string }[] }[] };
  const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
  assert.ok(expressions.length > 15);
  assert.deepEqual(expressions.flatMap(unknownMetrics), []);
});
