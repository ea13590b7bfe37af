import assert from "node:assert/strict";
import { test } from "node:test";
import { nextContainment, type ContainmentState, type Observations } from "./containment-policy.js";

const open: ContainmentState = { name: "open" };
const warned: ContainmentState = { name: "warned", prefix: "/a/" };
const full: ContainmentState = { name: "full" };
const restricted = {
  name: "restricted",
  restriction: { prefix: "/a/", revision: 7 },
  hasRoomForDeletions: true,
} as const;
const withoutDeletions = { ...restricted, hasRoomForDeletions: false };
const onlyApplication = { prefix: "/a/", isSeparable: false };

const atQuota: Observations = {
  quotaBytes: 100,
  totalBytes: 100,
  inUseBytes: 100,
  diskFreeBytes: 1000,
  revision: 7,
  responsible: { prefix: "/a/", isSeparable: true },
  othersBytes: 0,
};

const table: readonly (readonly [string, ContainmentState, Partial<Observations>, ContainmentState])[] = [
  ["far below the quota", open, { inUseBytes: 79 }, open],
  ["near the quota", open, { inUseBytes: 80 }, warned],
  ["just below the quota", warned, { inUseBytes: 99 }, warned],
  ["near the quota with spread growth", warned, { inUseBytes: 99, responsible: null }, open],
  ["the only application near the quota", open, { inUseBytes: 90, responsible: onlyApplication }, warned],
  ["no quota", restricted, { quotaBytes: Infinity }, open],
  ["at the quota", warned, {}, restricted],
  ["a burst far beyond the quota", open, { inUseBytes: 150, totalBytes: 150 }, restricted],
  ["at the quota with spread growth", open, { responsible: null }, full],
  ["the only application at the quota", warned, { responsible: onlyApplication }, full],
  ["at the quota on a small disk", warned, { diskFreeBytes: 49 }, full],
  ["the newest data is now that of others", restricted, { responsible: null, revision: 9 }, restricted],
  ["some reserve is left", restricted, { inUseBytes: 120, othersBytes: 9 }, restricted],
  ["the reserve is used up", restricted, { inUseBytes: 110, othersBytes: 10 }, full],
  ["others have only replaced their values", restricted, { inUseBytes: 109, othersBytes: 50 }, restricted],
  ["deletions have doubled the database", restricted, { inUseBytes: 200, totalBytes: 200 }, restricted],
  ["the file is near its limit", restricted, { totalBytes: 276 }, withoutDeletions],
  ["the file is beyond its limit", withoutDeletions, { totalBytes: 301 }, full],
  ["the disk is near its limit", restricted, { diskFreeBytes: 74 }, withoutDeletions],
  ["the disk has room again", withoutDeletions, { diskFreeBytes: 75 }, restricted],
  ["the disk is beyond its limit", restricted, { diskFreeBytes: 49 }, full],
  ["a used reserve is not granted again", full, { inUseBytes: 110 }, full],
  ["a compaction without a defragmentation", restricted, { inUseBytes: 99, totalBytes: 200 }, warned],
  ["a compaction after the alarm", full, { inUseBytes: 10 }, open],
];

for (const [situation, current, seen, expected] of table)
  test(`${situation}: ${current.name} becomes ${expected.name}`, () => {
    assert.deepEqual(nextContainment(current, { ...atQuota, ...seen }), expected);
  });
