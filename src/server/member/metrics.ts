/**
 * Registers the server's metrics on the main thread. Each component keeps its own counts, which are copied into the
 * metrics at collection time.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { featureGateStates } from "../../platform/config/index.js";
import { registry, type Registry } from "../../platform/metrics/index.js";
import { memberIdText, serverVersionText } from "../../state/membership/index.js";
import { none } from "../../raft/index.js";
import { storageProblems, withdrawalReasons } from "../withdrawal/health.js";
import type { EtcdServer } from "./etcd-server.js";

/** Metrics of etcd's v2 store and gRPC proxy, which etcd's server exports but never changes. */
const alwaysZero = {
  counters: [
    "etcd_debugging_store_expires_total",
    "etcd_debugging_store_watch_requests_total",
    "etcd_grpc_proxy_events_coalescing_total",
  ],
  gauges: [
    "etcd_debugging_store_watchers",
    "etcd_grpc_proxy_cache_hits_total",
    "etcd_grpc_proxy_cache_keys_total",
    "etcd_grpc_proxy_cache_misses_total",
    "etcd_grpc_proxy_watchers_coalescing_total",
  ],
} as const;

/** Adds the metrics of `server` to this thread's registry. */
export function addServerMetrics(server: EtcdServer): void {
  addConstants(registry, server);
  addRaftSettings(registry, server);
  addRaftMetrics(registry, server);
  addWalMetrics(registry, server);
  addLeaseMetrics(registry, server);
  addDivergenceMetrics(registry, server);
  addWithdrawalMetrics(registry, server);
  addKeyIndexMetrics(registry, server);
}

function addRaftSettings(to: Registry, { config }: EtcdServer): void {
  const labels = {
    election_timeout: String(config.electionTimeout),
    heartbeat_interval: String(config.heartbeatInterval),
    log_bytes_max: String(bufferBytes("raftLog")),
    snapshot_catchup_entries: String(config.snapshotCatchupEntries),
    snapshot_count: String(config.snapshotCount),
  };
  to.gaugeVector("etcd_ts_raft_settings_info").with(labels).set(1);
}

function addKeyIndexMetrics(to: Registry, { core: { keyIndex } }: EtcdServer): void {
  const bytes = to.gauge("etcd_key_index_bytes");
  const full = to.gauge("etcd_key_index_full");
  if (keyIndex.bytesMax < Infinity) to.gauge("etcd_key_index_limit_bytes").set(keyIndex.bytesMax);
  to.onCollect(() => {
    bytes.set(keyIndex.bytes);
    full.set(Number(keyIndex.isFull));
  });
}

function addWithdrawalMetrics(to: Registry, { core }: EtcdServer): void {
  const withdrawn = to.gaugeVector("etcd_server_withdrawn");
  const degraded = to.gaugeVector("etcd_server_storage_degraded");
  to.onCollect(() => {
    const { storage } = core.symptoms.condition;
    for (const reason of storageProblems) degraded.with({ reason }).set(Number(reason === storage));
    for (const reason of withdrawalReasons) withdrawn.with({ reason }).set(Number(reason === core.withdrawal.reason));
  });
}

function addDivergenceMetrics(to: Registry, { core, divergence, history }: EtcdServer): void {
  if (divergence === undefined) return;
  const diverged = to.gauge("etcd_divergence_detected");
  const quarantined = to.gauge("etcd_divergence_quarantined");
  const peers = to.gauge("etcd_divergence_peers");
  const peerInfo = to.gaugeVector("etcd_divergence_peer_info");
  const verified = to.gauge("etcd_divergence_verified_index");
  const info = to.gaugeVector("etcd_divergence_history_info");
  to.onCollect(() => {
    info.clear();
    info.with({ identity: history.identity.join() }).set(1);
    diverged.set(Number(core.isDiverged));
    quarantined.set(Number(core.isQuarantined));
    const { divergedPeers } = divergence;
    peers.set(divergedPeers.length);
    peerInfo.clear();
    for (const { id, isQuarantined } of divergedPeers)
      peerInfo.with({ To: memberIdText(id), state: isQuarantined ? "quarantined" : "differs" }).set(1);
    verified.set(divergence.verifiedIndex);
  });
}

