import assert from "node:assert/strict";
import { test } from "node:test";
import { nextContainment, type ContainmentState, type Observations } from "./containment-policy.js";

const open: ContainmentState = { name: "open" };
const warned: ContainmentState = { name: "warned", prefix: "/a/" };
const full: ContainmentState = { name: "full" };
const restricted = { name: "restricted", prefix: "/a/", hasRoomForDeletions: true } as const;
const withoutDeletions = { ...restricted, hasRoomForDeletions: false };
const onlyApplication = { prefix: "/a/", isSeparable: false };

const atQuota: Observations = {
  quotaBytes: 100,
  totalBytes: 100,
  inUseBytes: 100,
  diskFreeBytes: 1000,
  isProvisional: false,
  responsible: { prefix: "/a/", isSeparable: true },
  othersBytes: 0,
};

const table: readonly (readonly [string, ContainmentState, Partial<Observations>, ContainmentState])[] = [
  ["far below the quota", open, { inUseBytes: 79, responsible: null }, open],
  ["near the quota", open, { inUseBytes: 80 }, warned],
  ["just below the quota", warned, { inUseBytes: 99 }, warned],
  ["near the quota with spread growth", warned, { inUseBytes: 99, responsible: null }, open],
  ["the only application near the quota", open, { inUseBytes: 90, responsible: onlyApplication }, warned],
  ["no quota", restricted, { quotaBytes: Infinity, responsible: null }, open],
  ["at the quota", warned, {}, restricted],
  ["a burst far beyond the quota", open, { inUseBytes: 150, totalBytes: 150 }, restricted],
  ["at the quota with spread growth", open, { responsible: null }, full],
  ["the only application at the quota", warned, { responsible: onlyApplication }, full],
  ["at the quota on a small disk", warned, { diskFreeBytes: 49 }, full],
  ["the records leave a doubt", restricted, { responsible: null }, full],
  ["a doubt during a compaction", restricted, { responsible: null, isProvisional: true }, restricted],
  ["a doubt during a compaction", open, { responsible: null, isProvisional: true }, open],
  ["a compaction near the quota", warned, { inUseBytes: 90, responsible: null, isProvisional: true }, warned],
  ["a flood during a compaction", open, { isProvisional: true }, restricted],
  ["some reserve is left", restricted, { inUseBytes: 120, othersBytes: 9 }, restricted],
  ["the reserve is used up", restricted, { inUseBytes: 110, othersBytes: 10 }, full],
  ["the others' puts are compressed", restricted, { inUseBytes: 109, othersBytes: 50 }, restricted],
  ["deletions have doubled the database", restricted, { inUseBytes: 200, totalBytes: 200 }, restricted],
  ["the file is near its limit", restricted, { totalBytes: 276 }, withoutDeletions],
  ["the file is beyond its limit", withoutDeletions, { totalBytes: 301 }, full],
  ["the disk is near its limit", restricted, { diskFreeBytes: 74 }, withoutDeletions],
  ["the disk has room again", withoutDeletions, { diskFreeBytes: 75 }, restricted],
  ["the disk is beyond its limit", restricted, { diskFreeBytes: 49 }, full],
  ["a used reserve is not renewed by a restart", open, { inUseBytes: 110, othersBytes: 10 }, full],
  ["a compaction without a defragmentation", restricted, { inUseBytes: 99, totalBytes: 200 }, warned],
  ["a compaction after the alarm", full, { inUseBytes: 10, responsible: null }, open],
];

for (const [situation, current, seen, expected] of table)
  test(`${situation}: ${current.name} becomes ${expected.name}`, () => {
    assert.deepEqual(nextContainment(current, { ...atQuota, ...seen }), expected);
  });
