/**
 * The rules of docs/tuning.md, from which `etcdutl disk-check`, `etcdctl doctor` and `etcd-bench --tune` derive their
 * verdicts and advice. Each passes what it has measured.
 *
 * Thread: the caller's. All functions are pure.
 *
 * Invariant: a member accepts every combination of values that the rules return.
 *
 *   const timing = recommendTiming({ roundTripMs: 60, syncMsP99: 2, syncMsMax: 16, pauseMsMax: 90 });
 *   const { value, reason } = timing["election-timeout"];
 */
export {
  diskVerdictOf,
  diskVerdictTexts,
  p99SamplesMin,
  syncBudgetMs,
  syncCountsOf,
  tailSamplesMin,
  worstDiskVerdict,
  type SyncCounts,
} from "./disk.js";
export {
  catchUpEntriesKept,
  recommendCatchUpEntries,
  recommendSnapshotCount,
  retainedBytes,
  type RaftLogLoad,
} from "./retention.js";
export { defaultSettings, timeText, type Advice, type RaftSettings } from "./settings.js";
export { electionMsMax, failoverMs, heartbeatMsMax, heartbeatsPerElectionMin, recommendTiming } from "./timing.js";
