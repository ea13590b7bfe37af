import assert from "node:assert/strict";
import { test } from "node:test";
import type { History } from "../../backup/index.js";
import { gapsAfter } from "./replay-events.js";

const at = (index: number) => ({ name: "", index, revision: index, timeMs: index });
const log = (firstIndex: number, index: number) => ({ ...at(index), firstIndex });

test("a gap reaches from the last replayable revision to the next snapshot, or to an unknown end", () => {
  const history: History = {
    id: "20261220T081735.123Z-5f0c9a71d2e4b836",
    directories: [],
    head: null,
    isHeadCorrupt: false,
    marks: [],
    snapshots: [at(1), at(30)],
    logs: [log(2, 10), log(21, 40)],
  };
  assert.deepEqual(gapsAfter(history, 0), [{ first: 11, last: 30 }]);
  assert.deepEqual(gapsAfter(history, 30), []);
  assert.deepEqual(gapsAfter({ ...history, logs: history.logs.toSpliced(1, 0, log(11, 20)) }, 0), []);
  assert.deepEqual(gapsAfter({ ...history, isHeadCorrupt: true }, 30), [{ first: 41, last: null }]);
});