function addLeaseMetrics(to: Registry, server: EtcdServer): void {
  const renewed = to.counter("etcd_debugging_lease_renewed_total");
  const expired = to.counter("etcd_debugging_server_lease_expired_total");
  to.onCollect(() => {
    renewed.value = server.core.leases.renewedCount;
    expired.value = server.core.leases.expiredCount;
  });
}

function addConstants(to: Registry, server: EtcdServer): void {
  to.gaugeVector("etcd_server_version").with({ server_version: serverVersionText }).set(1);
  to.gaugeVector("etcd_server_id")
    .with({ server_id: memberIdText(server.memberId) })
    .set(1);
  const features = to.gaugeVector("etcd_server_feature_enabled");
  for (const { name, stage, isOn } of featureGateStates(server.config.featureGates)) {
    features.with({ name, stage }).set(isOn ? 1 : 0);
  }
  for (const name of alwaysZero.counters) to.counter(name);
  for (const name of alwaysZero.gauges) to.gauge(name);
}

function addRaftMetrics(to: Registry, server: EtcdServer): void {
  const hasLeader = to.gauge("etcd_server_has_leader");
  const isLeader = to.gauge("etcd_server_is_leader");
  const promoted = to.counter("etcd_server_learner_promote_successes");
  const notPromoted = to.counterVector("etcd_server_learner_promote_failures");
  const lateHeartbeats = to.counter("etcd_server_heartbeat_send_failures_total");
  const leaderChanges = to.counter("etcd_server_leader_changes_seen_total");
  const committed = to.gauge("etcd_server_proposals_committed_total");
  const applied = to.gauge("etcd_server_proposals_applied_total");
  // Also exported under the names that older dashboards and alerts use.
  const commits = to.counter("etcd_server_commits_total");
  const leaderCommits = to.gauge("etcd_server_leader_commits_index");
  const applyCommits = to.gauge("etcd_server_apply_commits_index");
  const pending = to.gauge("etcd_server_proposals_pending");
  const failed = to.counter("etcd_server_proposals_failed_total");
  const slowReads = to.counter("etcd_server_slow_read_indexes_total");
  const failedReads = to.counter("etcd_server_read_indexes_failed_total");
  to.onCollect(() => {
    const counters = server.core.counters;
    hasLeader.set(server.core.leader === none ? 0 : 1);
    isLeader.set(server.core.isLeader ? 1 : 0);
    leaderChanges.value = counters.leaderChanges;
    lateHeartbeats.value = counters.lateHeartbeats;
    committed.set(server.core.commitIndex);
    applied.set(server.applied.appliedIndex);
    commits.value = server.core.commitIndex;
    leaderCommits.set(server.core.commitIndex);
    applyCommits.set(server.applied.appliedIndex);
    pending.set(counters.proposalsPending);
    failed.value = counters.proposalsFailed;
    slowReads.value = counters.slowReads;
    const { promotions } = server.core.cluster.reconfiguration;
    promoted.value = promotions.succeeded;
    for (const [reason, count] of promotions.failed) notPromoted.with({ Reason: reason }).value = count;
    failedReads.value = counters.failedReads;
  });
}

function addWalMetrics(to: Registry, server: EtcdServer): void {
  const fsync = to.histogram("etcd_disk_wal_fsync_duration_seconds");
  const olderFsync = to.histogram("etcd_wal_fsync_duration_seconds");
  const write = to.histogram("etcd_disk_wal_write_duration_seconds");
  const bytes = to.gauge("etcd_disk_wal_write_bytes_total");
  to.onCollect(() => {
    const stats = server.walStats;
    fsync.load(stats.fsyncCounts, stats.fsyncSeconds);
    olderFsync.load(stats.fsyncCounts, stats.fsyncSeconds);
    write.load(stats.writeCounts, stats.writeSeconds);
    bytes.set(stats.writtenBytes);
  });
}
