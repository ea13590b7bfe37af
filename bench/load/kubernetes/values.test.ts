import assert from "node:assert/strict";
import { test } from "node:test";
import { EventType, newKeyValue, type KeyValue } from "../../../src/proto/index.js";
import { undeliveredEvents } from "./load.js";
import { eventProblem, newValue } from "./values.js";

const version = (modRevision: number, previousRevision: number): KeyValue => ({
  ...newKeyValue(),
  modRevision,
  value: newValue(500, { dueMs: 1.5, phase: 1, previousRevision }),
});
const empty = (modRevision: number): KeyValue => ({ ...newKeyValue(), modRevision });

test("finds events that are out of order, repeated, or without their own or their previous value", () => {
  const { PUT, DELETE } = EventType;
  const cases = [
    [PUT, version(11, 0), undefined, null],
    [PUT, version(11, 5), version(5, 0), null],
    [DELETE, empty(11), version(5, 0), null],
    [PUT, version(10, 5), version(5, 0), "is out of order"],
    [DELETE, empty(9), version(5, 0), "is out of order"],
    [PUT, empty(11), undefined, "lacks its value"],
    [PUT, version(11, 5), undefined, "lacks its previous value"],
    [PUT, version(11, 5), empty(5), "lacks its previous value"],
    [DELETE, empty(11), undefined, "lacks its previous value"],
    [PUT, version(11, 5), version(4, 0), "has the wrong previous value"],
    [PUT, version(11, 0), version(5, 0), "has the wrong previous value"],
  ] as const;
  for (const [type, kv, prevKv, problem] of cases) assert.equal(eventProblem({ type, kv, prevKv }, 10), problem);
});

test("each watch must deliver the writes of all threads to its resource", () => {
  const reports = [
    { written: [3, 10], watches: [{ resource: 0, events: 7 }] },
    { written: [4, 10], watches: [6, 8].map((events) => ({ resource: 0, events })) },
  ];
  assert.deepEqual(undeliveredEvents(reports), [0, 1, -1]);
});
