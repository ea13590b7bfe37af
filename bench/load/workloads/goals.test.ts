/** Tests how the goals of a workload are evaluated over several runs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { evaluateWorkloadGoals, summarizeWorkload, workloadRows } from "./index.js";
import { valueSizeWorkloads } from "./value-size-workloads.js";

test("a goal uses the same ratio as the table, and ignores a failed run", () => {
  const workload = valueSizeWorkloads.find(({ name }) => name === "value-1mb")!;
  // The ratio of the medians is 1.6, which would meet the goal.
  const summary = summarizeWorkload(workload, {
    ours: [{ rate: 56 }, { rate: 80 }, { rate: 84 }, {}],
    etcd: [{ rate: 40 }, { rate: 50 }, { rate: 70 }, { rate: 50 }],
  });
  const { value, met } = evaluateWorkloadGoals(summary)[0]!;
  assert.deepEqual({ value, met }, { value: 1.4, met: false });
  assert.match(workloadRows(summary)[1]![3]!, /^1\.40 ×/);
});
