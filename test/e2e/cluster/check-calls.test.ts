/** Tests that `checkCalls` detects violations. Without this, a passing cluster test would prove little. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { History, type Change, type HistoryEvent, type KeyState } from "../history.js";
import { checkCalls } from "./check-calls.js";
import type { CallResponse, Call } from "./call.js";

const put = (key: string, value: string): Change => ({ kind: "put", key, value });
const idle = { changes: [], guard: null, reads: null, isSerializable: false, port: 1 };

/** Builds a write that lasts from `begin` to `begin + 1`. A null `revision` means that it got no response. */
const write = (id: string, begin: number, changes: readonly Change[], revision: number | null): Call => ({
  ...idle,
  id,
  changes,
  begin,
  end: revision === null ? Infinity : begin + 1,
  response: revision === null ? null : { revision, hasChanged: true, found: null },
});
const read = (id: string, begin: number, key: string, found: readonly KeyState[], revision: number): Call => {
  const response: CallResponse = { revision, hasChanged: false, found };
  return { ...idle, id, reads: { key, isPrefix: false }, begin, end: begin + 1, response };
};

const eventsOf = (...writes: readonly (readonly Change[])[]): HistoryEvent[] => {
  const history = new History();
  for (const changes of writes) history.apply(changes);
  return history.events;
};

const a1 = [put("a", "1")];
const a2 = [put("a", "2")];
const watchedEvents = eventsOf(a1, a2);
const [first, second] = watchedEvents.map(({ state }) => state!) as [KeyState, KeyState];
const good = [
  write("w1", 0, a1, 2),
  read("r1", 2, "a", [first], 2),
  write("w2", 4, a2, 3),
  read("r2", 6, "a", [second], 3),
];
const replaced = (at: number, call: Call): Call[] => good.with(at, call);

test("accepts a linearizable history, in which a write without a response may or may not have been applied", () => {
  assert.equal(checkCalls(good, watchedEvents).stats["revisions"], 3);
  assert.equal(checkCalls(replaced(2, write("w2", 4, a2, null)), watchedEvents).stats["unansweredButDone"], 1);
  checkCalls([...good, write("w3", 8, [put("a", "3")], null)], watchedEvents);
  const { hashes, history } = checkCalls(good, watchedEvents);
  assert.equal(hashes[3], history.hash);
});

const violations: Readonly<Record<string, readonly [readonly Call[], readonly HistoryEvent[], RegExp]>> = {
  "a lost acknowledged write": [good.slice(0, 3), eventsOf(a1), /w2, a write .* is lost/],
  "a write applied twice": [good, eventsOf(a1, a2, a2), /no call requested it, or it was applied twice/],
  "a revision assigned to two writes": [
    [...good, write("w3", 8, a2, 3)],
    watchedEvents,
    /revision 3 was assigned to both w3 and w2/,
  ],
  "a partially applied write": [
    replaced(2, write("w2", 4, [...a2, put("b", "2")], 3)),
    watchedEvents,
    /w2 at revision 3/,
  ],
  "a read of the wrong value": [
    replaced(3, read("r2", 6, "a", [first], 3)),
    watchedEvents,
    /r2, served by 1 .* read of a/,
  ],
  "a stale read": [
    replaced(3, read("r2", 6, "a", [first], 2)),
    watchedEvents,
    /r2 .* took effect at 2.5, though it began/,
  ],
  "a read of a later write": [replaced(1, read("r1", -2, "a", [second], 3)), watchedEvents, /took effect at 3.5/],
  "a write applied although its guard failed": [
    replaced(2, { ...write("w2", 4, a2, 3), guard: { key: "a", revision: 1 } }),
    watchedEvents,
    /w2: its guard at 3/,
  ],
  "a revision missing from the watch": [good, watchedEvents.slice(1), /reports every revision/],
};

for (const [what, [calls, events, message]] of Object.entries(violations)) {
  test(`detects ${what}`, () => assert.throws(() => checkCalls(calls, events), message));
}
