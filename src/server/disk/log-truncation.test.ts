import assert from "node:assert/strict";
import { test } from "node:test";
import { LogTruncation, type Followers } from "./log-truncation.js";
import type { ConfState } from "../../proto/index.js";

const confState = (...voters: bigint[]): ConfState => ({
  voters,
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
});
/** A fake log up to `lastIndex`, with ten bytes per entry. */
const node = (firstIndex = 1, lastIndex = 0) => ({
  termAt: (index: number) => Math.floor(index / 100),
  prevIndex: firstIndex - 1,
  lastIndex,
  bytesAfter: (index: number) => 10 * (lastIndex - index),
  indexBeforeNewest: (bytes: number, indexMax = Infinity) =>
    Math.min(indexMax, Math.max(firstIndex - 1, lastIndex - Math.floor(bytes / 10))),
});
const noPeers: Followers = { areNone: true, replicatedIndex: 0 };
const withPeers: Followers = { areNone: false, replicatedIndex: 0 };
const allAt = (index: number): Followers => ({ ...withPeers, replicatedIndex: index });

function truncation(start = 0): LogTruncation {
  const options = { snapshotCount: 100, catchupEntries: 30, logBytesMax: 1000 };
  return new LogTruncation(options, { index: start, confState: confState(1n) });
}

test("truncates once snapshot-count entries are flushed, and keeps the catch-up entries in memory", () => {
  const log = truncation();
  assert.equal(log.next(99, node(), withPeers), null);
  assert.deepEqual(log.next(250, node(), withPeers), {
    mark: { index: 250, term: 2, confState: confState(1n) },
    compactIndex: 220,
  });
  assert.equal(log.next(250, node(221), withPeers), null);
  assert.equal(log.next(349, node(221), withPeers), null);
  assert.equal(log.next(350, node(221), withPeers)?.compactIndex, 320);
});

test("truncates a large log early, and keeps only the catch-up entries that fit in a quarter of the byte limit", () => {
  const log = truncation();
  log.appended(1001);
  assert.equal(log.next(100, node(1, 100), withPeers)?.compactIndex, 75);
  assert.equal(log.next(101, node(76, 101), withPeers), null);
});

test("between marks, drops the flushed entries that every member has, except for the newest", () => {
  const log = truncation();
  assert.deepEqual(log.next(90, node(1, 90), allAt(90)), { mark: null, compactIndex: 84 });
  assert.equal(log.next(90, node(85, 90), allAt(90)), null);
  assert.equal(log.next(90, node(1, 90), allAt(40))?.compactIndex, 40, "a member lags");
  assert.equal(log.next(50, node(1, 90), allAt(90))?.compactIndex, 50, "the database lags");
  assert.equal(log.next(90, node(1, 90), allAt(0)), null, "the leader runs etcd");
});

test("a forced truncation removes entries as soon as the store has flushed them", () => {
  const log = truncation();
  log.forceTruncationTo(12);
  assert.equal(log.next(11, node(), withPeers), null);
  assert.equal(log.next(13, node(), withPeers)?.compactIndex, 12);
  assert.equal(log.next(40, node(14), withPeers), null);
  log.forceTruncationTo(13);
  assert.deepEqual(log.next(13, node(), withPeers), { mark: null, compactIndex: 13 }, "the last mark covers it");
});

test("the mark carries the configuration in effect at its index, not a later one", () => {
  const log = truncation();
  log.confChanged(120, confState(1n, 2n));
  log.confChanged(260, confState(1n, 2n, 3n));
  assert.deepEqual(log.next(250, node(), withPeers)?.mark?.confState, confState(1n, 2n));
  assert.deepEqual(log.next(400, node(221), withPeers)?.mark?.confState, confState(1n, 2n, 3n));
});

test("between marks, a single member keeps at most 1,000 flushed entries or 2 MiB in memory", () => {
  const log = new LogTruncation(
    { snapshotCount: 5000, catchupEntries: 30, logBytesMax: 100 << 20 },
    { index: 0, confState: confState(1n) },
  );
  assert.equal(log.next(999, node(), noPeers), null);
  assert.equal(log.next(1000, node(), withPeers), null);
  assert.deepEqual(log.next(1000, node(), noPeers), { mark: null, compactIndex: 1000 });
  assert.equal(log.next(1999, node(1001), noPeers), null);
  log.appended(2 << 20);
  assert.deepEqual(log.next(2000, node(1001), noPeers), { mark: null, compactIndex: 2000 });
  assert.equal(log.next(2001, node(2001), noPeers), null);
  assert.equal(log.next(5000, node(4501), noPeers)?.compactIndex, 5000);
  assert.equal(log.next(10_000, node(5001), withPeers)?.compactIndex, 9970);
  log.appended(3 << 20);
  assert.equal(log.next(10_001, node(10_002), noPeers), null, "there is nothing to compact");
});

test("a single member writes a mark at the byte limit, even if the entries have already left memory", () => {
  const log = truncation();
  log.appended(600);
  log.appended(600);
  assert.equal(log.next(5, node(6), noPeers)?.mark?.index, 5);
});

test("nothing is compacted twice", () => {
  const log = truncation(1000);
  assert.equal(log.next(1100, node(1095), withPeers)?.compactIndex, 1094);
});

const one = confState(1n);
const two = confState(1n, 2n);

test("the log restarts at an installed snapshot, and earlier configuration changes are ignored", () => {
  const truncation = new LogTruncation(
    { snapshotCount: 100, catchupEntries: 30, logBytesMax: 1000 },
    { index: 10, confState: one },
  );
  truncation.installed({ index: 1000, confState: two });
  truncation.confChanged(50, one);
  assert.equal(truncation.next(1000, node(1001), withPeers), null);
  assert.deepEqual(truncation.next(1100, node(1001), withPeers)!.mark, { index: 1100, term: 11, confState: two });
});
