# Alerting rules for Prometheus. For its operator, put `groups` into the `spec` of a PrometheusRule. All rules expect that the
# members have the label `job="etcd"`. Documentation/Operations/Monitoring.md says what to do about each problem.
groups:
  - name: etcd
    rules:
      - alert: EtcdMemberDown
        expr: up{job="etcd"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          runbook: Documentation/Operations/Runbook.md#member-silent
      - alert: EtcdAllMembersDown
        # Members that are down report nothing, and service discovery may have dropped them all.
        expr: absent(up{job="etcd"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of the cluster responds."
          runbook: Documentation/Operations/Recovery.md
      - alert: EtcdMemberVanished
        # Service discovery drops a member without `up` becoming 0. The others still know it, until it is removed from the cluster.
        expr: max by (job) (count by (job, instance) (etcd_network_known_peers{job="etcd"} == 1)) > count by (job) (up{job="etcd"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The cluster {{ $labels.job }} has {{ $value }} members, but Prometheus finds fewer."
          runbook: Documentation/Operations/Members.md
      - alert: EtcdMajorityAtRisk
        # Learners and read replicas have no vote. One that is down counts as what it last was.
        expr: >-
          count by (job) (up{job="etcd"} == 1 unless last_over_time(etcd_server_is_learner{job="etcd"}[1d]) == 1)
          <= floor(count by (job) (up{job="etcd"} unless last_over_time(etcd_server_is_learner{job="etcd"}[1d]) == 1) / 2) + 1
          and count by (job) (up{job="etcd"} unless last_over_time(etcd_server_is_learner{job="etcd"}[1d]) == 1) > 2
          and count by (job) (up{job="etcd"} == 0 unless last_over_time(etcd_server_is_learner{job="etcd"}[1d]) == 1) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "If one more member fails, the cluster {{ $labels.job }} accepts no writes."
          runbook: Documentation/Operations/Runbook.md#member-silent
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job="etcd"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader."
          runbook: Documentation/Operations/Runbook.md#no-leader
      - alert: EtcdLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total{job="etcd"}[15m]) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} new leaders in 15 minutes."
          runbook: Documentation/Operations/Monitoring.md#alerts
      - alert: EtcdHeartbeatsDelayed
        expr: histogram_quantile(0.99, rate(etcd_debugging_server_tick_delay_seconds_bucket{job="etcd"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} handles heartbeats late: its machine is overloaded."
          runbook: Documentation/Operations/WhoDoesWhat.md#busy-clients-and-keys

      - alert: EtcdMemberCorrupt
        expr: etcd_server_is_corrupt{job="etcd"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The data of {{ $labels.instance }} are corrupt. Its log names the remedy."
          runbook: Documentation/Operations/Runbook.md#damage
      - alert: EtcdSplitBrain
        expr: etcd_server_finding{job="etcd",code="two-clusters"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found one of its members in another cluster. Both may take writes."
          runbook: Documentation/Operations/Runbook.md#two-clusters
      - alert: EtcdRestoreDiffers
        expr: etcd_server_finding{job="etcd",code=~"restore-differs|backup-key-differs"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "After a total loss, the backup of {{ $labels.instance }} may not bring this cluster back."
          runbook: Documentation/Operations/Runbook.md#restore-differs
      - alert: EtcdHistoryContinued
        expr: etcd_server_finding{job="etcd",code="history-continued"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Another cluster was restored from the backup of {{ $labels.instance }}. Both may take writes."
          runbook: Documentation/Operations/Runbook.md#history-continued
      - alert: EtcdPeerURLDiffers
        expr: etcd_server_finding{job="etcd",code="peer-url-differs"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster does not know the peer URL of {{ $labels.instance }}. `etcdctl check cluster` names the command."
          runbook: Documentation/Operations/Runbook.md#peer-url-differs
      - alert: EtcdMembersDiffer
        expr: etcd_server_finding{job="etcd",code=~"data-undecided|members-differ|passwords-differ|leases-differ|settings-differ"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} differs from other members ({{ $labels.code }}). Its log names the remedy."
          runbook: Documentation/Operations/Runbook.md#differences
      - alert: EtcdCannotRecover
        expr: etcd_server_finding{job="etcd",code=~"cannot-heal|cannot-repair|data-unconfirmed"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Damage or a lost disk would need an operator now ({{ $labels.code }} at {{ $labels.instance }})."
          runbook: Documentation/Operations/Runbook.md#risks
      - alert: EtcdCertificateExpires
        expr: etcd_server_finding{job="etcd",code=~"certificate-expires|certificate-expired"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends soon, or has ended. `etcdctl check cluster` names it."
          runbook: Documentation/Operations/Runbook.md#certificate-expires
      - alert: EtcdCertificateUnusable
        expr: etcd_server_finding{job="etcd",code=~"certificate-unusable|certificate-refused"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "New connections of {{ $labels.instance }} may fail ({{ $labels.code }}). Its log names the file."
          runbook: Documentation/Operations/Runbook.md#certificate-unusable
      - alert: EtcdWritesStalled
        expr: etcd_server_finding{job="etcd",code=~"writes-stalled|calls-fail"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No write succeeds at {{ $labels.instance }} ({{ $labels.code }})."
          runbook: Documentation/Operations/Runbook.md#sick-members-and-links
      - alert: EtcdMemberSick
        expr: etcd_server_finding{job="etcd",code=~"link-down|disk-stalled|disk-slow|process-starved|member-lags|log-blocked"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} works only in part ({{ $labels.code }})."
          runbook: Documentation/Operations/Runbook.md#sick-members-and-links
      - alert: EtcdAlarm
        expr: max by (job, alarm_type, server_id) (etcd_debugging_server_alarms{job="etcd"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.server_id }} has the alarm {{ $labels.alarm_type }}."
          runbook: Documentation/Operations/Runbook.md#members-and-alarms
      - alert: EtcdMemoryFull
        expr: etcd_server_finding{job="etcd",code="memory-full"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes, because its store fills its memory limit."
          runbook: Documentation/Operations/Runbook.md#memory-full
      - alert: EtcdMemoryFilling
        expr: etcd_server_finding{job="etcd",code="memory-filling"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.instance }} will soon fill its memory limit."
          runbook: Documentation/Operations/Runbook.md#memory-filling
      - alert: EtcdVolumeFull
        expr: etcd_server_finding{job="etcd",code="volume-full"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Writes are refused, because the volume of {{ $labels.instance }} is full."
          runbook: Documentation/Operations/Runbook.md#volume-full
      - alert: EtcdVolumeFilling
        expr: etcd_server_finding{job="etcd",code="volume-filling"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The volume of {{ $labels.instance }} is nearly full."
          runbook: Documentation/Operations/Runbook.md#volume-filling
      - alert: EtcdReserveRefusesWrites
        expr: increase(etcd_server_quota_reserve_refusals_total{job="etcd"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes, because only the reserve of its quota is left."
          runbook: Documentation/Operations/DiskSpace.md
      - alert: EtcdQuotaNearlyReached
        expr: etcd_server_quota_nearly_reached{job="etcd"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The database of {{ $labels.instance }} has reached 80 % of its quota. `etcdctl top prefixes` shows what fills it."
          runbook: Documentation/Operations/DiskSpace.md

      - alert: EtcdLogDiskHangs
        expr: etcd_disk_wal_stalled_seconds{job="etcd"} > 5
        labels: {severity: critical}
        annotations:
          summary: "The disk with the log of {{ $labels.instance }} has not responded for {{ $value | humanizeDuration }}."
          runbook: Documentation/Operations/Troubleshooting.md#failing-disks
      - alert: EtcdLogDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One of a hundred syncs of the log of {{ $labels.instance }} takes {{ $value | humanizeDuration }}."
          runbook: Documentation/Operations/Monitoring.md#alerts
      - alert: EtcdDatabaseDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job="etcd"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One of a hundred commits to the database of {{ $labels.instance }} takes {{ $value | humanizeDuration }}."
          runbook: Documentation/Operations/Monitoring.md#alerts

      - alert: EtcdProposalsFail
        expr: increase(etcd_server_proposals_failed_total{job="etcd"}[15m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} writes at {{ $labels.instance }} have failed in 15 minutes."
          runbook: Documentation/Operations/Troubleshooting.md#errors-and-log-lines
      - alert: EtcdCallsFail
        expr: |
          sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="etcd", grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]))
            / sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="etcd"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.grpc_method }} calls at {{ $labels.instance }} fail."
          runbook: Documentation/Operations/Troubleshooting.md#errors-and-log-lines
      - alert: EtcdConnectionBetweenMembersSlow
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="etcd"}[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Messages from {{ $labels.instance }} to member {{ $labels.To }} take {{ $value | humanizeDuration }}."
          runbook: Documentation/Operations/Monitoring.md#alerts
      - alert: EtcdFileDescriptorsRunOut
        expr: process_open_fds{job="etcd"} / process_max_fds{job="etcd"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook: Documentation/Operations/Overload.md#limits-for-single-clients

      - alert: EtcdBackupLate
        # A first snapshot may take longer, and has an alert of its own.
        expr: etcd_backup_age_seconds{job="etcd"} > 300 and etcd_backup_has_full_snapshot{job="etcd"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind."
          runbook: Documentation/Operations/Runbook.md#backup-failing
      - alert: EtcdBackupFails
        # The gauge stays at 1 however rare the attempts become. It has no type, so it keeps the alert on for each type that has failed.
        expr: increase(etcd_backup_failures_total{job="etcd"}[15m]) > 0 or (etcd_backup_failures_total{job="etcd"} > 0 and ignoring (type) etcd_backup_failing{job="etcd"} == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its backup ({{ $labels.type }})."
          runbook: Documentation/Operations/Backups.md#continuous-backups
      - alert: EtcdBackupHasNoSnapshot
        expr: etcd_backup_has_full_snapshot{job="etcd"} == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The backup of {{ $labels.instance }} has no full snapshot, so nothing can be restored from it."
          runbook: Documentation/Operations/Backups.md#continuous-backups
