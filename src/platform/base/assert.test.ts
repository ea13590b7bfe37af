/** Tests of the information that a failed assertion puts in the log output. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Worker } from "node:worker_threads";
import { assert as assertThat, AssertionError, fail } from "./assert.js";

test("fail appends each value to the constant message", () => {
  assert.throws(() => fail("log gap", { index: 9, lastIndex: 7, member: 0xffff_ffff_ffff_ffffn, batch: null }), {
    name: "AssertionError",
    message: "log gap (index 9, lastIndex 7, member 18446744073709551615, batch null)",
  });
});

test("assert throws just its message, and only when the condition is false", () => {
  assertThat(true, "holds");
  assert.throws(() => assertThat(false, "a batch is already open"), {
    name: "AssertionError",
    message: "a batch is already open",
  });
});

test("the stack trace points to the caller of the assertion", () => {
  const lines = (act: () => void): string[] => {
    try {
      act();
    } catch (error) {
      assert.ok(error instanceof AssertionError);
      return error.stack!.split("\n");
    }
    return [];
  };
  assert.match(lines(() => fail("gap", { index: 1 }))[2]!, /assert\.test\.[jt]s/);
  assert.match(lines(() => assertThat(false, "gap"))[2]!, /assert\.test\.[jt]s/);
});

test("the values of a failed assertion in a worker reach the main thread", async () => {
  const module = JSON.stringify(new URL("assert.js", import.meta.url).href);
  const worker = new Worker(`import(${module}).then(({ fail }) => fail("log gap", { index: 9 }))`, { eval: true });
  const error = await new Promise<Error>((resolve) => worker.once("error", resolve));
  assert.equal(error.message, "log gap (index 9)");
});
