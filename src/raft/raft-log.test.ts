import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError, EntryBatch, EntryType } from "../platform/base/index.js";
import { emptyConfState } from "../proto/index.js";
import { batchOf } from "./batches.test-support.js";
import type { RecoveredState } from "./host.js";
import { RaftLog } from "./raft-log.js";

function recover(state: Partial<RecoveredState>): RaftLog {
  const hardState = { term: 2, vote: 0n, commit: 0 };
  const empty = { hardState, prevIndex: 0, prevTerm: 0, entries: [], appliedIndex: 0, confState: emptyConfState };
  return new RaftLog({ ...empty, ...state });
}

const changeAt = (index: number): EntryBatch =>
  EntryBatch.single({ term: 1, index, type: EntryType.ConfChange, data: new Uint8Array(0) });

const take = (log: RaftLog, isAheadOfWal: boolean, bytesMax = Infinity): number | undefined =>
  log.takeCommitted(isAheadOfWal, bytesMax).at(-1)?.lastIndex;

test("inconsistent recovered state is an error that gives the numbers", () => {
  const cases: [Partial<RecoveredState>, RegExp][] = [
    [{ entries: [batchOf(1, 2, [0])] }, /entry 2 follows entry 0/],
    [{ entries: [batchOf(2, 1, [0]), batchOf(1, 2, [0])] }, /from 2 to 1 at entry 2/],
    [{ hardState: { term: 1, vote: 0n, commit: 1 } }, /commit index 1 .* ends at 0/],
    [{ appliedIndex: 1 }, /applied index 1 .* ends at 0/],
    [{ prevIndex: 5, appliedIndex: 4 }, /applied index 4 .* starts after 5/],
  ];
  for (const [state, message] of cases) assert.throws(() => recover(state), { name: "RaftStateError", message });
});

test("recovery raises the commit index, and finds the unapplied changes", () => {
  const log = recover({ entries: [changeAt(1), changeAt(2)], appliedIndex: 1 });
  assert.deepEqual([log.commitIndex, log.hasPendingChange, log.hasCommittedChange], [1, true, false]);
  assert.throws(() => log.truncateFrom(1), AssertionError);
  log.truncateFrom(2);
  assert.deepEqual([log.durableIndex, log.hasPendingChange], [1, false]);
});

test("entries are taken ahead of the WAL only on request, and never a change", () => {
  const log = recover({ entries: [batchOf(1, 1, [0])] });
  for (const batch of [batchOf(1, 2, [0]), changeAt(3), batchOf(1, 4, [0])]) log.append(batch);
  log.commit(4);
  assert.deepEqual([take(log, false), take(log, true), take(log, true)], [1, 2, undefined]);
  log.markDurable(3);
  assert.equal(take(log, true), 4);

  log.markApplied(4);
  assert.equal(log.appliedIndex, 2);
  assert.equal(log.markChangeApplied(3), true);
  assert.equal(log.appliedIndex, 4);
});

test("the limit on entries being applied admits one of any size", () => {
  const log = recover({ entries: [batchOf(1, 1, [50, 4, 4, 4])] });
  log.commit(4);
  assert.deepEqual([take(log, false, 10), take(log, false, 10)], [1, undefined]);
  log.markApplied(1);
  assert.equal(take(log, false, 10), 3);
});

test("nothing after a snapshot is taken until it is durable (§5.1)", () => {
  const log = recover({ entries: [batchOf(1, 1, [0]), changeAt(2)], appliedIndex: 1 });
  log.replaceWithSnapshot({ index: 9, term: 2 });
  log.append(batchOf(2, 10, [0]));
  log.commit(10);
  assert.deepEqual([log.durableIndex, log.appliedIndex, take(log, true)], [1, 9, undefined]);
  assert.equal(log.markChangeApplied(2), false);
  log.markDurable(9);
  assert.equal(take(log, true), 10);
});
