/**
 * Declares the metrics of the server and the proxies. Those that etcd also has keep its type, labels and buckets.
 * Metrics are created by a name from this table, so a misspelled name does not compile.
 */

type MetricKind = "counter" | "gauge" | "histogram";

export interface MetricDefinition {
  readonly kind: MetricKind;
  readonly help: string;
  /** True if etcd lacks this metric. docs/monitoring.md lists these, with their help texts. */
  readonly isExtension?: true;
  readonly labels?: readonly string[];
  /** Upper bounds of the histogram's buckets in ascending order, excluding +Inf. */
  readonly buckets?: readonly number[];
}

/** Returns `count` bucket bounds, starting at `first` and doubling each time. */
function exponentialBuckets(first: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => Number((first * 2 ** i).toPrecision(15)));
}

const B14 = exponentialBuckets(0.001, 14);
const A20 = exponentialBuckets(0.0001, 20);
const P16 = exponentialBuckets(0.0001, 16);

/**
 * Bucket sets shared by several metrics, in seconds. B14 covers 1 ms to 8 s, A20 0.1 ms to 52 s, and P16 0.1 ms to 3.3
 * s.
 */
export const bucketSets = { B14, A20, P16 } as const;

export const definitions = {
  etcd_audit_lines_dropped_total: {
    kind: "counter",
    isExtension: true,
    help: "Total number of audit log lines dropped because the destination was too slow or not writable.",
  },
  etcd_audit_lines_total: {
    kind: "counter",
    isExtension: true,
    help: "Total number of lines written to the audit log.",
  },
  etcd_auto_maintenance_blocked: {
    kind: "gauge",
    isExtension: true,
    help: "1 if a defragmentation or the disarming of NOSPACE is due but cannot be done safely, 0 otherwise. The log output has the reason.",
  },
  etcd_auto_maintenance_defragmentations_total: {
    kind: "counter",
    isExtension: true,
    help: "The total number of automatic defragmentations of this member, by result (success or failure).",
    labels: ["result"],
  },
  etcd_auto_maintenance_disarms_total: {
    kind: "counter",
    isExtension: true,
    help: "The total number of requests that automatic maintenance on this member has made to disarm a NOSPACE alarm.",
  },
  etcd_backup_conflict: {
    kind: "gauge",
    isExtension: true,
    help: "1 if this member is the leader and its backup location holds a backup series that this cluster cannot continue, such as one of another lineage, 0 otherwise.",
  },
  etcd_backup_gaps: {
    kind: "gauge",
    isExtension: true,
    help: "The number of revision ranges between the oldest and the newest state of the backup that cannot be restored. 0 if this member is not the leader.",
  },
  etcd_backup_late: {
    kind: "gauge",
    isExtension: true,
    help: "1 if this member is the leader and its backup is out of date, or if the current leader makes no backups. 0 otherwise.",
  },
  etcd_backup_restorable_timestamp_seconds: {
    kind: "gauge",
    isExtension: true,
    help: "Unix time in seconds up to which all writes can be restored from the backup. 0 if this member is not the leader.",
  },
  etcd_backup_snapshot_timestamp_seconds: {
    kind: "gauge",
    isExtension: true,
    help: "Unix time in seconds of the newest snapshot in the backup. 0 if this member is not the leader.",
  },
  etcd_cluster_version: {
    kind: "gauge",
    help: "Always 1. The label is the major and minor version at which the cluster operates.",
    labels: ["cluster_version"],
  },
  etcd_debugging_auth_revision: {
    kind: "gauge",
    help: "Revision of the users and roles, which increases with every change to them.",
  },
  etcd_debugging_disk_backend_commit_spill_duration_seconds: {
    kind: "histogram",
    help: "Seconds that a backend commit takes until its pages are handed to the kernel.",
    buckets: B14,
  },
  etcd_debugging_disk_backend_commit_write_duration_seconds: {
    kind: "histogram",
    help: "Seconds that a backend commit waits for its pages to be flushed to disk.",
    buckets: B14,
  },
  etcd_debugging_lease_granted_total: { kind: "counter", help: "Lease grants that this member has applied." },
  etcd_debugging_lease_renewed_total: {
    kind: "counter",
    help: "Lease renewals that this member has performed as the leader.",
  },
  etcd_debugging_lease_revoked_total: {
    kind: "counter",
    help: "Lease revocations that this member has applied, including those of expired leases.",
  },
  etcd_debugging_lease_ttl_total: {
    kind: "histogram",
    help: "Time to live of each granted lease, in seconds.",
    buckets: exponentialBuckets(1, 24),
  },
  etcd_debugging_mvcc_compact_revision: {
    kind: "gauge",
    help: "Revision before which the revision history has been discarded.",
  },
  etcd_debugging_mvcc_current_revision: { kind: "gauge", help: "Latest revision that this member has applied." },
  etcd_debugging_mvcc_db_compaction_keys_total: {
    kind: "counter",
    help: "Old key versions and tombstones that compactions have deleted from the database.",
  },
  etcd_debugging_mvcc_db_compaction_last: {
    kind: "gauge",
    help: "Unix time in seconds at which a compaction last finished, or 0 if none has since startup.",
  },
  etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds: {
    kind: "histogram",
    help: "Milliseconds for which one batch of a compaction's deletions occupies the apply thread.",
    buckets: exponentialBuckets(1, 13),
  },
  etcd_debugging_mvcc_db_compaction_total_duration_milliseconds: {
    kind: "histogram",
    help: "Milliseconds from the start of a compaction to its end, including the pauses between batches.",
    buckets: exponentialBuckets(100, 14),
  },
  etcd_debugging_mvcc_events_total: {
    kind: "counter",
    help: "Watch events delivered to clients, counted once per watcher.",
  },
  etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds: {
    kind: "histogram",
    help: "Milliseconds that a compaction spends on the key index, summed over its steps.",
    buckets: exponentialBuckets(0.5, 14),
  },
  etcd_debugging_mvcc_keys_total: { kind: "gauge", help: "Keys that exist at the current revision." },
  etcd_debugging_mvcc_pending_events_total: {
    kind: "gauge",
    help: "Events that have been read for watchers that are catching up, but not yet delivered.",
  },
  etcd_debugging_mvcc_slow_watcher_total: {
    kind: "gauge",
    help: "Watchers that have not caught up with the current revision.",
  },
  etcd_debugging_mvcc_total_put_size_in_bytes: {
    kind: "gauge",
    help: "Bytes of keys and values in all puts that this member has applied since startup.",
  },
  etcd_debugging_mvcc_watch_stream_total: {
    kind: "gauge",
    help: "Watch streams that are open on this member. Each can carry many watchers.",
  },
  etcd_debugging_mvcc_watcher_total: { kind: "gauge", help: "Watchers that are registered on this member." },
  etcd_debugging_server_alarms: {
    kind: "gauge",
    help: "Above 0 while an alarm of this type is active for the member with this ID.",
    labels: ["server_id", "alarm_type"],
  },
  etcd_debugging_server_lease_expired_total: {
    kind: "counter",
    help: "Leases that were revoked because they had not been renewed in time, as counted by the leader.",
  },
  etcd_debugging_server_watch_send_loop_control_stream_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to accept or reject a request for a new watcher.",
    buckets: B14,
  },
  etcd_debugging_server_watch_send_loop_progress_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to prepare the periodic progress notifications of one watch stream.",
    buckets: B14,
  },
  etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds: {
    kind: "histogram",
    help: "Seconds taken to prepare a watch response, divided by its number of events.",
    buckets: B14,
  },
  etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to prepare a watch response with events, averaged over those prepared together.",
    buckets: B14,
  },
  etcd_debugging_store_expires_total: { kind: "counter", help: "Always 0, because there is no v2 store." },
  etcd_debugging_store_watch_requests_total: {
    kind: "counter",
    help: "Always 0, because there is no v2 store.",
  },
  etcd_debugging_store_watchers: { kind: "gauge", help: "Always 0, because there is no v2 store." },
  etcd_disk_backend_commit_duration_seconds: {
    kind: "histogram",
    help: "Seconds from the start of a backend write transaction until it is flushed to disk.",
    buckets: B14,
  },
  etcd_disk_backend_defrag_duration_seconds: {
    kind: "histogram",
    help: "Seconds that a defragmentation takes from start to end.",
    buckets: exponentialBuckets(0.1, 13),
  },
  etcd_disk_backend_snapshot_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to stream a snapshot to a client, including failed attempts.",
    buckets: exponentialBuckets(0.01, 17),
  },
  etcd_disk_backend_verified_timestamp_seconds: {
    kind: "gauge",
    isExtension: true,
    help: "Unix time in seconds at which this member last finished verifying its whole database. 0 until the first verification after a start has finished.",
  },
  etcd_disk_defrag_inflight: {
    kind: "gauge",
    help: "1 while this member is defragmenting its database, 0 otherwise.",
  },
  etcd_disk_space_low: {
    kind: "gauge",
    isExtension: true,
    help: "1 if the disk is too full for this member to accept writes, 0 otherwise.",
  },
  etcd_disk_space_scarce: {
    kind: "gauge",
    isExtension: true,
    help: "1 if a volume is so full that writes depend on the space that this member has reserved, 0 otherwise.",
  },
  etcd_disk_wal_fsync_duration_seconds: {
    kind: "histogram",
    help: "Seconds until one write to the WAL is durable, including its flush. Every write waits for that on a quorum.",
    buckets: B14,
  },
  etcd_disk_wal_write_bytes_total: { kind: "gauge", help: "Bytes appended to the WAL since startup." },
  etcd_disk_wal_write_duration_seconds: {
    kind: "histogram",
    help: "Seconds that one write to a WAL file takes, without the flush.",
    buckets: B14,
  },
  etcd_divergence_detected: {
    kind: "gauge",
    isExtension: true,
    help: "1 if this member rejects client requests because its data differs from that of its peers, 0 otherwise.",
  },
  etcd_divergence_history_info: {
    kind: "gauge",
    isExtension: true,
    help: "Always 1. The label is the ID of this member's lineage, and is empty until the member has one.",
    labels: ["identity"],
  },
  etcd_divergence_peer_info: {
    kind: "gauge",
    isExtension: true,
    help: "1 for each peer that differs from this member. Its state is quarantined if it last said so, otherwise differs.",
    labels: ["To", "state"],
  },
  etcd_divergence_peers: {
    kind: "gauge",
    isExtension: true,
    help: "Number of peers whose data differs from this member's, or that are quarantined.",
  },
  etcd_divergence_quarantined: {
    kind: "gauge",
    isExtension: true,
    help: "1 if this member has stopped taking part in Raft because its data differs from that of a quorum, 0 otherwise.",
  },
  etcd_divergence_verified_index: {
    kind: "gauge",
    isExtension: true,
    help: "The highest Raft index at which a peer is known to have had the same state as this member.",
  },
  etcd_grpc_proxy_cache_hits_total: {
    kind: "gauge",
    help: "Range requests that the gRPC proxy served from its cache. Always 0 on a member.",
  },
  etcd_grpc_proxy_cache_keys_total: {
    kind: "gauge",
    help: "Range responses in the gRPC proxy's cache. Always 0 on a member.",
  },
  etcd_grpc_proxy_cache_misses_total: {
    kind: "gauge",
    help: "Serializable range requests that the gRPC proxy had to forward. Always 0 on a member.",
  },
  etcd_grpc_proxy_events_coalescing_total: {
    kind: "counter",
    help: "Watch responses that the gRPC proxy saved the cluster from sending by sharing watches. Always 0 on a member.",
  },
  etcd_grpc_proxy_watchers_coalescing_total: {
    kind: "gauge",
    help: "Watchers of the gRPC proxy that share another watcher's upstream watch. Always 0 on a member.",
  },
  etcd_mvcc_db_open_read_transactions: {
    kind: "gauge",
    help: "LMDB readers in progress. A long-lived one keeps freed pages from being reused.",
  },
  etcd_mvcc_db_total_size_in_bytes: {
    kind: "gauge",
    help: "Bytes that the database occupies, including the free pages that a defragmentation would release.",
  },
  etcd_mvcc_db_total_size_in_use_in_bytes: {
    kind: "gauge",
    help: "Bytes of the database that hold data, including old revisions that have not been compacted.",
  },
  etcd_mvcc_delete_total: {
    kind: "counter",
    help: "Delete operations that this member has applied, including those in transactions.",
  },
  etcd_mvcc_hash_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to hash the whole database for a Hash call.",
    buckets: exponentialBuckets(0.01, 15),
  },
  etcd_mvcc_hash_rev_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to hash the revision history up to a revision, as for a HashKV call.",
    buckets: exponentialBuckets(0.01, 15),
  },
  etcd_mvcc_put_total: {
    kind: "counter",
    help: "Put operations that this member has applied, including those in transactions.",
  },
  etcd_mvcc_range_total: {
    kind: "counter",
    help: "Reads of a key or range on this member, including those for compares and previous values.",
  },
  etcd_mvcc_txn_total: {
    kind: "counter",
    help: "Requests that performed more than one key-value operation on this member.",
  },
  etcd_network_active_peers: {
    kind: "gauge",
    help: "1 while this member (Local) is connected to the peer (Remote), 0 otherwise.",
    labels: ["Local", "Remote"],
  },
  etcd_network_client_grpc_received_bytes_total: {
    kind: "counter",
    help: "Bytes of gRPC request messages that clients have sent to this member.",
  },
  etcd_network_client_grpc_sent_bytes_total: {
    kind: "counter",
    help: "Bytes of gRPC response messages that this member has sent to clients.",
  },
  etcd_network_disconnected_peers_total: {
    kind: "counter",
    help: "Times that this member (Local) has lost its connection to the peer (Remote).",
    labels: ["Local", "Remote"],
  },
  etcd_network_known_peers: {
    kind: "gauge",
    help: "1 for each current member of the cluster (Remote), and 0 for each removed one.",
    labels: ["Local", "Remote"],
  },
  etcd_network_peer_received_bytes_total: {
    kind: "counter",
    help: "Bytes of Raft messages and snapshots that have arrived from this peer.",
    labels: ["From"],
  },
  etcd_network_peer_received_failures_total: {
    kind: "counter",
    help: "Raft messages from this sender that could not be decoded.",
    labels: ["From"],
  },
  etcd_network_peer_offline: {
    kind: "gauge",
    isExtension: true,
    help: "1 if this peer last reported that it has closed its client ports for lack of disk space, 0 otherwise.",
    labels: ["To"],
  },
  etcd_network_peer_relayed: {
    kind: "gauge",
    isExtension: true,
    help: "1 if messages to this peer pass through another member because the direct link is broken, 0 otherwise.",
    labels: ["To"],
  },
  etcd_network_peer_round_trip_time_seconds: {
    kind: "histogram",
    help: "Seconds that this peer takes to respond to a periodic probe.",
    labels: ["To"],
    buckets: P16,
  },
  etcd_network_peer_sent_bytes_total: {
    kind: "counter",
    help: "Bytes of Raft messages and snapshots that have gone to this peer.",
    labels: ["To"],
  },
  etcd_network_peer_sent_failures_total: {
    kind: "counter",
    help: "Raft messages for this peer that were dropped or could not be delivered.",
    labels: ["To"],
  },
  etcd_network_snapshot_receive_failures: {
    kind: "counter",
    help: "Snapshot transfers from this peer that ended in an error.",
    labels: ["From"],
  },
  etcd_network_snapshot_receive_inflights_total: {
    kind: "gauge",
    help: "Snapshot transfers from this peer that are in progress.",
    labels: ["From"],
  },
  etcd_network_snapshot_receive_success: {
    kind: "counter",
    help: "Snapshot transfers from this peer that completed.",
    labels: ["From"],
  },
  etcd_network_snapshot_receive_total_duration_seconds: {
    kind: "histogram",
    help: "Seconds that a completed snapshot transfer from this peer took.",
    labels: ["From"],
    buckets: exponentialBuckets(0.1, 10),
  },
  etcd_network_snapshot_send_failures: {
    kind: "counter",
    help: "Snapshot transfers to this peer that ended in an error.",
    labels: ["To"],
  },
  etcd_network_snapshot_send_inflights_total: {
    kind: "gauge",
    help: "Snapshot transfers to this peer that are in progress.",
    labels: ["To"],
  },
  etcd_network_snapshot_send_success: {
    kind: "counter",
    help: "Snapshot transfers to this peer that completed.",
    labels: ["To"],
  },
  etcd_network_snapshot_send_total_duration_seconds: {
    kind: "histogram",
    help: "Seconds that a completed snapshot transfer to this peer took.",
    labels: ["To"],
    buckets: exponentialBuckets(0.1, 10),
  },
  etcd_contained_prefix: {
    kind: "gauge",
    isExtension: true,
    help: "1 while --contain-growth rejects puts under a key prefix. The label is empty without --metrics-key-names.",
    labels: ["prefix"],
  },
  etcd_contained_requests_total: {
    kind: "counter",
    isExtension: true,
    help: "Total number of requests that --contain-growth has rejected.",
  },
  etcd_growing_prefix: {
    kind: "gauge",
    isExtension: true,
    help: "1 while one key prefix holds most of the newest data, and 80% to 100% of the quota is in use. Requires --contain-growth. The label is empty without --metrics-key-names.",
    labels: ["prefix"],
  },
  etcd_key_index_bytes: { kind: "gauge", isExtension: true, help: "Memory that the key index uses, in bytes." },
  etcd_key_index_full: {
    kind: "gauge",
    isExtension: true,
    help: "1 if the member rejects puts and lease grants because its key index is full.",
  },
  etcd_key_index_limit_bytes: {
    kind: "gauge",
    isExtension: true,
    help: "Size of the key index from which the member rejects puts. Absent without a memory limit.",
  },
  etcd_largest_prefix_bytes: {
    kind: "gauge",
    isExtension: true,
    help: "Total bytes of the current keys and values under each of the 20 largest prefixes. Requires --contain-growth and --metrics-key-names.",
    labels: ["prefix"],
  },
  etcd_prefix_quota: {
    kind: "gauge",
    isExtension: true,
    help: "Quota of a key prefix: the maximum number of keys (of=keys) or total bytes of keys and values (of=bytes).",
    labels: ["prefix", "of"],
  },
  etcd_prefix_quota_refused_requests_total: {
    kind: "counter",
    isExtension: true,
    help: "Total number of requests rejected because they would have exceeded the quota of a key prefix.",
    labels: ["prefix"],
  },
  etcd_prefix_usage: {
    kind: "gauge",
    isExtension: true,
    help: "Current usage of a key prefix with a quota: the number of keys (of=keys) or total bytes of keys and values (of=bytes).",
    labels: ["prefix", "of"],
  },
  etcd_rate_limited_requests_total: {
    kind: "counter",
    isExtension: true,
    help: "Total number of requests that exceeded a prefix or user rate limit, by outcome (delayed or refused).",
    labels: ["limit", "outcome"],
  },
  etcd_server_apply_commits_index: {
    kind: "gauge",
    isExtension: true,
    help: "Index of the last Raft entry that this member has applied. Legacy alias of etcd_server_proposals_applied_total.",
  },
  etcd_server_apply_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to apply one committed Raft entry, by operation and outcome.",
    labels: ["version", "op", "success"],
    buckets: A20,
  },
  etcd_server_client_requests_total: {
    kind: "counter",
    help: "Calls from clients, by kind (unary or stream) and by the API version that the client declares.",
    labels: ["type", "client_api_version"],
  },
  etcd_server_commits_total: {
    kind: "counter",
    isExtension: true,
    help: "Number of Raft entries that this member knows to be committed. Legacy alias of etcd_server_proposals_committed_total.",
  },
  etcd_server_feature_enabled: {
    kind: "gauge",
    help: "1 if this feature gate is on, 0 otherwise.",
    labels: ["name", "stage"],
  },
  etcd_server_has_leader: {
    kind: "gauge",
    help: "1 if this member knows the current leader, 0 otherwise. Without one, it cannot serve writes.",
  },
  etcd_server_health_failures: { kind: "counter", help: "Requests for /health that found this member unhealthy." },
  etcd_server_health_success: { kind: "counter", help: "Requests for /health that found this member healthy." },
  etcd_server_healthcheck: {
    kind: "gauge",
    help: "1 if this check of /livez or /readyz passed when it last ran, 0 otherwise.",
    labels: ["type", "name"],
  },
  etcd_server_healthchecks_total: {
    kind: "counter",
    help: "Runs of each check of /livez and /readyz, by outcome (success or error).",
    labels: ["type", "name", "status"],
  },
  etcd_server_heartbeat_send_failures_total: {
    kind: "counter",
    help: "Heartbeats that this member sent late as the leader, counted once per follower.",
  },
  etcd_server_id: {
    kind: "gauge",
    help: "Always 1. The label is this member's hexadecimal ID.",
    labels: ["server_id"],
  },
  etcd_server_is_leader: { kind: "gauge", help: "1 while this member leads the cluster, 0 otherwise." },
  etcd_server_is_learner: { kind: "gauge", help: "1 while this member replicates without a vote, 0 otherwise." },
  etcd_server_leader_commits_index: {
    kind: "gauge",
    isExtension: true,
    help: "The leader's commit index, as last known to this member.",
  },
  etcd_server_leader_changes_seen_total: {
    kind: "counter",
    help: "Times since startup that this member has learned of a new leader, including the first.",
  },
  etcd_server_learner_promote_failures: {
    kind: "counter",
    help: "Requests to promote a learner that this member rejected as the leader, by reason.",
    labels: ["Reason"],
  },
  etcd_server_learner_promote_successes: {
    kind: "counter",
    help: "Learners that this member has promoted as the leader.",
  },
  etcd_server_proposals_applied_total: {
    kind: "gauge",
    help: "Index of the last Raft entry that this member has applied.",
  },
  etcd_server_proposals_committed_total: {
    kind: "gauge",
    help: "Index of the last Raft entry that this member knows to be committed.",
  },
  etcd_server_proposals_failed_total: {
    kind: "counter",
    help: "Writes through this member that were dropped or timed out. Those that timed out may still be applied.",
  },
  etcd_server_proposals_pending: {
    kind: "gauge",
    help: "Writes through this member that are waiting to be committed and applied.",
  },
  etcd_server_quota_backend_bytes: {
    kind: "gauge",
    help: "Database size in bytes at which this member raises the NOSPACE alarm.",
  },
  etcd_server_range_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to read the keys of a range request from the store, by outcome.",
    labels: ["success"],
    buckets: A20,
  },
  etcd_server_read_indexes_failed_total: {
    kind: "counter",
    help: "ReadIndex rounds for linearizable reads that timed out without a confirmation from the leader.",
  },
  etcd_server_request_duration_seconds: {
    kind: "histogram",
    help: "Seconds from the arrival of a request until its result is ready, by request type and outcome.",
    labels: ["type", "success"],
    buckets: B14,
  },
  etcd_server_slow_apply_total: {
    kind: "counter",
    help: "Reads and Raft entries that took longer to execute than --warning-apply-duration.",
  },
  etcd_server_slow_read_indexes_total: {
    kind: "counter",
    help: "ReadIndex rounds that timed out, or whose confirmation arrived when it was no longer awaited.",
  },
  etcd_server_snapshot_apply_in_progress_total: {
    kind: "gauge",
    help: "1 while this member replaces its database with a snapshot from a peer, 0 otherwise.",
  },
  etcd_server_stale_snapshots_total: {
    kind: "counter",
    isExtension: true,
    help: "The total number of snapshots for clients that may be stale, because this member could not reach a quorum.",
  },
  etcd_server_storage_degraded: {
    kind: "gauge",
    isExtension: true,
    help: "1 if this member's storage has the problem that the label names, 0 otherwise. The member may still serve all requests.",
    labels: ["reason"],
  },
  etcd_server_version: {
    kind: "gauge",
    help: "Always 1. The label is the etcd release that this member is compatible with.",
    labels: ["server_version"],
  },
  etcd_server_withdrawn: {
    kind: "gauge",
    isExtension: true,
    help: "1 if this member has withdrawn from service for the reason that the label names, 0 otherwise.",
    labels: ["reason"],
  },
  etcd_snap_db_fsync_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to flush a snapshot received from a peer to disk.",
    buckets: B14,
  },
  etcd_snap_db_save_total_duration_seconds: {
    kind: "histogram",
    help: "Seconds taken to receive a snapshot from a peer into a file, including the flush.",
    buckets: exponentialBuckets(0.1, 10),
  },
  etcd_tls_certificate_expiration_timestamp_seconds: {
    kind: "gauge",
    isExtension: true,
    help: "Unix time in seconds of the earliest expiry among the certificates or revocation lists in a TLS file.",
    labels: ["file"],
  },
  etcd_ts_cpu_cores: {
    kind: "gauge",
    isExtension: true,
    help: "Number of cores that this process may run on, or the CPU limit of its control group if that is lower.",
  },
  etcd_ts_memory_bytes: {
    kind: "gauge",
    isExtension: true,
    help: "Bytes of RAM that this process occupies, without mapped files such as the database.",
  },
  etcd_ts_memory_max_bytes: {
    kind: "gauge",
    isExtension: true,
    help: "Value that etcd_ts_memory_bytes can reach with the host's available memory, or the limit of the control group if that is lower.",
  },
  etcd_ts_thread_cpu_seconds_total: {
    kind: "counter",
    isExtension: true,
    help: "CPU seconds of each thread that handles every write (main, edge, wal and apply). A rate near 1 limits the write rate.",
    labels: ["number", "thread"],
  },
  etcd_ts_shared_lock_seconds_total: {
    kind: "counter",
    isExtension: true,
    help: "CPU seconds for which threads held the locks of the queues between them, estimated from samples.",
  },
  etcd_ts_raft_settings_info: {
    kind: "gauge",
    isExtension: true,
    help: "Always 1. The labels are the values of the flags with the same names, and the memory budget of the Raft log.",
    labels: ["election_timeout", "heartbeat_interval", "log_bytes_max", "snapshot_catchup_entries", "snapshot_count"],
  },
  etcd_ts_build_info: {
    kind: "gauge",
    isExtension: true,
    help: "Always 1. The labels are the release of etcd-ts that this member runs, and the Git commit of its build.",
    labels: ["revision", "version"],
  },
  etcd_wal_fsync_duration_seconds: {
    kind: "histogram",
    isExtension: true,
    help: "Latency distribution of WAL fsync calls. Legacy alias of etcd_disk_wal_fsync_duration_seconds.",
    buckets: B14,
  },
  grpc_server_handled_total: {
    kind: "counter",
    help: "Calls that have ended, by method and gRPC status code.",
    labels: ["grpc_type", "grpc_service", "grpc_method", "grpc_code"],
  },
  grpc_server_handling_seconds: {
    kind: "histogram",
    help: "Seconds from the start of a call to its end, by method. Requires --metrics=extensive.",
    labels: ["grpc_type", "grpc_service", "grpc_method"],
    buckets: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
  },
  grpc_server_msg_received_total: {
    kind: "counter",
    help: "Request messages that have arrived in unary and streaming calls, by method.",
    labels: ["grpc_type", "grpc_service", "grpc_method"],
  },
  grpc_server_msg_sent_total: {
    kind: "counter",
    help: "Response messages that have left in unary and streaming calls, by method.",
    labels: ["grpc_type", "grpc_service", "grpc_method"],
  },
  grpc_server_started_total: {
    kind: "counter",
    help: "Calls that have begun, by method.",
    labels: ["grpc_type", "grpc_service", "grpc_method"],
  },
  os_fd_limit: { kind: "gauge", help: "Soft limit on the files and sockets that this process may have open." },
  os_fd_used: { kind: "gauge", help: "Files and sockets that this process has open." },
  process_cpu_seconds_total: {
    kind: "counter",
    help: "CPU seconds that all threads have consumed, in user and kernel mode.",
  },
  process_max_fds: { kind: "gauge", help: "Limit on the files and sockets that this process may have open." },
  process_network_receive_bytes_total: {
    kind: "counter",
    help: "Incoming bytes on all interfaces of this process's network namespace.",
  },
  process_network_transmit_bytes_total: {
    kind: "counter",
    help: "Outgoing bytes on all interfaces of this process's network namespace.",
  },
  process_open_fds: { kind: "gauge", help: "Files and sockets that this process has open." },
  process_resident_memory_bytes: {
    kind: "gauge",
    help: "Bytes of RAM that this process occupies, including mapped pages of the database.",
  },
  process_start_time_seconds: { kind: "gauge", help: "Unix time in seconds at which this process was launched." },
  process_virtual_memory_bytes: {
    kind: "gauge",
    help: "Bytes of address space that this process has mapped, most of it without RAM.",
  },
  process_virtual_memory_max_bytes: {
    kind: "gauge",
    help: "Soft limit on this process's address space in bytes, or 2^64 if there is none.",
  },
  promhttp_metric_handler_requests_in_flight: { kind: "gauge", help: "Requests for /metrics that are in progress." },
  promhttp_metric_handler_requests_total: {
    kind: "counter",
    help: "Requests for /metrics that have ended, by response status.",
    labels: ["code"],
  },
} as const satisfies Readonly<Record<string, MetricDefinition>>;

export type MetricName = keyof typeof definitions;

/** The names of all metrics of the given kind. */
export type NameOf<Kind extends MetricKind> = {
  [Name in MetricName]: (typeof definitions)[Name]["kind"] extends Kind ? Name : never;
}[MetricName];
