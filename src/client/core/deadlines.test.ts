import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadlines, type Expiring } from "./deadlines.js";

test("expires each pending item once and never early, whatever the order of the deadlines", async (t) => {
  const watchdog = setTimeout(() => assert.fail("an item did not expire"), 30_000);
  t.after(() => clearTimeout(watchdog));
  const deadlines = new Deadlines();
  const expired: number[] = [];
  const add = (ms: number, then = (): void => {}): Expiring => {
    const deadline = performance.now() + ms;
    const expire = (): void => {
      assert.ok(performance.now() >= deadline);
      expired.push(ms);
      then();
    };
    const item = { deadline, expire };
    deadlines.add(item);
    return item;
  };
  add(Infinity);
  add(3_600_000);
  deadlines.delete(add(1));
  add(10);
  await new Promise<void>((resolve) => add(30, () => add(5, resolve)));
  assert.deepEqual(expired, [10, 30, 5]);
});
