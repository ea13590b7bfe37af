/** Expectations for the /metrics test: the known differences from etcd, and the series whose values must be equal. */

/** Metrics that etcd exports and etcd-ts does not, with the reason. The test fails if etcd-ts exports one of them. */
export const absent: Readonly<Record<string, string>> = {
  etcd_debugging_disk_backend_commit_rebalance_duration_seconds:
    "a bbolt commit phase that is not a separate step in LMDB",
  etcd_debugging_snap_save_marshalling_duration_seconds: "no .snap file is written",
  etcd_debugging_snap_save_total_duration_seconds: "no .snap file is written",
  etcd_server_go_version: "etcd-ts does not use Go",
  etcd_snap_fsync_duration_seconds: "no .snap file is written",
};

/** Additional metrics that etcd-ts exports, because older guides alert on these names. */
export const legacyMetrics: readonly string[] = [
  "etcd_server_apply_commits_index",
  "etcd_server_commits_total",
  "etcd_server_leader_commits_index",
  "etcd_wal_fsync_duration_seconds",
];

/** Metrics of etcd-ts extensions that are exported with the default options. */
export const extensionMetrics: readonly string[] = [
  "etcd_key_index_bytes",
  "etcd_key_index_full",
  "etcd_divergence_detected",
  "etcd_divergence_history_info",
  "etcd_divergence_peer_info",
  "etcd_divergence_peers",
  "etcd_divergence_quarantined",
  "etcd_divergence_verified_index",
  "etcd_server_stale_snapshots_total",
  "etcd_server_storage_degraded",
  "etcd_server_withdrawn",
  "etcd_disk_backend_verified_timestamp_seconds",
  "etcd_disk_space_low",
  "etcd_disk_space_scarce",
  "etcd_network_peer_offline",
  "etcd_ts_build_info",
  "etcd_ts_cpu_cores",
  "etcd_ts_memory_bytes",
  "etcd_ts_memory_max_bytes",
  "etcd_ts_raft_settings_info",
  "etcd_ts_thread_cpu_seconds_total",
  "etcd_ts_shared_lock_seconds_total",
];

const slow = "increases only when the machine is briefly slow";

/** Series that may be nonzero on etcd in this test and zero on etcd-ts, with the reason. */
export const mayStayZero: Readonly<Record<string, string>> = {
  etcd_mvcc_db_open_read_transactions: "bbolt always holds one; LMDB has one open only around reads",
  etcd_server_heartbeat_send_failures_total: slow,
  etcd_server_proposals_failed_total: slow,
  etcd_server_proposals_pending: slow,
  etcd_server_read_indexes_failed_total: slow,
  etcd_server_slow_apply_total: slow,
  etcd_server_slow_read_indexes_total: slow,
};

/** Prefixes of the counters and gauges that must have equal values after the same requests. */
export const equalPrefixes = [
  "etcd_mvcc_put_total",
  "etcd_mvcc_delete_total",
  "etcd_mvcc_txn_total",
  "etcd_mvcc_range_total",
  "etcd_debugging_mvcc_keys_total",
  "etcd_debugging_mvcc_current_revision",
  "etcd_server_has_leader",
  "etcd_server_is_leader",
  "etcd_server_version",
  "etcd_server_quota_backend_bytes",
  'grpc_server_handled_total{grpc_code="OK",grpc_method="Put"',
  'grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Put"',
  'grpc_server_handled_total{grpc_code="OK",grpc_method="Range"',
  'grpc_server_handled_total{grpc_code="OK",grpc_method="DeleteRange"',
  'grpc_server_handled_total{grpc_code="OK",grpc_method="Txn"',
  'grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Txn"',
  'grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Range"',
  'grpc_server_handled_total{grpc_code="OK",grpc_method="Snapshot"',
  'grpc_server_handled_total{grpc_code="OK",grpc_method="LeaseKeepAlive"',
  'grpc_server_msg_received_total{grpc_method="Put"',
  'grpc_server_msg_received_total{grpc_method="LeaseKeepAlive"',
  'grpc_server_msg_sent_total{grpc_method="LeaseKeepAlive"',
  'grpc_server_handling_seconds_count{grpc_method="Put"',
  'grpc_server_handling_seconds_count{grpc_method="Txn"',
  'grpc_server_handling_seconds_count{grpc_method="LeaseKeepAlive"',
  'etcd_server_client_requests_total{client_api_version="3.9"',
  "etcd_disk_backend_snapshot_duration_seconds_count",
  "etcd_server_feature_enabled",
  "etcd_server_healthcheck",
  "etcd_server_health_success",
  "etcd_server_request_duration_seconds_count",
  "etcd_server_apply_duration_seconds_count",
  "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds_count",
  "etcd_debugging_mvcc_events_total",
  "etcd_debugging_mvcc_watcher_total",
  "etcd_debugging_mvcc_compact_revision",
  "etcd_debugging_mvcc_db_compaction_keys_total",
  "etcd_debugging_lease_granted_total",
  "etcd_debugging_lease_revoked_total",
  "etcd_debugging_lease_ttl_total_sum",
  "etcd_debugging_server_alarms",
  "etcd_debugging_auth_revision",
] as const;
