import assert from "node:assert/strict";
import { test } from "node:test";
import { requireAuth } from "./require-auth.js";

test("a member that is quarantined while it enables authentication finishes starting", async () => {
  const requests = { callers: { isAuthOn: false }, enqueueInternal: () => {}, proposeInternal: () => {} };
  const core = { requests, isQuarantined: false };
  const after = (_: number, run: () => void): void => {
    assert.equal(core.isQuarantined, false, "still waiting");
    core.isQuarantined = true;
    run();
  };
  // The cast is safe because no other part of the server is used.
  await requireAuth({ core, passwords: { hash: () => "hash" }, clock: { nowMs: () => 0, after } } as never, "secret");
  assert.ok(core.isQuarantined);
});
