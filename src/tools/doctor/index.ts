/**
 * Diagnoses a cluster of etcd-ts or etcd members, for `etcdctl doctor` and the console. `collectState` does all the
 * I/O and returns plain data. `diagnose` is a pure function of that data. The limits at which a check reports a
 * finding are named constants next to that check.
 *
 * Thread: the caller's.
 *
 * Invariants: no key, alarm or setting is changed. Only the given endpoints and the URLs in the member list are
 * contacted. Every step has a time limit. A check that lacks data for a member is never reported as passed.
 * Advice that discards data begins with a snapshot, and says what is lost (safeguards.ts).
 *
 *   const state = await collectState({ client: { endpoints, tls, user }, timeoutMs: 5000 });
 *   const results = diagnose(state, { heartbeatMs: 0, electionMs: 0 }); // with the members' own timing
 *
 *   // For frequent refreshes, omit the steps that read the whole database.
 *   await collectState({ client, timeoutMs: 2000, hashes: false, prefixes: false, deletions: false });
 */
export { collectState } from "./collect.js";
export { checkNames, diagnose, type CheckResult } from "./diagnose.js";
export { findingIds, type Finding, type Severity } from "./checks/check.js";
export { StateRefresher } from "./refresh.js";
export {
  backupMsOf,
  certificatesOf,
  isQuarantined,
  isSeenByPeers,
  loadGapsOf,
  loadReportsOf,
  predecessorOf,
  quotaOf,
  serverOf,
  serverText,
  withdrawalOf,
  type ClusterState,
} from "./state.js";
export { timingOf } from "./timing.js";
export { loadTables, type LoadRow } from "./load.js";
export { MemberProbe, urlOf } from "./member-probe.js";
export { timingSteps } from "./checks/timing-advice.js";
