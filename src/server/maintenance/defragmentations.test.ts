/** Tests the order of defragmentation notifications and responses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Defragmentations, type DefragmentEvent } from "./defragmentations.js";

/** Feeds in the events and returns the resulting notifications and replies, in order. */
function traceEvents(...events: readonly DefragmentEvent[]): string[] {
  const list: string[] = [];
  const defragmentations = new Defragmentations({
    respond: (callId, message) => list.push(`respond ${callId}, ${message.length} bytes`),
    error: (callId, { code, message }) => list.push(`error ${callId}: ${code} ${message}`),
    flush: () => list.push("flush"),
  });
  defragmentations.subscribe({ defragmenting: (isActive) => void list.push(isActive ? "active" : "idle") });
  for (const event of events) defragmentations.onEvent(event);
  return list;
}

test("responds only after listeners have been notified that the defragmentation ended", () => {
  const list = traceEvents({ type: "defragmenting" }, { type: "defragmented", callId: 7, failure: null });
  assert.deepEqual(list, ["active", "idle", "respond 7, 0 bytes", "flush"]);
});

test("reports a failed defragmentation as ended, and handles the next one", () => {
  const list = traceEvents(
    { type: "defragmenting" },
    { type: "defragmented", callId: 7, failure: "no space" },
    { type: "defragmenting" },
  );
  assert.deepEqual(list, ["active", "idle", "error 7: 2 no space", "flush", "active"]);
});
