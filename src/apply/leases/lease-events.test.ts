import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseEvents } from "./lease-events.js";

test("the applied index cannot pass events that have not been sent", () => {
  const events = new LeaseEvents();
  events.revoked(1, 0);
  assert.throws(() => events.setAppliedBefore(5), /earlier lease events were not sent \(appliedIndex 5/);
  events.send({ send: () => true });
  events.setAppliedBefore(5);
});
