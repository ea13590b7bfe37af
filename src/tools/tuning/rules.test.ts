import assert from "node:assert/strict";
import { test } from "node:test";
import { catchUpEntriesKept, recommendCatchUpEntries, recommendSnapshotCount, retainedBytes } from "./retention.js";
import { defaultSettings } from "./settings.js";
import { failoverMs, recommendTiming } from "./timing.js";

const nvme = { roundTripMs: 0.2, syncMsP99: 0.5, syncMsMax: 3 };
const saturated = { isSaturated: true, pauseMsMax: 40 };

for (const [title, delays, heartbeatMs, electionMs, reason] of [
  ["a fast cluster without a load test", {}, 100, 1000, /The default/],
  ["a fast cluster", saturated, 40, 400, /lost packet/],
  ["a round trip of 62 ms", { ...saturated, roundTripMs: 62 }, 70, 700, /10 heartbeat/],
  ["a round trip of 150 ms", { roundTripMs: 150 }, 200, 2000, /10 heartbeat/],
  ["a round trip of a minute", { roundTripMs: 60_000 }, 5000, 50_000, /10 heartbeat/],
  ["pauses", { ...saturated, pauseMsMax: 250 }, 80, 800, /pause in writes \(250 ms\)/],
  ["a disk with stalls", { ...saturated, syncMsMax: 830 }, 100, 2500, /WAL sync \(830 ms\)/],
  ["a disk that is always slow", { syncMsP99: 300, syncMsMax: 400 }, 300, 3000, /10 heartbeat/],
  ["a disk that hangs", { syncMsMax: 20_000 }, 100, 50_000, /expect leader changes/],
  ["a leader change", { ...saturated, unstableElectionMs: 1000 }, 100, 2000, /leader changed/],
] as const) {
  test(`timing for ${title}`, () => {
    const { "heartbeat-interval": heartbeat, "election-timeout": election } = recommendTiming({ ...nvme, ...delays });
    assert.deepEqual([heartbeat.value, election.value], [heartbeatMs, electionMs]);
    assert.match(election.reason, reason);
  });
}

test("a failover takes the timeout, the first follower's turn and three round trips", () => {
  const cluster = { voters: 5, hasEtcd: false, roundTripMs: 59, syncMsMean: 1 };
  const settings = { "heartbeat-interval": 100, "election-timeout": 2000 };
  assert.equal(failoverMs(settings, cluster), 2380);
  assert.equal(failoverMs(settings, { ...cluster, hasEtcd: true }), 2580);
});

test("the snapshot count keeps truncations within 1% of the WAL's time, up to 100,000", () => {
  const counts = [9, 25, 500].map((syncMs) => recommendSnapshotCount({ syncMs, writesPerSecond: 10_000 }).value);
  assert.deepEqual(counts, [10_000, 30_000, 100_000]);
});

const load = { writesPerSecond: 8000, entryBytes: 320, logBytesMax: 256 << 20, hasEtcd: false };

test("the catch-up entries cover ten seconds, as far as they fit in memory", () => {
  const changes = [{}, { writesPerSecond: 1e5 }, { logBytesMax: 16 << 20 }, { hasEtcd: true }, { entryBytes: 2e5 }];
  const values = changes.map((change) => recommendCatchUpEntries({ ...load, ...change }).value);
  assert.deepEqual(values, [80_000, 205_000, 10_000, 15_000, 5000]);
});

test("large entries are limited by their size, except in the memory of etcd members", () => {
  const large = { ...load, entryBytes: 1 << 20 };
  assert.deepEqual([catchUpEntriesKept(defaultSettings, load), catchUpEntriesKept(defaultSettings, large)], [5000, 64]);
  assert.deepEqual(
    [retainedBytes(1000, large), retainedBytes(1000, { ...large, hasEtcd: true })],
    [256 << 20, 1000 << 20],
  );
});
