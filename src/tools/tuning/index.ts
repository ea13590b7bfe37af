/**
 * The rules of docs/tuning.md, from which `etcdutl disk-check`, `etcdctl doctor` and `etcd-bench --tune` derive their
 * advice. Each passes what it has measured.
 *
 * Thread: the caller's. All functions are pure.
 *
 * Invariant: a member accepts every combination of values that the rules return.
 *
 *   const timing = recommendTiming({ roundTripMs: 60, syncMsP99: 2, syncMsMax: 16, pauseMsMax: 90 });
 *   const { value, reason } = timing["election-timeout"];
 */
export {
  catchUpEntriesKept,
  recommendCatchUpEntries,
  recommendSnapshotCount,
  retainedBytes,
  type RaftLogLoad,
} from "./retention.js";
export { defaultSettings, syncBudgetMs, timeText, type Advice, type RaftSettings } from "./settings.js";
export { failoverMs, heartbeatMsMax, recommendTiming } from "./timing.js";
