import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultSettings } from "../../../src/tools/tuning/index.js";
import { recurringP99Ms, tuningOf, type Evidence, type Tuning } from "./tuning.js";

const tune = (changes: Partial<Evidence>): Tuning =>
  tuningOf({
    voters: 3,
    unseenVoters: 0,
    hasEtcd: false,
    hasEtcdTs: true,
    settings: defaultSettings,
    logBytesMax: 256 << 20,
    roundTripMs: 0.2,
    quorumRoundTripMs: 0.2,
    writesPerSecond: 20_000,
    entryBytes: 320,
    syncMsMean: 0.1,
    syncMsP99: 1,
    syncMsMax: 8,
    pauseMsMax: 50,
    leaderChanges: 0,
    saturatedSeconds: 20,
    isSaturated: true,
    ...changes,
  });
const valuesOf = (changes: Partial<Evidence>): number[] =>
  Object.values(tune(changes).settings).map(({ value }) => value);

test("the advice for a fast cluster more than halves the failover time, and states each effect", () => {
  const { settings } = tune({});
  assert.deepEqual(valuesOf({}), [40, 400, 10_000, 200_000]);
  assert.match(settings["election-timeout"].effect, /about 481 ms \(now 1\.2 s\)/);
  assert.match(tune({}).notes.join(), /Remove --snapshot-catchup-entries before you switch back to etcd/);
  assert.match(settings["snapshot-count"].effect, /hardly matters on etcd-ts.*3\.1 MiB.*restart/);
  assert.match(settings["snapshot-catchup-entries"].effect, /10 s at full load \(now 250 ms\).*61\.0 MiB/);
});

test("timeouts stay at the defaults without a full measurement, and rise after a leader change", () => {
  assert.deepEqual(valuesOf({ isSaturated: false }).slice(0, 2), [100, 1000]);
  assert.deepEqual(valuesOf({ unseenVoters: 1 }).slice(0, 2), [100, 1000]);
  assert.equal(valuesOf({ leaderChanges: 1, settings: { ...defaultSettings, "election-timeout": 700 } })[1], 1400);
  assert.deepEqual(valuesOf({ voters: 1 }), Object.values(defaultSettings));
});

test("the advice for etcd members claims nothing that holds only for etcd-ts", () => {
  const text = JSON.stringify(tune({ hasEtcd: true, hasEtcdTs: false, settings: null }).settings);
  assert.match(text, /with the defaults: 1\.3 s.*which etcd does not limit/);
  assert.doesNotMatch(text, /hardly matters/);
});

test("one stall among few syncs does not count as a slow disk", () => {
  const withStalls = (stalls: number): number =>
    recurringP99Ms({
      count: 50,
      sum: 2 * stalls,
      buckets: [
        [0.001, 50 - stalls],
        [2.048, 50],
      ],
    });
  assert.ok(withStalls(1) <= 1);
  assert.ok(withStalls(20) > 1000);
});

test("a large change of the timing takes two rolling restarts", () => {
  const slow = { ...defaultSettings, "heartbeat-interval": 500, "election-timeout": 5000 };
  assert.doesNotMatch(tune({}).notes.join(), /first/);
  assert.match(tune({ roundTripMs: 450 }).notes.join(), /--election-timeout on all members first/);
  assert.match(tune({ settings: slow }).notes.join(), /--heartbeat-interval on all members first/);
});
