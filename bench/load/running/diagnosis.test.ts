import assert from "node:assert/strict";
import { test } from "node:test";
import type { Histogram } from "../metrics.js";
import { isNearlyFull, type MemberReading } from "./monitor.js";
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
    quotaBytes: 0,
  },
  seconds: 10,
  fsyncs: uniformHistogram(1000, 0.001),
  commits: uniformHistogram(100, 0.01),
  roundTrips: uniformHistogram(3, 0.0005),
  cpuSeconds: 5,
  cores: 4,
  leaderChanges: 0,
  ...overrides,
});

test("evaluates each budget on the slowest member, and omits those without measurements", () => {
  const slow = reading("b", { fsyncs: uniformHistogram(10, 0.05), roundTrips: uniformHistogram(0, 0) });
  const budgets = budgetsOf([reading("a", { roundTrips: uniformHistogram(0, 0) }), slow], Number.NaN);
  assert.deepEqual(
    budgets.map(({ what, met }) => [what.split(",")[0], met]),
    [
      ["WAL fsync", false],
      ["backend commit", true],
      ["leader changes during the load", true],
    ],
  );
});

test("attributes the latency of a single put to a quorum's disks, the network or the CPU", () => {
  const members = [reading("a", {}), reading("b", {}), reading("c", { fsyncs: uniformHistogram(9, 1) })];
  assert.deepEqual(latencyBottleneck(members, 1.75), { limit: "disk", parts: { disk: 1, network: 0.5, CPU: 0.25 } });
  assert.equal(latencyBottleneck(members, 9).limit, "CPU");
  const far = members.map((each) => ({ ...each, roundTrips: uniformHistogram(3, 0.02) }));
  assert.equal(latencyBottleneck(far, 22).limit, "network");
});

test("attributes the throughput limit to a busy resource, or else to the network or other processes", () => {
  const calm = { generatorShare: 0.1, putMeanMs: 2 };
  const apart = ["a", "b", "c"].map((host) => reading(host, { cpuSeconds: 10 }));
  assert.equal(throughputBottleneck(apart, calm).limit, "network");
  assert.equal(throughputBottleneck(apart, { ...calm, generatorShare: 0.95 }).limit, "load generator");
  assert.equal(throughputBottleneck(apart, { ...calm, putMeanMs: 100 }).limit, "other work on the members' machines");
  const together = apart.map((each) => ({ ...each, member: { ...each.member, host: "a" } }));
  assert.equal(throughputBottleneck(together, calm).limit, "CPU");
  assert.equal(throughputBottleneck([reading("a", { fsyncs: uniformHistogram(1000, 0.009) })], calm).limit, "disk");
});

test("detects a database that is close to its quota", () => {
  assert.equal(isNearlyFull({ dbBytes: 700, quotaBytes: 1000 }), true);
  assert.equal(isNearlyFull({ dbBytes: 2 ** 30, quotaBytes: 0 }), false);
});
