import assert from "node:assert/strict";
import { test } from "node:test";
import { Metrics } from "../../client/index.js";
import {
  decodeHashKVResponse,
  decodeResponseHeader,
  decodeStatusResponse,
  type StatusResponse,
} from "../../proto/index.js";
import type { UsageSummary } from "../usage/index.js";
import type { Finding } from "./checks/check.js";
import { diagnose, type CheckResult } from "./diagnose.js";
import type { ClusterState, MemberState } from "./state.js";

const nowSeconds = 1_800_000_000;
const unknown = { error: "timed out" };

function member(id: number, status: Partial<StatusResponse> = {}, metrics: Record<string, number> = {}): MemberState {
  const lines = Object.entries(metrics).map(([name, value]) => `${name} ${value}`);
  return {
    id: BigInt(id),
    name: `m${id}`,
    isLearner: false,
    endpoint: `http://m${id}`,
    status: { value: { ...decodeStatusResponse(new Uint8Array(0)), leader: 1n, dbSizeQuota: 4e6, ...status } },
    metrics: { value: new Metrics(lines.join("\n")) },
    lag: { value: 0 },
    slowWatchers: { value: 0 },
    hash: unknown,
    ports: [],
    load: { value: null },
  };
}

const silent = (id: number): MemberState => ({ ...member(id), status: unknown, metrics: unknown });
const leaderless = (id: number): MemberState => member(id, { leader: 0n });

function resultOf(check: string, members: MemberState[], more: Partial<ClusterState> = {}): CheckResult {
  const state: ClusterState = {
    nowMs: 1000 * nowSeconds,
    memberListError: null,
    members,
    endpoints: [],
    hasQuorum: { value: true },
    alarms: [],
    hashRevision: 1,
    usage: null,
    ownCertificates: [],
    leases: unknown,
    deletion: { value: null },
    ...more,
  };
  return diagnose(state, { heartbeatMs: 0, electionMs: 0 }).find(({ name }) => name === check)!;
}

const findingsOf = (...args: Parameters<typeof resultOf>): readonly Finding[] => resultOf(...args).findings;

const headlines = (findings: readonly Finding[]): string[] =>
  findings.map(({ severity, summary }) => `${severity}: ${summary}`);
const evidenceOf = (findings: readonly Finding[]): string[] => findings.flatMap(({ evidence }) => evidence);

test("a voter without a leader reduces the failure tolerance", () => {
  const three = [member(1), member(2), leaderless(3)];
  assert.deepEqual(headlines(findingsOf("failure-tolerance", three)), [
    "critical: 1 voter has no leader, which leaves no voter to spare",
  ]);
  assert.deepEqual(headlines(findingsOf("failure-tolerance", [...three, member(4), member(5)])), [
    "warning: 1 voter has no leader",
  ]);
});

test("the removal of a member is suggested only if there is a quorum", () => {
  const [held] = findingsOf("failure-tolerance", [member(1), member(2), silent(3)]);
  assert.match(held!.summary, /no voter to spare/);
  assert.match(held!.fix, /member remove 3/);
  for (const hasQuorum of [{ value: false }, unknown]) {
    const lost = findingsOf("failure-tolerance", [leaderless(1), leaderless(2), silent(3)], { hasQuorum });
    assert.deepEqual(headlines(lost), ["critical: 1 member did not respond", "critical: 2 voters have no leader"]);
    for (const { fix } of lost) assert.doesNotMatch(fix, /member remove/);
  }
});

test("without a quorum, the advice preserves the data of the surviving members", () => {
  const fixFor = (survivor: MemberState): string =>
    findingsOf("quorum", [survivor, silent(2), silent(3)], { hasQuorum: { value: false } })[0]!.fix;
  assert.match(fixFor(leaderless(1)), /continue from an intact member.*Restore a backup only if/);
  assert.match(
    fixFor(member(1, {}, { etcd_divergence_detected: 1 })),
    /^First copy the data directory.* Delete nothing yet.*--force-new-cluster/,
  );
});

test("an endpoint that does not respond is reported, unless it is that of a member", () => {
  const endpoints = ["http://m3", "http://old"].map((url) => ({ url, clusterId: null, error: "timed out" }));
  const findings = findingsOf("quorum", [member(1), member(2), silent(3)], { endpoints });
  assert.deepEqual(headlines(findings), ["warning: An endpoint does not respond"]);
  assert.deepEqual(evidenceOf(findings), ["http://old: timed out"]);
});

