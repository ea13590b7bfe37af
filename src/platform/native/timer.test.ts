import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { createLoopTimer } from "./timer.js";

test("fires once at its last deadline, and not after it is stopped or closed", async () => {
  const fired: string[] = [];
  const [moved, stopped, closed] = ["moved", "stopped", "closed"].map((name) =>
    createLoopTimer(() => fired.push(name)),
  );
  moved!.start(60_000);
  for (const timer of [moved!, stopped!, closed!]) timer.start(1);
  stopped!.stop();
  closed!.close();
  closed!.start(1);
  // libuv runs timers in order of their deadlines.
  await setTimeout(5);
  assert.deepEqual(fired, ["moved"]);
  assert.throws(() => moved!.start("1" as unknown as number));
});
