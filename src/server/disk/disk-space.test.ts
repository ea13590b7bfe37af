import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { EntryBatch } from "../../platform/base/index.js";
import { DiskSpace } from "./disk-space.js";

const mib = 1 << 20;

/** A volume large enough for the full reserve of 192 MiB. */
const volumeBytes = 4096 * mib;

function createHarness(free: number | Error) {
  const changes: boolean[] = [];
  const failures: unknown[] = [];
  const reports = { n: 0 };
  const queries = { n: 0 };
  const state = { free, volumeBytes, flushedIndex: 0 };
  const space = new DiskSpace({
    querySpace: async () => {
      queries.n++;
      if (state.free instanceof Error) throw state.free;
      return { freeBytes: state.free, volumeBytes: state.volumeBytes };
    },
    flushedIndex: () => state.flushedIndex,
    failed: (error) => failures.push(error),
  });
  space.onPoll((low) => {
    if (low !== (changes.at(-1) ?? false)) changes.push(low);
    reports.n++;
  });
  return { space, state, changes, failures, reports, queries };
}

test("rejects writes before the reserve is used, and accepts them again above a higher threshold", async () => {
  const { space, state, changes, reports } = createHarness(192 * mib);
  await space.poll();
  assert.deepEqual(changes, []);
  state.free = 192 * mib - 1;
  await space.poll();
  await space.poll();
  assert.deepEqual(changes, [true]);
  assert.equal(reports.n, 3, "the listener is called at every poll");
  state.free = 255 * mib;
  await space.poll();
  assert.deepEqual(changes, [true]);
  state.free = 256 * mib;
  await space.poll();
  assert.deepEqual(changes, [true, false]);
});

test("either shortage raises the alarm, and it clears only when both have ended", async () => {
  const { space, state, changes } = createHarness(0);
  space.setWalLow(true);
  await space.poll();
  space.setWalLow(false);
  assert.deepEqual(changes, [true]);
  state.free = 1024 * mib;
  await space.poll();
  assert.deepEqual(changes, [true, false]);
});

test("a failed poll changes nothing, and a hung disk is queried only once", async () => {
  const { space, state, changes, failures } = createHarness(0);
  await space.poll();
  state.free = new Error("EIO");
  await space.poll();
  assert.deepEqual([changes, failures.length], [[true], 1]);
  let queries = 0;
  const hanging = new DiskSpace({
    querySpace: () => {
      queries++;
      return new Promise(() => {});
    },
    flushedIndex: () => 0,
    failed: () => assert.fail(),
  });
  hanging.onPoll(() => assert.fail());
  void hanging.poll();
  void hanging.poll();
  assert.equal(queries, 1);
});

test("on a small volume the reserve is a fraction of its size, and grows with the volume", async () => {
  const { space, state, changes } = createHarness(50 * mib);
  state.volumeBytes = 100 * mib;
  await space.poll();
  assert.deepEqual(changes, [], "half of the volume is free");
  state.free = 9 * mib;
  await space.poll();
  assert.deepEqual(changes, [true]);
  state.free = 13 * mib;
  await space.poll();
  assert.deepEqual(changes, [true, false]);
  state.volumeBytes = volumeBytes;
  await space.poll();
  assert.deepEqual(changes, [true, false, true]);
});

/** Returns a batch with one entry of the given size. */
const entry = (index: number, bytes: number): EntryBatch =>
  new EntryBatch({
    term: 1,
    firstIndex: index,
    types: new Uint8Array(1),
    ends: Uint32Array.of(bytes),
    bytes: new Uint8Array(bytes),
  });

test("in-flight bytes count twice, for the WAL and the database, until the database has flushed them", async () => {
  const { space, state, changes, queries } = createHarness(50 * mib);
  state.volumeBytes = 100 * mib;
  await space.poll();
  for (let index = 1; index <= 20; index++) {
    assert.equal(space.admitWrite(mib), true, `entry ${index}`);
    space.appended(entry(index, mib));
  }
  assert.equal(queries.n, 2, "the disk is polled again before the next timed poll");
  // 50 MiB minus twice 21 MiB is below the reserve of 9.4 MiB.
  assert.equal(space.admitWrite(mib), false);
  assert.deepEqual(changes, [true]);
  // Let the in-flight poll finish first.
  await nextTurn();
  state.flushedIndex = 10;
  await space.poll();
  assert.deepEqual(changes, [true, false]);
  assert.equal(space.admitWrite(mib), true);
});

test("requests that never reach the WAL reserve space only briefly", async () => {
  const { space, changes } = createHarness(1024 * mib);
  for (let i = 0; i < 500; i++) {
    space.admitWrite(mib);
    await space.poll();
  }
  assert.deepEqual(changes, []);
});