test("different clusters are listed with their IDs and endpoints", () => {
  const endpoints = [0xan, 0xbn, 0xan].map((clusterId, i) => ({ url: `http://e${i}`, clusterId, error: null }));
  assert.deepEqual(evidenceOf(findingsOf("quorum", [member(1)], { endpoints })), [
    "cluster a: http://e0, http://e2",
    "cluster b: http://e1",
  ]);
});

test("a member that only a follower misses, or that no metrics cover, is not offered for removal", () => {
  for (const follower of [
    member(2, {}, { 'etcd_network_active_peers{Remote="1"}': 1 }),
    { ...member(2), metrics: unknown },
  ]) {
    const findings = findingsOf("failure-tolerance", [silent(1), follower, silent(3)]);
    assert.deepEqual(
      findings.map(({ id }) => id),
      ["member-not-examined", "member-unreachable"],
    );
    assert.doesNotMatch(findings[1]!.fix, /member remove/);
  }
});

test("slow round trips in one direction are a pause, and in both a slow network", () => {
  const trips = (id: number, fast: number): MemberState => {
    const bucket = (le: string): string =>
      `etcd_network_peer_round_trip_time_seconds_bucket{To="${3 - id}",le="${le}"}`;
    return member(id, {}, { [bucket("0.1024")]: fast, [bucket("0.2048")]: 4, [bucket("+Inf")]: 4 });
  };
  assert.deepEqual(findingsOf("peer-latency", [trips(1, 0), trips(2, 4)]), []);
  assert.match(findingsOf("peer-latency", [trips(1, 0), trips(2, 0)])[0]!.fix, /--heartbeat-interval=200`/);
});

test("latencies are compared with the members' own timing, and an assumed one is named", () => {
  const bucket = (le: string): string => `etcd_disk_wal_fsync_duration_seconds_bucket{le="${le}"}`;
  const syncs = { [bucket("0.128")]: 0, [bucket("0.256")]: 9, [bucket("0.512")]: 9, [bucket("+Inf")]: 9 };
  const tuned = { 'etcd_ts_raft_settings_info{election_timeout="5000",heartbeat_interval="500"}': 1 };
  assert.deepEqual(findingsOf("disk-latency", [member(1, {}, { ...syncs, ...tuned })]), []);
  const [{ evidence, fix }] = findingsOf("disk-latency", [member(1, {}, syncs)]) as [Finding];
  assert.match(evidence.at(-1)!, /doctor assumes a heartbeat interval of 100 ms .* for m1$/);
  assert.match(fix, /If it differs, run doctor again.*If it is right, restart/);
});

test("a disk gets the verdict of disk-check", () => {
  const resultFor = (bound: number): CheckResult => {
    const buckets = [0.001, 0.008, 0.016, 0.032, "+Inf"].map((le): [string, number] => [
      `etcd_disk_wal_fsync_duration_seconds_bucket{le="${le}"}`,
      Number(le) < bound ? 0 : 1000,
    ]);
    const metrics = { ...Object.fromEntries(buckets), etcd_disk_wal_fsync_duration_seconds_count: 1000 };
    return resultOf("disk-latency", [member(1, {}, metrics)]);
  };
  assert.match(resultFor(0.001).reasons[0]!, /^fast/);
  assert.match(resultFor(0.008).reasons[0]!, /^adequate/);
  assert.match(headlines(resultFor(0.032).findings)[0]!, /^info: A disk is slow/);
});

test("a key index is reported before it is full", () => {
  const severitiesAt = (bytes: number): string[] => {
    const metrics = {
      etcd_key_index_bytes: bytes,
      etcd_key_index_limit_bytes: 100,
      etcd_key_index_full: Number(bytes >= 100),
    };
    return findingsOf("quota", [member(1, {}, metrics)]).map(({ severity }) => severity);
  };
  assert.deepEqual([79, 80, 100].map(severitiesAt), [[], ["warning"], ["critical"]]);
});

test("a backup is not reported as missing while no leader responds", () => {
  const survivor = member(2, { leader: 0n }, { etcd_backup_late: 0, etcd_backup_restorable_timestamp_seconds: 0 });
  assert.deepEqual(findingsOf("backups", [silent(1), survivor, silent(3)]), []);
});

test("--auto-maintenance is suggested only if it is not set", () => {
  const fixFor = (metrics: Record<string, number>): string =>
    findingsOf("fragmentation", [member(1, { dbSize: 4.7e6, dbSizeInUse: 258e3 }, metrics)])[0]!.fix;
  assert.match(fixFor({ etcd_auto_maintenance_blocked: 1 }), /^Run `etcdctl defrag.*is blocked/);
  assert.match(fixFor({}), /set --auto-maintenance/);
  assert.doesNotMatch(fixFor({ etcd_auto_maintenance_blocked: 0 }), /set --auto-maintenance/);
});

