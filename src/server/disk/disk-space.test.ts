import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { EntryBatch } from "../../platform/base/index.js";
import { DiskSpace } from "./disk-space.js";
import { FakeDisk } from "./fake-disk.test-support.js";

const mib = 1 << 20;

/** Returns a batch with one entry of the given size. */
const entry = (index: number, bytes: number): EntryBatch =>
  new EntryBatch({
    term: 1,
    firstIndex: index,
    types: new Uint8Array(1),
    ends: Uint32Array.of(bytes),
    bytes: new Uint8Array(bytes),
  });

test("the reserve keeps the member writing after another program has taken all free space", async () => {
  const disk = new FakeDisk(1024 * mib);
  await disk.space.poll();
  assert.equal(disk.reservedBytes, 64 * mib);
  disk.freeBytes = 0;
  await disk.space.poll();
  assert.equal(disk.space.admitWrite(mib), true);
});

test("the reserve takes at most half of the space, and grows with the entries in flight", async () => {
  const disk = new FakeDisk(40 * mib);
  for (let i = 0; i < 3; i++) await disk.space.poll();
  assert.deepEqual([disk.reservedBytes, disk.freeBytes], [20 * mib, 20 * mib]);
  disk.freeBytes = 1024 * mib;
  disk.space.appended(entry(1, 10 * mib));
  await nextTurn();
  assert.equal(disk.reservedBytes, 84 * mib);
});

for (const [canReserve, lowBytes, name] of [
  [true, 16 * mib, "the disk is low below 16 MiB, and until 32 MiB are back"],
  [false, 84 * mib, "without a reserve, the disk is low as soon as the WAL's next segment could take the last 16 MiB"],
] as const)
  test(name, async () => {
    const disk = Object.assign(new FakeDisk(0), { canReserve });
    const resumeBytes = lowBytes + (canReserve ? 16 : 20) * mib;
    const states: boolean[] = [];
    disk.space.onPoll((isLow) => states.push(isLow));
    for (const bytes of [lowBytes, lowBytes - 1, resumeBytes - 1, resumeBytes]) {
      disk.freeBytes = bytes - disk.reservedBytes;
      await disk.space.poll();
    }
    assert.deepEqual(states, [false, true, true, false]);
  });

test("requests that wait for a leader count until they are appended", async () => {
  const { space } = new FakeDisk(64 * mib);
  await space.poll();
  let heldBytes = 0;
  for (; heldBytes < 64 * mib && space.admitWrite(mib, heldBytes); heldBytes += mib) await space.poll();
  assert.equal(heldBytes, 24 * mib);
});

test("free space does not count if a disk quota keeps the member from allocating it", async () => {
  const disk = new FakeDisk(1024 * mib);
  disk.reserve = () => Promise.resolve(false);
  await disk.space.poll();
  assert.equal(disk.space.isLow, true);
});

test("entries count twice until the database has flushed them, and a peer's may use part of the floor", async () => {
  const disk = new FakeDisk(36 * mib);
  const { space } = disk;
  await space.poll();
  let index = 0;
  while (space.admitWrite(mib)) space.appended(entry(++index, mib));
  assert.deepEqual([index, space.isLow], [10, true]);
  while (space.admitEntries([entry(0, mib)])) space.appended(entry(++index, mib));
  assert.equal(index, 16);
  await nextTurn();
  disk.flushedIndex = 16;
  await space.poll();
  assert.equal(space.admitWrite(mib), true);
});

test("without space for a segment, the disk is low only once the WAL's own segments are nearly used up", async () => {
  const disk = new FakeDisk(1024 * mib);
  await disk.space.poll();
  disk.walRoom = { pendingBytes: 0, currentBytes: 4 * mib, spareBytes: 0, releasableIndex: 7 };
  assert.equal(disk.space.walReleaseIndex, Infinity);
  disk.freeBytes = 0;
  await disk.space.poll();
  assert.deepEqual([disk.space.admitWrite(mib), disk.space.walReleaseIndex], [true, 7]);
  assert.equal(disk.space.admitWrite(2 * mib), false);
  assert.deepEqual(
    [disk.space.admitEntries([entry(0, 2 * mib)]), disk.space.admitEntries([entry(0, mib)])],
    [true, false],
  );
});

test("requests that never reach the WAL reserve space only briefly", async () => {
  const { space } = new FakeDisk(100 * mib);
  for (let i = 0; i < 500; i++) {
    assert.equal(space.admitWrite(mib), true);
    await space.poll();
  }
});

test("a failed poll changes nothing, and a hung disk is queried only once", async () => {
  const disk = new FakeDisk(0);
  const failures: unknown[] = [];
  const space = new DiskSpace({ volumes: disk, wal: disk, progress: disk, failed: (error) => failures.push(error) });
  await space.poll();
  disk.usage = () => Promise.reject(new Error("EIO"));
  await space.poll();
  assert.deepEqual([space.isLow, failures.length], [true, 1]);
  let queries = 0;
  disk.usage = () => new Promise(() => void queries++);
  void space.poll();
  void space.poll();
  assert.equal(queries, 1);
});

test("free pages are space, but only while every entry in flight fits their runs", async () => {
  const disk = Object.assign(new FakeDisk(0), { reusable: [100 * mib, 50 * mib] });
  const { space } = disk;
  await space.poll();
  assert.deepEqual([space.admitWrite(8000), space.admitWrite(9000)], [true, false]);
  await space.poll();
  assert.equal(space.isLow, false);
  space.appended(entry(1, 9000));
  for (let i = 0; i < 3; i++) await space.poll();
  assert.equal(space.isLow, true);
  disk.flushedIndex = 1;
  await space.poll();
  assert.equal(space.isLow, false);
});

test("entries that a new leader has replaced stop counting", async () => {
  const disk = new FakeDisk(36 * mib);
  await disk.space.poll();
  for (let index = 1; index <= 15; index++) disk.space.appended(entry(index, mib));
  disk.space.appended(entry(1, 0));
  await nextTurn();
  disk.flushedIndex = 1;
  await disk.space.poll();
  assert.equal(disk.space.isLow, false);
});

test("tombstones count until they are flushed, and leave space for a compaction", async () => {
  const disk = new FakeDisk(101 * mib);
  const admit = (): boolean => disk.space.admitTombstones(50 * mib);
  await disk.space.poll();
  assert.deepEqual([admit(), admit()], [true, false]);
  disk.space.appended(entry(1, 10));
  for (const flushedIndex of [0, 1]) {
    disk.flushedIndex = flushedIndex;
    await disk.space.poll();
    assert.equal(admit(), flushedIndex === 1);
  }
});

test("the WAL keeps entries for followers in at most half of the space, and not on a nearly full disk", async () => {
  const disk = new FakeDisk(0);
  const canKeep = async (heldMib: number, freeMib: number): Promise<boolean> => {
    disk.heldBytes = heldMib * 2 ** 20;
    await disk.leave(freeMib * 2 ** 20);
    return disk.space.canKeepEntries;
  };
  const results = [await canKeep(9000, 10_000), await canKeep(10_000, 9000), await canKeep(64, 250)];
  assert.deepEqual(results, [true, false, false]);
});
