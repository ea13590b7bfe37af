/** Checks that `useBundledNode` takes effect, and that a member on another version of Node.js fails its test. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { useBundledNode } from "../../support/bundled-node.js";
import { Cluster, ourCommand } from "../../support/index.js";

test("members run on the Node.js that releases bundle", { skip: process.platform !== "linux" }, async (t) => {
  await useBundledNode();
  const bundled = process.env["MEMBER_NODE_VERSION"]!;
  const cluster = await Cluster.start([ourCommand()]);
  t.after(() => cluster.stop());
  process.env["MEMBER_NODE_VERSION"] = "0.0.0";
  await assert.rejects(cluster.members[0]!.member!.ready(), {
    message: `the member runs on Node.js ${bundled} instead of 0.0.0`,
  });
});