test("a long history is reported after a day without a compaction", () => {
  const evidenceAfter = (hours: number, metric = "etcd_debugging_mvcc_db_compaction_last"): string[] => {
    const metrics = {
      etcd_debugging_mvcc_current_revision: 20_100,
      etcd_debugging_mvcc_compact_revision: 100,
      etcd_debugging_mvcc_keys_total: 5,
      [metric]: nowSeconds - 3600 * hours,
    };
    return evidenceOf(findingsOf("compaction", [member(1, {}, metrics)]));
  };
  const expected = ["m1 holds 20000 revisions for 5 keys, and has not been compacted for 25 hours"];
  assert.deepEqual(evidenceAfter(23), []);
  assert.deepEqual(evidenceAfter(25), expected);
  assert.deepEqual(evidenceAfter(25, "process_start_time_seconds"), expected);
});

test("a backup is out of date once the newest restorable point of any member is five minutes old", () => {
  const evidenceAfter = (...ages: number[]): string[] => {
    const members = ages.map((seconds, i) =>
      member(i + 1, {}, { etcd_backup_late: 0, etcd_backup_restorable_timestamp_seconds: nowSeconds - seconds }),
    );
    return evidenceOf(findingsOf("backups", members));
  };
  assert.deepEqual(evidenceAfter(3600, 299), []);
  assert.deepEqual(evidenceAfter(3600, 301), ["the newest restorable point is 5 minutes old"]);
});

test("a contained prefix that a shell would interpret is not part of a command", () => {
  const [finding] = findingsOf("quota", [member(1, {}, { 'etcd_contained_prefix{prefix="/a;b/"}': 1 })]);
  assert.deepEqual(finding!.evidence, ['m1 rejects puts under "/a;b/"']);
  assert.match(finding!.fix, /`etcdctl du`/);
});

test("advice that interrupts members begins with a caution if no voter can be spared", () => {
  const fixWith = (...others: MemberState[]): string =>
    findingsOf("quota", [member(1, { dbSize: 3.9e6 }), member(2), ...others])[0]!.fix;
  for (const third of [silent(3), leaderless(3)]) assert.match(fixWith(third), /^Bring back m3 first/);
  assert.match(fixWith(member(3)), /^Run/);
  assert.match(fixWith(silent(3), member(4), member(5)), /^Run/);
});

test("a check does not pass on what it could not examine", () => {
  const metrics = {
    etcd_debugging_mvcc_watcher_total: 5000,
    etcd_debugging_mvcc_watch_stream_total: 50,
    etcd_tls_certificate_expiration_timestamp_seconds: 2 * nowSeconds,
  };
  const secure = { ...member(1, {}, metrics), endpoint: "https://m1" };
  for (const check of ["watchers", "certificates"]) {
    assert.equal(resultOf(check, [secure]).status, "passed");
    assert.equal(resultOf(check, [{ ...secure, load: { error: "permission denied" } }]).status, "skipped");
  }
  assert.equal(resultOf("quota", [{ ...member(1), metrics: unknown }]).status, "skipped");
  assert.equal(resultOf("ports", [member(1)]).status, "not-applicable");
});

