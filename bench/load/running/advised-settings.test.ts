/** A member must start with every setting that a tool advises, also midway through the steps. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { tuningOf } from "./tuning.js";
import { Metrics } from "../../../src/client/index.js";
import { loadConfig } from "../../../src/platform/config/index.js";
import { timingOf, timingSteps, type ClusterState } from "../../../src/tools/doctor/index.js";
import {
  defaultSettings,
  recommendSnapshotCount,
  recommendTiming,
  type Advice,
} from "../../../src/tools/tuning/index.js";

const timings = [
  [1, 5],
  [40, 400],
  [100, 1000],
  [100, 50_000],
  [500, 2500],
  [500, 5000],
  [10_000, 50_000],
].map(([heartbeat, election]) => ({ "heartbeat-interval": heartbeat!, "election-timeout": election! }));
const delaysMs = [0, 0.3, 7.7, 150, 999, 4001, 20_000, 1e6];

const flagsOf = (settings: Readonly<Record<string, number | Advice>>): string[] =>
  Object.entries(settings).map(([flag, each]) => `--${flag}=${typeof each === "number" ? each : each.value}`);

/** The last of two equal flags counts. */
function assertAccepted(...flags: readonly string[]): void {
  assert.doesNotThrow(() => loadConfig(flags, {}), flags.join(" "));
}

test("doctor's steps never lower the timing, and each leaves settings that a member accepts", () => {
  let advised = 0;
  for (const current of timings) {
    const labels = `heartbeat_interval="${current["heartbeat-interval"]}",election_timeout="${current["election-timeout"]}"`;
    // Only the metrics are read.
    const state = { members: [{ metrics: { value: new Metrics(`etcd_ts_raft_settings_info{${labels}} 1`) } }] };
    for (const givenMs of [0, 3, 600_000]) {
      const timing = timingOf(state as unknown as ClusterState, { heartbeatMs: givenMs, electionMs: givenMs });
      const causes = delaysMs.flatMap((ms) => [{ roundTripMs: ms }, { syncMsP99: ms }]);
      for (const delays of [...causes, { unstableElectionMs: timing.highest.electionMs }]) {
        const flags = flagsOf(current);
        for (const [, flag, name, value] of timingSteps(delays, timing).matchAll(/`(--([\w-]+)=(\S+))`/g)) {
          assert.ok(Number(value) > current[name as keyof typeof current], `${flag} after ${labels}`);
          flags.push(flag!);
          assertAccepted(...flags);
          advised++;
        }
      }
    }
  }
  assert.ok(advised > 100);
});

test("a member accepts what the rules derive from the measurements of disk-check", () => {
  for (const syncMs of delaysMs)
    for (const roundTripMs of [undefined, ...delaysMs]) {
      const timing = recommendTiming({ roundTripMs, syncMsP99: syncMs, syncMsMax: syncMs });
      const count = recommendSnapshotCount({ syncMs, writesPerSecond: 10_000 });
      assertAccepted(...flagsOf({ ...timing, "snapshot-count": count }));
    }
});

test("a member accepts the advice of etcd-bench, and the setting that is to be changed first", () => {
  for (const current of timings)
    for (const ms of delaysMs)
      for (const [syncMs, roundTripMs, leaderChanges] of [
        [ms, 0, 0],
        [0, ms, 1],
      ] as const) {
        const { settings, notes } = tuningOf({
          voters: 3,
          unseenVoters: 0,
          hasEtcd: false,
          hasEtcdTs: true,
          settings: { ...defaultSettings, ...current },
          logBytesMax: 256 << 20,
          roundTripMs,
          quorumRoundTripMs: roundTripMs,
          writesPerSecond: 1e5 / (1 + ms),
          entryBytes: 320,
          syncMsMean: syncMs,
          syncMsP99: syncMs,
          syncMsMax: syncMs,
          pauseMsMax: syncMs,
          leaderChanges,
          saturatedSeconds: 20,
          isSaturated: true,
        });
        assertAccepted(...flagsOf(settings));
        const first = /Change (--[\w-]+) on all members first/.exec(notes.join())?.[1];
        if (first !== undefined)
          assertAccepted(...flagsOf(current), ...flagsOf(settings).filter((flag) => flag.startsWith(first)));
      }
});
