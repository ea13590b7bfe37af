import assert from "node:assert/strict";
import { test } from "node:test";
import { Metrics } from "../../client/index.js";
import { decodeStatusResponse, type StatusResponse } from "../../proto/index.js";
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
    ...more,
  };
  return diagnose(state, { heartbeatMs: 100, electionMs: 1000 }).find(({ name }) => name === check)!;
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
    /^Delete nothing yet.*--force-new-cluster-keep-wal/,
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