const header = { ...decodeResponseHeader(new Uint8Array(0)), revision: 30_000 };
const history = (compacted: number): Record<string, number> => ({
  etcd_debugging_mvcc_current_revision: header.revision,
  etcd_debugging_mvcc_compact_revision: compacted,
  etcd_debugging_mvcc_keys_total: 5,
});
const full = (metrics = history(0)): MemberState => member(1, { header, dbSize: 3.9e6, dbSizeInUse: 3.9e6 }, metrics);
const contained = full({ ...history(0), 'etcd_contained_prefix{prefix="/a/"}': 1 });
const nospace = { alarms: [{ type: "NOSPACE", memberId: 1n }] };
const snapshotFirst = /^First save a snapshot[^`]*`etcdctl snapshot save \S+ --endpoints=http:\/\/m1`\. /;

test("on etcd, the size of the history is estimated from the voter that has the least space in use", () => {
  const none = { keys: 0, bytes: 0, oldRevisions: 0, oldBytes: 0 };
  const summary: UsageSummary = {
    source: "scan",
    revision: header.revision,
    hasHistory: false,
    isRestricted: false,
    isEstimate: false,
    isPartial: false,
    children: [],
    ungrouped: none,
    largestKeys: [],
    largestUngrouped: [],
    total: { ...none, keys: 5, bytes: 400_000 },
  };
  const evidenceWith = (...sizes: number[]): string[] => {
    const members = sizes.map((dbSizeInUse, i) => member(i + 1, { header, dbSizeInUse }, history(header.revision - 1)));
    return evidenceOf(findingsOf("compaction", [...members, silent(3)], { usage: { value: [summary] } }));
  };
  assert.deepEqual(evidenceWith(3.2e6, 0.6e6), []);
  assert.deepEqual(evidenceWith(3.2e6, 3e6), ["old revisions occupy about 2.6 MB, and current keys 400 kB"]);
});

test("advice that discards anything begins with a snapshot, and says what is lost", () => {
  const compacts =
    /`etcdctl compact 30000 [^`]*`\. A compaction permanently discards overwritten values and deleted keys/;
  const diverged = [member(1), member(2), member(3, {}, { etcd_divergence_quarantined: 1 })];
  const cases: [readonly Finding[], ...RegExp[]][] = [
    [findingsOf("quota", [full()]), compacts],
    [findingsOf("quota", [full()], nospace), compacts],
    [findingsOf("quota", [contained]), compacts, /only a snapshot or backup has the keys that you delete/],
    [findingsOf("compaction", [full()]), compacts, /retention=1h`\. From then on/],
    [findingsOf("failure-tolerance", [member(1), member(2), silent(3)]), /cannot rejoin with its data/],
    [findingsOf("consistency", diverged), /cannot rejoin with its data/, /loses every write that this member does not/],
    [
      findingsOf("quorum", [leaderless(1), silent(2), silent(3)], { hasQuorum: { value: false } }),
      /new-cluster`\. That removes all other members/,
      /A restore loses every write/,
    ],
  ];
  for (const [[finding], ...losses] of cases)
    for (const pattern of [snapshotFirst, ...losses]) assert.match(finding!.fix, pattern);
});

test("the snapshot is from a member that serves, and does not overwrite the one from before a compaction", () => {
  const fileAfter = (compacted: number): string =>
    /snapshot save (\S+)/.exec(findingsOf("quota", [full(history(compacted))])[0]!.fix)![1]!;
  assert.deepEqual([fileAfter(0), fileAfter(29_000)], ["snapshot-0-30000.db", "snapshot-29000-30000.db"]);
  const members = [member(3, { header }, { etcd_divergence_detected: 1 }), leaderless(2), member(1)];
  assert.match(findingsOf("consistency", members)[0]!.fix, snapshotFirst);
});

test("after a large deletion, no advice leads with a compaction", () => {
  const losses = [{ prefix: Buffer.from("/config/"), before: 900, after: 2 }];
  const more = { deletion: { value: { revision: 7, namespaces: [], losses } }, usage: unknown };
  const [finding] = findingsOf("deletions", [full()], more);
  assert.deepEqual([finding!.severity, ...finding!.evidence], ["info", "/config/: 900 keys at revision 7, and 2 now"]);
  assert.match(finding!.fix, new RegExp(`${snapshotFirst.source}.*\`etcdctl revert /config/ --list-deletions\``));
  for (const [{ fix }] of [
    findingsOf("quota", [full()], { ...more, ...nospace }),
    findingsOf("quota", [contained], more),
    findingsOf("compaction", [full()], more),
  ] as [Finding][])
    assert.match(
      fix,
      new RegExp(`${snapshotFirst.source}Do not compact yet.*--list-deletions.*--quota-backend-bytes.*etcdctl compact`),
    );
  for (const deletion of [unknown, { value: "denied" as const }])
    assert.match(
      findingsOf("quota", [full()], { deletion })[0]!.fix,
      /could not look for recent deletions.*etcdctl compact/,
    );
});

test("a member that its peers report as diverged is not reported as silent", () => {
  const reporting = (state: string): MemberState[] => [
    ...[1, 2].map((id) => member(id, {}, { [`etcd_divergence_peer_info{To="3",state="${state}"}`]: 1 })),
    silent(3),
  ];
  const reachable = [member(1), member(2), member(3, {}, { etcd_divergence_quarantined: 1 })];
  for (const members of [reporting("quarantined"), reachable])
    assert.deepEqual(headlines(findingsOf("failure-tolerance", members)), [
      "critical: 1 member is quarantined, which leaves no voter to spare",
    ]);
  assert.deepEqual(findingsOf("failure-tolerance", reporting("differs")), []);
  assert.deepEqual(evidenceOf(findingsOf("consistency", reporting("differs"))), ["m3 differs from m1, m2"]);
});

