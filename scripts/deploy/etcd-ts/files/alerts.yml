# Prometheus alerting rules for an etcd cluster. Load them with `rule_files: [alerts.yml]`. Each cluster must be one
# scrape job whose name contains "etcd". See docs/monitoring.md for how to respond to each alert.
groups:
  - name: etcd
    rules:
      - alert: EtcdMemberDown
        expr: up{job=~".*etcd.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is down"

      # A target that leaves service discovery, as a pending pod does, is not reported as down. The expected number is
      # the size of the cluster. If no member reports that, it is the recent number of targets.
      - alert: EtcdMembersMissing
        expr: >
          (max by (job) (sum by (job, instance) (etcd_network_known_peers{job=~".*etcd.*"}))
          or max_over_time((count by (job) (up{job=~".*etcd.*"}))[1h:1m]))
          - count by (job) (up{job=~".*etcd.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Service discovery lacks {{ $value }} of the members of {{ $labels.job }}"

      # absent() alone would miss the loss of one cluster among several.
      - alert: EtcdClusterMissing
        expr: >
          (group by (job) (max_over_time(up{job=~".*etcd.*"}[1d])) unless on (job) up{job=~".*etcd.*"})
          or on () absent(up{job=~".*etcd.*"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'Service discovery finds no member of {{ or $labels.job "any etcd cluster" }}'

      # The known peers include the member itself. A peer that has never connected has no series among the active ones.
      - alert: EtcdPeerUnreachable
        expr: >
          count by (job, instance) (etcd_network_known_peers{job=~".*etcd.*"} == 1
          unless on (job, instance, Remote) etcd_network_active_peers{job=~".*etcd.*"} > 0) - 1 > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot reach {{ $value }} of its peers"

      - alert: EtcdNoQuorum
        expr: sum by (job) (up{job=~".*etcd.*"}) <= count by (job) (up{job=~".*etcd.*"}) / 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has lost quorum and cannot accept writes (members up: {{ $value }})"

      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has no leader"

      - alert: EtcdManyLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} has changed its leader {{ $value | printf "%.0f" }} times in 15 minutes'
          description: "Check disk latency and the network between the members first."

      - alert: EtcdAlarm
        expr: max by (job, alarm_type) (etcd_debugging_server_alarms{job=~".*etcd.*"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has an active {{ $labels.alarm_type }} alarm"
          description: "NOSPACE: writes are rejected. CORRUPT: the members' data is inconsistent."

      # A member that keeps withdrawing and returning also counts.
      - alert: EtcdMemberWithdrawn
        expr: avg_over_time(etcd_server_withdrawn{job=~".*etcd.*", reason!="drained"}[5m]) > 0.5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has withdrawn from service: {{ $labels.reason }}"
          description: "Its clients use the other members. Repair it before another member fails."

      - alert: EtcdStorageDegraded
        expr: avg_over_time(etcd_server_storage_degraded{job=~".*etcd.*"}[2m]) > 0.5
        labels: { severity: warning }
        annotations:
          summary: "The storage of {{ $labels.instance }} is degraded: {{ $labels.reason }}"
          description: "Its clients may not notice yet. Repair its disk before another member fails."

      - alert: EtcdPeerLinkBroken
        expr: avg_over_time(etcd_network_peer_relayed{job=~".*etcd.*"}[2m]) > 0.5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches member {{ $labels.To }} only through another member"
          description: "Repair the network between their peer URLs before another member fails."

      - alert: EtcdMembersDiverged
        expr: max by (job) (etcd_divergence_detected{job=~".*etcd.*"} + etcd_divergence_peers{job=~".*etcd.*"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "The members of {{ $labels.job }} hold different data"
          description: "Run etcdctl doctor. Delete nothing: the member that differs may hold the only good data."

      - alert: EtcdDatabaseNearlyFull
        expr: >
          etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}
          / (etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The database of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its quota"
          description: "Compact and defragment, or raise --quota-backend-bytes."

      - alert: EtcdDatabaseFullSoon
        expr: >
          predict_linear(etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}[2h], 12 * 3600)
          > (etcd_server_quota_backend_bytes{job=~".*etcd.*"} > 0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The database of {{ $labels.instance }} will reach its quota within 12 hours at the current growth rate"

      - alert: EtcdDatabaseMostlyFree
        expr: >
          etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} > 2e8
          and etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"}
          / etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} < 0.45
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The database of {{ $labels.instance }} ({{ $value | humanize1024 }}B) consists mostly of free pages"
          description: "Run etcdctl defrag to reclaim the space."

      - alert: EtcdMaintenanceBlocked
        expr: max by (job) (etcd_auto_maintenance_blocked{job=~".*etcd.*"}) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Automatic maintenance of {{ $labels.job }} has been blocked for 30 minutes"
          description: "The members log the reason."

      - alert: EtcdPrefixGrowing
        expr: max by (job, prefix) (etcd_growing_prefix{job=~".*etcd.*"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is above 80% of its quota, and most of its newest data is under {{ or $labels.prefix `one prefix` }}"
          description: "No writes are rejected yet. Run etcdctl doctor as root to see the prefix, and check the client that writes there."

      - alert: EtcdPrefixContained
        expr: max by (job, prefix) (etcd_contained_prefix{job=~".*etcd.*"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} rejects puts under {{ or $labels.prefix `a prefix` }}, which is filling the database"
          description: "The database is at its quota. Run etcdctl doctor as root to see the prefix. NOSPACE follows when other clients have used up the reserve."

      - alert: EtcdKeyIndexNearlyFull
        expr: etcd_key_index_bytes{job=~".*etcd.*"} / etcd_key_index_limit_bytes{job=~".*etcd.*"} > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The key index of {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its share of the memory limit"
          description: "At 100%, the member rejects puts. Raise its memory limit, or run etcdctl doctor."

      - alert: EtcdKeyIndexFull
        expr: etcd_key_index_full{job=~".*etcd.*"} == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects puts, because its key index is too large for its memory limit"
          description: "Raise its memory limit, or run etcdctl doctor."

      - alert: EtcdSlowDisk
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile WAL fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"

      - alert: EtcdSlowCommits
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile backend commit latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"

      - alert: EtcdSlowCalls
        expr: >
          histogram_quantile(0.99, sum by (job, instance, grpc_method, le)
          (rate(grpc_server_handling_seconds_bucket{job=~".*etcd.*", grpc_type="unary", grpc_method!="Defragment"}[5m]))) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile latency of {{ $labels.grpc_method }} calls to {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Only members with --metrics extensive report this latency."

      - alert: EtcdSlowMembers
        expr: >
          histogram_quantile(0.99, sum by (job, instance, To, le)
          (rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile round-trip time from {{ $labels.instance }} to member {{ $labels.To }} is {{ $value | humanizeDuration }}"

      - alert: EtcdProposalsFail
        expr: rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[5m]) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize }} failed proposals per second"

      - alert: EtcdApplyBehind
        expr: >
          etcd_server_proposals_committed_total{job=~".*etcd.*"}
          - etcd_server_proposals_applied_total{job=~".*etcd.*"} > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} committed entries that are not yet applied"

      - alert: EtcdMemberBehind
        expr: >
          max by (job) (etcd_server_proposals_committed_total{job=~".*etcd.*"}) - on (job) group_right ()
          etcd_server_proposals_committed_total{job=~".*etcd.*"} > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind its peers"

      - alert: EtcdCallsFail
        expr: >
          sum by (job, instance) (rate(grpc_server_handled_total{job=~".*etcd.*",
          grpc_code=~"Unavailable|Internal|DataLoss|DeadlineExceeded|ResourceExhausted"}[5m]))
          / sum by (job, instance) (rate(grpc_server_handled_total{job=~".*etcd.*"}[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.instance }} fail"

      - alert: EtcdFewDescriptorsLeft
        expr: os_fd_used{job=~".*etcd.*"} / os_fd_limit{job=~".*etcd.*"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open"

      # Followers report 0, so this also fires if there is no leader, or if the leader makes no backups.
      - alert: EtcdBackupLate
        expr: time() - max by (job) (etcd_backup_restorable_timestamp_seconds{job=~".*etcd.*"}) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The backup of {{ $labels.job }} lacks at least the last 5 minutes of writes"
          description: "See the leader's log. Only an etcd-ts leader with --backup-to makes backups."

      # A gap stays in the backup until it expires, so this fires only for an hour after each new one.
      - alert: EtcdBackupGap
        expr: |
          max by (job) (etcd_backup_gaps{job=~".*etcd.*"}) > 0
          unless max by (job) (etcd_backup_gaps{job=~".*etcd.*"})
            <= max by (job) (max_over_time(etcd_backup_gaps{job=~".*etcd.*"}[10m] offset 1h))
        labels: { severity: warning }
        annotations:
          summary: "Some revisions cannot be restored from the backup of {{ $labels.job }}"
          description: "etcdutl snapshot list shows the revisions that can. See the leader's log for the cause."

      - alert: EtcdBackupConflict
        expr: max by (job) (etcd_backup_conflict{job=~".*etcd.*"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The backup location of {{ $labels.job }} holds another history; the cluster may have lost its data"

      - alert: EtcdCertificateExpires
        expr: etcd_tls_certificate_expiration_timestamp_seconds{job=~".*etcd.*"} - time() < 7 * 24 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
