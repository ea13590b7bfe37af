/** The expected values are those that etcd 3.7 logs at startup. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { autoCompactionRule } from "./auto-compaction.js";

const rule = (autoCompactionMode: string, autoCompactionRetention: string): unknown =>
  autoCompactionRule({ autoCompactionMode, autoCompactionRetention });

test("a bare number is hours or revisions", () => {
  assert.deepEqual(rule("periodic", "5"), { mode: "periodic", retention: 5 * 3_600_000 });
  assert.deepEqual(rule("periodic", "+5"), { mode: "periodic", retention: 5 * 3_600_000 });
  assert.deepEqual(rule("revision", "1000"), { mode: "revision", retention: 1000 });
});

test("any other value is a duration, whose nanoseconds are the count in revision mode", () => {
  assert.deepEqual(rule("periodic", "5m30s"), { mode: "periodic", retention: 330_000 });
  assert.deepEqual(rule("revision", "5us"), { mode: "revision", retention: 5000 });
});

test("an empty or zero retention disables auto-compaction", () => {
  for (const text of ["", "0", "0s"]) assert.equal(rule("periodic", text), null);
});