test("a missing measurement is pending after a start, and a gap later", () => {
  const statusAfter = (check: string, seconds: number): string => {
    const metrics = { process_start_time_seconds: nowSeconds - seconds, etcd_backup_late: 0 };
    return resultOf(check, [member(1, {}, metrics), member(2, {}, metrics)]).status;
  };
  for (const check of ["disk-latency", "peer-latency", "backups"]) assert.equal(statusAfter(check, 5), "pending");
  for (const check of ["disk-latency", "peer-latency"]) assert.equal(statusAfter(check, 3600), "skipped");
});

test("different releases of etcd-ts are a version skew, but etcd next to etcd-ts is not", () => {
  const running = (id: number, series: string): MemberState => member(id, { version: "3.7.5" }, { [series]: 1 });
  const ours = running(1, 'etcd_ts_build_info{version="0.2.0"}');
  assert.deepEqual(findingsOf("versions", [ours, running(2, 'etcd_server_version{server_version="3.7.5"}')]), []);
  assert.deepEqual(evidenceOf(findingsOf("versions", [ours, running(2, "nodejs_version_info")])), [
    "m1 runs etcd-ts 0.2.0, which reports 3.7.5",
    "m2 runs etcd-ts (unknown release), which reports 3.7.5",
  ]);
});

const learner = (base: MemberState, more: Partial<MemberState> = {}): MemberState => ({
  ...base,
  isLearner: true,
  ...more,
});

test("no advice cancels a replacement, or treats its new member as a fault", () => {
  const voters = [member(1), member(2), { ...silent(3), replacedBy: 4n }];
  const stages: [MemberState, RegExp][] = [
    [learner(silent(4), { endpoint: "" }), /^1 member did not.*Do not remove m3.*Start the new member/],
    [learner(member(4), { lag: { value: 5000 } }), /Wait for the new member/],
    [learner(silent(4)), /data of m4 is lost, run `etcdctl member replace 3 --abandon`/],
    [silent(4), /Do not remove m4/],
  ];
  for (const [added, expected] of stages) {
    const text = findingsOf("failure-tolerance", [...voters, added])
      .map(({ summary, fix }) => summary + fix)
      .join();
    assert.match(text, expected);
    assert.doesNotMatch(text, /member (remove|promote|add)/);
    assert.deepEqual(findingsOf("lag", [...voters, added]), []);
  }
  const [other] = findingsOf("failure-tolerance", [
    member(1),
    silent(2),
    { ...member(3), replacedBy: 4n },
    learner(member(4)),
  ]);
  assert.match(other!.fix, /Complete or abandon the replacement of m3.*member remove 2/);
});

test("a read replica is not promoted, stopped for a defragmentation, or taken for an upgrade", () => {
  const replica = learner(member(2, { version: "3.7.5" }, { nodejs_version_info: 1 }), { isReplica: true });
  const members = [member(1, { version: "3.6.0", dbSize: 3.9e6 }), replica];
  assert.match(findingsOf("failure-tolerance", members)[0]!.fix, /member add.*--max-learners=2/);
  assert.doesNotMatch(findingsOf("quota", members)[0]!.fix, /offline/);
  assert.deepEqual(findingsOf("versions", members), []);
});

test("consistency says which learners it has not compared", () => {
  const hash = { value: decodeHashKVResponse(new Uint8Array(0)) };
  const voters = [1, 2].map((id) => ({ ...member(id), hash }));
  assert.match(resultOf("consistency", [...voters, learner(member(3))]).reasons[0]!, /without the learner m3/);
  assert.equal(resultOf("consistency", [...voters, learner(member(3), { isReplica: true })]).status, "skipped");
});

test("an unfinished downgrade is not reported as an upgrade", () => {
  const downgradeInfo = { enabled: true, targetVersion: "3.6.0" };
  const members = ["3.6.4", "3.7.5"].map((version, i) => member(i + 1, { version, downgradeInfo }));
  const findings = findingsOf("versions", members);
  assert.deepEqual(headlines(findings), ["warning: A downgrade to 3.6 has not finished"]);
  assert.match(evidenceOf(findings).join(), /^m2 runs [^,]*$/);
});

test("the port of the only endpoint is not assessed while that is offline", () => {
  const port = { url: "http://m1", isTls: false, isLocal: false, isOpen: unknown, peerError: null, certificates: null };
  const offline: MemberState = { ...silent(1), ports: [{ ...port, kind: "client" }] };
  assert.equal(resultOf("ports", [offline], { memberListError: "connection refused" }).status, "skipped");
});
