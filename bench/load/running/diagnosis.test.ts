import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultSettings } from "../../../src/tools/tuning/index.js";
import type { Histogram } from "../metrics.js";
import type { MemberReading } from "./monitor.js";
import { roomOf } from "./space.js";
import { budgetsOf, latencyBottleneck, throughputBottleneck } from "./diagnosis.js";

/** Returns a histogram of `count` observations with the same duration. */
const uniformHistogram = (count: number, seconds: number): Histogram => ({
  count,
  sum: count * seconds,
  buckets: [
    [seconds, count],
    [Number.POSITIVE_INFINITY, count],
  ],
});

const reading = (host: string, overrides: Partial<MemberReading>): MemberReading => ({
  member: {
    name: host,
    host,
    port: 1,
    id: host,
    isSecure: false,
    serverName: "",
    isLeader: false,
    version: "3.7.4",
    dbBytes: 0,
    term: 1,
    usedBytes: 0,
    quotaBytes: 0,
  },
  seconds: 10,
  fsyncs: uniformHistogram(1000, 0.001),
  walWrites: uniformHistogram(0, 0),
  commits: uniformHistogram(100, 0.01),
  roundTrips: uniformHistogram(3, 0.0005),
  cpuSeconds: 5,
  cores: 4,
  leaderChanges: 0,
  ...overrides,
});

test("evaluates each budget on the slowest member, and omits those without measurements", () => {
  const slow = reading("b", { commits: uniformHistogram(10, 0.05), roundTrips: uniformHistogram(0, 0) });
  const budgets = budgetsOf([reading("a", { roundTrips: uniformHistogram(0, 0) }), slow], Number.NaN, null);
  assert.deepEqual(
    budgets.map(({ what, met }) => [what.split(",")[0], met]),
    [
      ["backend commit", false],
      ["leader changes during the load", true],
    ],
  );
});

test("limits round trips to the members' heartbeat interval, and assumes the default if that is unknown", () => {
  const far = [reading("a", { roundTrips: uniformHistogram(3, 0.3) })];
  const budgets = [{ ...defaultSettings, "heartbeat-interval": 500 }, null].map((settings) => {
    const { max, met, isAssumed } = budgetsOf(far, Number.NaN, settings).find(({ what }) => what.startsWith("peer"))!;
    return { max, met, isAssumed };
  });
  assert.deepEqual(budgets, [
    { max: 500, met: true, isAssumed: false },
    { max: 100, met: false, isAssumed: true },
  ]);
});

test("attributes the latency of a single put to a quorum's disks, the network or the CPU", () => {
  const members = [reading("a", {}), reading("b", {}), reading("c", { fsyncs: uniformHistogram(9, 1) })];
  assert.deepEqual(latencyBottleneck(members, { putMeanMs: 1.75, roundTripMs: 0.5 }), {
    limit: "disk",
    parts: { disk: 1, network: 0.5, CPU: 0.25 },
  });
  assert.equal(latencyBottleneck(members, { putMeanMs: 9, roundTripMs: 0.5 }).limit, "CPU");
  assert.equal(latencyBottleneck(members, { putMeanMs: 22, roundTripMs: 20 }).limit, "network");
});

test("attributes the throughput limit to a busy resource, or else to the network or other processes", () => {
  const calm = { generatorShare: 0.1, putMeanMs: 2, roundTripMs: 0.5 };
  const apart = ["a", "b", "c"].map((host) => reading(host, { cpuSeconds: 10 }));
  assert.equal(throughputBottleneck(apart, calm).limit, "network");
  assert.equal(throughputBottleneck(apart, { ...calm, generatorShare: 0.95 }).limit, "load generator");
  assert.equal(throughputBottleneck(apart, { ...calm, putMeanMs: 100 }).limit, "other work on the members' machines");
  const together = apart.map((each) => ({ ...each, member: { ...each.member, host: "a" } }));
  assert.equal(throughputBottleneck(together, calm).limit, "CPU");
  assert.equal(throughputBottleneck([reading("a", { fsyncs: uniformHistogram(1000, 0.009) })], calm).limit, "disk");
});

test("free pages count as room for the load, unless the file is close to the quota", () => {
  assert.equal(roomOf({ dbBytes: 700, usedBytes: 700, quotaBytes: 1000 }), 0);
  assert.equal(roomOf({ dbBytes: 700, usedBytes: 100, quotaBytes: 1000 }), 500);
  assert.equal(roomOf({ dbBytes: 950, usedBytes: 100, quotaBytes: 1000 }), 0);
});
