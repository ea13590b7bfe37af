# Unit tests for alerts.yml; run them with `promtool test rules alerts.test.yml`. They cover a three-member cluster that
# loses two members, a cluster with a full database, and a healthy one.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="etcd-a",instance="1"}', values: "1x30" }
      - { series: 'up{job="etcd-a",instance="2"}', values: "1x9 0x20" }
      - { series: 'up{job="etcd-a",instance="3"}', values: "1x19 0x10" }
      - { series: 'etcd_server_has_leader{job="etcd-a",instance="1"}', values: "1x19 0x10" }
      - { series: 'up{job="etcd-b",instance="1"}', values: "1x30" }
      - { series: 'etcd_server_has_leader{job="etcd-b",instance="1"}', values: "1x30" }
      - { series: 'etcd_server_leader_changes_seen_total{job="etcd-b",instance="1"}', values: "1x30" }
      - { series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd-b",instance="1"}', values: "90x30" }
      - { series: 'etcd_server_quota_backend_bytes{job="etcd-b",instance="1"}', values: "100x30" }
      - { series: 'etcd_debugging_server_alarms{job="etcd-b",instance="1",alarm_type="NOSPACE"}', values: "0x19 1x10" }
      - { series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd-c",instance="1"}', values: "90x30" }
      - { series: 'etcd_server_quota_backend_bytes{job="etcd-c",instance="1"}', values: "-1x30" }
    alert_rule_test:
      - alertname: EtcdMemberDown
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a, instance: "2" }
            exp_annotations: { summary: "2 of etcd-a is down" }
      - { alertname: EtcdNoQuorum, eval_time: 18m }
      - alertname: EtcdNoQuorum
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd-a }
            exp_annotations: { summary: "etcd-a has lost quorum and cannot accept writes (members up: 1)" }
      - alertname: EtcdNoLeader
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd-a, instance: "1" }
            exp_annotations: { summary: "1 of etcd-a has no leader" }
      - alertname: EtcdDatabaseNearlyFull
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-b, instance: "1" }
            exp_annotations:
              summary: "The database of 1 is at 90% of its quota"
              description: "Compact and defragment, or raise --quota-backend-bytes."
      - alertname: EtcdAlarm
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd-b, alarm_type: NOSPACE }
            exp_annotations:
              summary: "etcd-b has an active NOSPACE alarm"
              description: "NOSPACE: writes are rejected. CORRUPT: the members' data is inconsistent."
      - { alertname: EtcdManyLeaderChanges, eval_time: 25m }
  - interval: 1m
    input_series:
      - { series: 'etcd_backup_gaps{job="etcd-a",instance="1"}', values: "0x9 1x89 0x100" }
      - { series: 'etcd_backup_gaps{job="etcd-a",instance="2"}', values: "0x101 1x77 2x20" }
    alert_rule_test:
      - { alertname: EtcdBackupGap, eval_time: 9m }
      - alertname: EtcdBackupGap
        eval_time: 11m
        exp_alerts: &gap
          - exp_labels: { severity: warning, job: etcd-a }
            exp_annotations:
              summary: "Some revisions cannot be restored from the backup of etcd-a"
              description: "etcdutl snapshot list shows the revisions that can. See the leader's log for the cause."
      - { alertname: EtcdBackupGap, eval_time: 161m }
      - { alertname: EtcdBackupGap, eval_time: 181m, exp_alerts: *gap }
  - interval: 1m
    input_series:
      - { series: 'etcd_backup_conflict{job="etcd-a",instance="1"}', values: "0x30" }
      - { series: 'etcd_backup_conflict{job="etcd-a",instance="2"}', values: "0x9 1x20" }
    alert_rule_test:
      - { alertname: EtcdBackupConflict, eval_time: 9m }
      - alertname: EtcdBackupConflict
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a }
            exp_annotations:
              summary: "The backup location of etcd-a holds another history; the cluster may have lost its data"
  - interval: 1m
    input_series:
      - { series: 'etcd_server_withdrawn{job="etcd-a",instance="1",reason="disk-full"}', values: "0x9 1x20" }
      - { series: 'etcd_server_withdrawn{job="etcd-b",instance="1",reason="drained"}', values: "1x30" }
    alert_rule_test:
      - { alertname: EtcdMemberWithdrawn, eval_time: 10m }
      - alertname: EtcdMemberWithdrawn
        eval_time: 14m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a, instance: "1", reason: disk-full }
            exp_annotations:
              summary: "1 has withdrawn from service: disk-full"
              description: "Its clients use the other members. Repair it before another member fails."
  - interval: 30s
    input_series:
      - { series: 'etcd_server_storage_degraded{job="etcd-a",instance="1",reason="wal-stalled"}', values: "0x9 1x20" }
      - { series: 'etcd_network_peer_relayed{job="etcd-a",instance="1",To="b"}', values: "0x9 1x20" }
    alert_rule_test:
      - { alertname: EtcdStorageDegraded, eval_time: 5m }
      - { alertname: EtcdPeerLinkBroken, eval_time: 5m }
      - alertname: EtcdStorageDegraded
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a, instance: "1", reason: wal-stalled }
            exp_annotations:
              summary: "The storage of 1 is degraded: wal-stalled"
              description: "Its clients may not notice yet. Repair its disk before another member fails."
      - alertname: EtcdPeerLinkBroken
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a, instance: "1", To: b }
            exp_annotations:
              summary: "1 reaches member b only through another member"
              description: "Repair the network between their peer URLs before another member fails."
  # The diverged member is not scraped, but its peer reports it.
  - interval: 1m
    input_series:
      - { series: 'etcd_divergence_detected{job="etcd-a",instance="1"}', values: "0x30" }
      - { series: 'etcd_divergence_peers{job="etcd-a",instance="1"}', values: "0x9 1x20" }
    alert_rule_test:
      - { alertname: EtcdMembersDiverged, eval_time: 9m }
      - alertname: EtcdMembersDiverged
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd-a }
            exp_annotations:
              summary: "The members of etcd-a hold different data"
              description: "Run etcdctl doctor. Delete nothing: the member that differs may hold the only good data."
  # The leader of etcd-a is etcd, which has no backup metrics. The leader of etcd-b backs up.
  - interval: 1m
    input_series:
      - { series: 'etcd_backup_restorable_timestamp_seconds{job="etcd-a",instance="1"}', values: "0x30" }
      - { series: 'etcd_backup_restorable_timestamp_seconds{job="etcd-b",instance="1"}', values: "0x30" }
      - { series: 'etcd_backup_restorable_timestamp_seconds{job="etcd-b",instance="2"}', values: "0+60x30" }
    alert_rule_test:
      - alertname: EtcdBackupLate
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a }
            exp_annotations:
              summary: "The backup of etcd-a lacks at least the last 5 minutes of writes"
              description: "See the leader's log. Only an etcd-ts leader with --backup-to makes backups."
  # A member of etcd-a leaves service discovery, etcd-b removes a member, and etcd-c disappears.
  - interval: 1m
    input_series:
      - { series: 'up{job="etcd-a",instance="1"}', values: "1x120" }
      - { series: 'up{job="etcd-a",instance="2"}', values: "1x9 stale" }
      - { series: 'etcd_network_known_peers{job="etcd-a",instance="1",Remote="1"}', values: "1x120" }
      - { series: 'etcd_network_known_peers{job="etcd-a",instance="1",Remote="2"}', values: "1x120" }
      - { series: 'etcd_network_active_peers{job="etcd-a",instance="1",Remote="2"}', values: "1x9 0x110" }
      - { series: 'up{job="etcd-b",instance="1"}', values: "1x120" }
      - { series: 'up{job="etcd-b",instance="2"}', values: "1x9 stale" }
      - { series: 'etcd_network_known_peers{job="etcd-b",instance="1",Remote="1"}', values: "1x120" }
      - { series: 'etcd_network_known_peers{job="etcd-b",instance="1",Remote="2"}', values: "1x9 0x110" }
      - { series: 'etcd_network_active_peers{job="etcd-b",instance="1",Remote="2"}', values: "1x9 0x110" }
      - { series: 'up{job="etcd-c",instance="1"}', values: "1x9 stale" }
      - { series: 'etcd_auto_maintenance_blocked{job="etcd-a",instance="1"}', values: "1x120" }
    alert_rule_test:
      - { alertname: EtcdMembersMissing, eval_time: 12m }
      - alertname: EtcdMembersMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a }
            exp_annotations:
              summary: "Service discovery lacks 1 of the members of etcd-a"
      - { alertname: EtcdClusterMissing, eval_time: 12m }
      - alertname: EtcdClusterMissing
        eval_time: 120m
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd-c }
            exp_annotations:
              summary: "Service discovery finds no member of etcd-c"
      - { alertname: EtcdPeerUnreachable, eval_time: 12m }
      - alertname: EtcdPeerUnreachable
        eval_time: 120m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a, instance: "1" }
            exp_annotations:
              summary: "1 of etcd-a cannot reach 1 of its peers"
      - { alertname: EtcdMaintenanceBlocked, eval_time: 12m }
      - alertname: EtcdMaintenanceBlocked
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-a }
            exp_annotations:
              summary: "Automatic maintenance of etcd-a has been blocked for 30 minutes"
              description: "The members log the reason."
  # No target has ever existed.
  - interval: 1m
    alert_rule_test:
      - alertname: EtcdClusterMissing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "Service discovery finds no member of any etcd cluster" }
  - interval: 1m
    input_series:
      - { series: 'etcd_contained_prefix{job="etcd-a",instance="1"}', values: "1x5" }
      - { series: 'etcd_growing_prefix{job="etcd-b",instance="1",prefix="/b/"}', values: "1x5" }
    alert_rule_test:
      - alertname: EtcdPrefixGrowing
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd-b, prefix: /b/ }
            exp_annotations:
              summary: "etcd-b is above 80% of its quota, and most of its newest data is under /b/"
              description: "No writes are rejected yet. Run etcdctl doctor as root to see the prefix, and check the client that writes there."
      - alertname: EtcdPrefixContained
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd-a }
            exp_annotations:
              summary: "etcd-a rejects puts under a prefix, which is filling the database"
              description: "The database is at its quota. Run etcdctl doctor as root to see the prefix. NOSPACE follows when other clients have used up the reserve."
  - interval: 1m
    input_series:
      - { series: 'etcd_key_index_bytes{job="etcd",instance="1"}', values: "70 90 90 100" }
      - { series: 'etcd_key_index_limit_bytes{job="etcd",instance="1"}', values: "100x3" }
      - { series: 'etcd_key_index_full{job="etcd",instance="1"}', values: "0 0 0 1" }
    alert_rule_test:
      - alertname: EtcdKeyIndexNearlyFull
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd, instance: "1" }
            exp_annotations:
              summary: "The key index of 1 is at 90% of its share of the memory limit"
              description: "At 100%, the member rejects puts. Raise its memory limit, or run etcdctl doctor."
      - alertname: EtcdKeyIndexFull
        eval_time: 2m
      - alertname: EtcdKeyIndexFull
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd, instance: "1" }
            exp_annotations:
              summary: "1 rejects puts, because its key index is too large for its memory limit"
              description: "Raise its memory limit, or run etcdctl doctor."
