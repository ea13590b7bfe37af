import assert from "node:assert/strict";
import { test } from "node:test";
import { ApplyChannel } from "./apply-channel.js";

test("held messages follow without another tick for as long as the apply thread makes room", () => {
  let room = 0;
  const timers: (() => void)[] = [];
  const send = (): boolean => room-- > 0;
  const channel = new ApplyChannel(
    { toApply: { send, sendParts: send, wake: () => {} }, toMain: { receive: () => 0, onWake: () => {} } },
    { progress: () => {}, leases: () => {} },
    { after: (_, run) => (timers.push(run), () => {}) },
  );
  for (const index of [1, 2]) channel.commitLimit(index);
  channel.wake();
  assert.equal(timers.length, 0);
  room = 1;
  channel.wake();
  room = 1;
  timers.pop()!();
  assert.deepEqual([channel.blocked, timers], [false, []]);
});
