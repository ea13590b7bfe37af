/** Tests the policy for a sick member as a table. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { nextHealth, type Health, type Observations } from "./health.js";

const sound: Observations = {
  storage: null,
  storageFor: 0,
  isOutOfMemory: false,
  cutOffFor: 0,
  laggingFor: 0,
  frozenFor: 0,
  outOfSpaceFor: 0,
  peers: "working",
  peersWorkingFor: 60,
  isBypassed: false,
  isDrained: false,
  mayWithdraw: true,
  mayWithdrawIsolated: false,
};
const stalled = { storage: "wal-stalled", storageFor: 60 } as const;
const isolated = { peers: "silent", mayWithdrawIsolated: true } as const;

const textOf = (health: Health): string => Object.values(health).join(" ");

/** Each row has the observations, and the next state of a serving member and of a withdrawn one. */
const table: readonly (readonly [Partial<Observations>, string, string?])[] = [
  [{}, "serving"],
  [stalled, "degraded wal-stalled"],
  [{ storage: "disk-full", storageFor: 60 }, "degraded disk-full"],
  [{ storage: "disk-full", storageFor: 3, isBypassed: true }, "degraded disk-full"],
  [{ storage: "disk-full", outOfSpaceFor: 0.1 }, "degraded disk-full"],
  [{ storage: "disk-full", outOfSpaceFor: 0.2 }, "offline disk-full"],
  [{ outOfSpaceFor: 1, peers: "silent", mayWithdraw: false, isDrained: true }, "offline disk-full"],
  [{ ...stalled, laggingFor: 0.5 }, "degraded wal-stalled"],
  [{ ...stalled, isOutOfMemory: true }, "degraded wal-stalled"],
  [{ ...stalled, isOutOfMemory: true, laggingFor: 0.1 }, "withdrawn wal-stalled"],
  [{ ...stalled, isOutOfMemory: true, storageFor: 2, laggingFor: 0.5 }, "degraded wal-stalled"],
  [{ ...stalled, laggingFor: 7, frozenFor: 7 }, "stale wal-stalled"],
  [{ ...stalled, laggingFor: 7, frozenFor: 7, peers: "failing" }, "degraded wal-stalled"],
  [{ ...stalled, laggingFor: 7, frozenFor: 7, mayWithdraw: false }, "degraded wal-stalled"],
  [{ laggingFor: 0.9 }, "serving"],
  [{ laggingFor: 2.9 }, "serving", "withdrawn lagging"],
  [{ laggingFor: 60, storage: "slow-disk" }, "withdrawn lagging"],
  [{ cutOffFor: 2.9 }, "serving", "withdrawn cut-off"],
  [{ cutOffFor: 3 }, "withdrawn cut-off"],
  [{ cutOffFor: 7 }, "stale cut-off"],
  [{ cutOffFor: 60, peersWorkingFor: 0.5 }, "serving"],
  [{ cutOffFor: 60, peers: "silent" }, "serving"],
  [{ ...isolated, cutOffFor: 3 }, "withdrawn isolated"],
  [{ ...isolated, laggingFor: 7, frozenFor: 7 }, "stale isolated"],
  [{ ...isolated, cutOffFor: 60, peers: "failing" }, "serving"],
  [{ ...stalled, isDrained: true }, "drained drained"],
  [{ isDrained: true, cutOffFor: 7 }, "stale cut-off"],
];

for (const [seen, fromServing, fromWithdrawn = fromServing] of table) {
  test(`${JSON.stringify(seen)} leads to ${fromServing}`, () => {
    assert.equal(textOf(nextHealth({ state: "serving" }, { ...sound, ...seen })), fromServing);
    assert.equal(textOf(nextHealth({ state: "withdrawn", reason: "lagging" }, { ...sound, ...seen })), fromWithdrawn);
  });
}

for (const [seen, expected] of [
  [{}, "serving"],
  [{ outOfSpaceFor: 0.1 }, "offline disk-full"],
  [{ laggingFor: 1 }, "offline disk-full"],
  [{ cutOffFor: 1, peers: "silent" }, "offline disk-full"],
  [{ storage: "disk-full", isBypassed: true }, "offline disk-full"],
  [{ storage: "disk-full" }, "degraded disk-full"],
] as const) {
  test(`${JSON.stringify(seen)} leads an offline member to ${expected}`, () => {
    assert.equal(textOf(nextHealth({ state: "offline", reason: "disk-full" }, { ...sound, ...seen })), expected);
  });
}
