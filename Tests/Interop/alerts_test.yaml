# Cases for `promtool test rules`, which test_usage.py runs. A series has one value a minute.
rule_files: [../../container/monitoring/alerts.yaml]
tests:
  - name: members that are down, and then dropped by service discovery
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x4 0x9 stale}
      - {series: 'up{job="etcd", instance="b"}', values: 1x9 0x4 stale}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdAllMembersDown}
      - &down
        eval_time: 12m
        alertname: EtcdAllMembersDown
        exp_alerts:
          - {exp_labels: {severity: critical}, exp_annotations: {runbook: "Documentation/Operations/Recovery.md", summary: No member of the cluster responds.}}
      - {<<: *down, eval_time: 3h}

  - name: a member vanishes, and is removed from the cluster after two hours
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x130}
      - {series: 'up{job="etcd", instance="b"}', values: 1x9 stale}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Remote="1"}', values: 1x130}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Remote="2"}', values: 1x120 stale}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdMemberVanished}
      - eval_time: 2h
        alertname: EtcdMemberVanished
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {runbook: "Documentation/Operations/Members.md", summary: "The cluster etcd has 2 members, but Prometheus finds fewer."}
      - {eval_time: 125m, alertname: EtcdMemberVanished}

  - name: a difference between members lasts, and damage has another alert
    interval: 1m
    input_series:
      - {series: 'etcd_server_finding{job="etcd", instance="a", code="leases-differ"}', values: 1x20 0x10}
      - {series: 'etcd_server_finding{job="etcd", instance="b", code="data-differ"}', values: 1x30}
    alert_rule_test:
      - {eval_time: 10m, alertname: EtcdMembersDiffer}
      - eval_time: 18m
        alertname: EtcdMembersDiffer
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, code: leases-differ}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#differences", summary: "a differs from other members (leases-differ). Its log names the remedy."}
      - {eval_time: 25m, alertname: EtcdMembersDiffer}

  - name: two clusters, and a member that has moved
    interval: 1m
    input_series:
      - {series: 'etcd_server_finding{job="etcd", instance="a", code="two-clusters"}', values: 1x20 0x10}
      - {series: 'etcd_server_finding{job="etcd", instance="a", code="history-continued"}', values: 1x20 0x10}
      - {series: 'etcd_server_finding{job="etcd", instance="b", code="peer-url-differs"}', values: 1x20 0x10}
    alert_rule_test:
      - eval_time: 3m
        alertname: EtcdSplitBrain
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, code: two-clusters}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#two-clusters", summary: "a has found one of its members in another cluster. Both may take writes."}
      - {eval_time: 10m, alertname: EtcdPeerURLDiffers}
      - eval_time: 18m
        alertname: EtcdPeerURLDiffers
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: b, code: peer-url-differs}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#peer-url-differs", summary: "The cluster does not know the peer URL of b. `etcdctl check cluster` names the command."}
      - {eval_time: 25m, alertname: EtcdSplitBrain}
      - eval_time: 1m
        alertname: EtcdHistoryContinued
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, code: history-continued}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#history-continued", summary: "Another cluster was restored from the backup of a. Both may take writes."}
      - {eval_time: 25m, alertname: EtcdHistoryContinued}

  - name: partial failures last for a while
    interval: 1m
    input_series:
      - {series: 'etcd_server_finding{job="etcd", instance="a", code="certificate-unusable"}', values: 1x10 0x10}
      - {series: 'etcd_server_finding{job="etcd", instance="a", code="writes-stalled"}', values: 1x10 0x10}
      - {series: 'etcd_server_finding{job="etcd", instance="a", code="link-down"}', values: 1x10 0x10}
    alert_rule_test:
      - {eval_time: 3m, alertname: EtcdMemberSick}
      - eval_time: 8m
        alertname: EtcdCertificateUnusable
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, code: certificate-unusable}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#certificate-unusable", summary: "New connections of a may fail (certificate-unusable). Its log names the file."}
      - eval_time: 8m
        alertname: EtcdWritesStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, code: writes-stalled}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#sick-members-and-links", summary: "No write succeeds at a (writes-stalled)."}
      - eval_time: 8m
        alertname: EtcdMemberSick
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, code: link-down}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#sick-members-and-links", summary: "a works only in part (link-down)."}

  - name: the reserve refuses writes for a while
    interval: 1m
    input_series:
      - {series: 'etcd_server_quota_reserve_refusals_total{job="etcd", instance="a"}', values: 0x4 3x30}
    alert_rule_test:
      - {eval_time: 4m, alertname: EtcdReserveRefusesWrites}
      - eval_time: 6m
        alertname: EtcdReserveRefusesWrites
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {runbook: "Documentation/Operations/DiskSpace.md", summary: "a refuses writes, because only the reserve of its quota is left."}
      - {eval_time: 30m, alertname: EtcdReserveRefusesWrites}

  - name: the command of a backup hangs, while its directory is up to date
    interval: 1m
    input_series:
      - {series: 'etcd_backup_age_seconds{job="etcd", instance="a"}', values: 0+60x20}
      - {series: 'etcd_backup_lag_seconds{job="etcd", instance="a"}', values: 1x20}
      - {series: 'etcd_backup_has_full_snapshot{job="etcd", instance="a"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdBackupLate}
      - eval_time: 12m
        alertname: EtcdBackupLate
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#backup-failing", summary: The backup of a is 12m 0s behind.}

  - name: a backup fails without further attempts, and works after three hours
    interval: 1m
    input_series:
      - {series: 'etcd_backup_failures_total{job="etcd", instance="a", type="snapshot"}', values: 0 1x200}
      - {series: 'etcd_backup_failures_total{job="etcd", instance="a", type="log"}', values: 0x201}
      - {series: 'etcd_backup_failing{job="etcd", instance="a"}', values: 0 1x179 0x20}
      - {series: 'etcd_backup_has_full_snapshot{job="etcd", instance="a"}', values: 0x180 1x20}
    alert_rule_test:
      - &fails
        eval_time: 3h
        alertname: EtcdBackupFails
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, type: snapshot}
            exp_annotations: {runbook: "Documentation/Operations/Backups.md#continuous-backups", summary: a cannot write its backup (snapshot).}
      - eval_time: 3h
        alertname: EtcdBackupHasNoSnapshot
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {runbook: "Documentation/Operations/Backups.md#continuous-backups", summary: "The backup of a has no full snapshot, so nothing can be restored from it."}
      # The alert does not begin anew when the failure leaves the counter's window.
      - {<<: *fails, eval_time: 20m}
      - {eval_time: 185m, alertname: EtcdBackupFails}
      - {eval_time: 185m, alertname: EtcdBackupHasNoSnapshot}
  - name: learners neither hide the loss of a voter nor count as one
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '1x30'}
      - {series: 'up{job="etcd", instance="b"}', values: '1x30'}
      - {series: 'up{job="etcd", instance="c"}', values: '1x4 0x5 1x20'}
      - {series: 'up{job="etcd", instance="r1"}', values: '1x14 0x15'}
      - {series: 'up{job="etcd", instance="r2"}', values: '1x14 0x15'}
      - {series: 'etcd_server_is_learner{job="etcd", instance="c"}', values: '1 0x3 stale _x5 0x20'}
      - {series: 'etcd_server_is_learner{job="etcd", instance="r1"}', values: '1x14 stale'}
      - {series: 'etcd_server_is_learner{job="etcd", instance="r2"}', values: '1x14 stale'}
    alert_rule_test:
      - eval_time: 9m
        alertname: EtcdMajorityAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#member-silent", summary: "If one more member fails, the cluster etcd accepts no writes."}
      - {eval_time: 29m, alertname: EtcdMajorityAtRisk, exp_alerts: []}

  - interval: 1m
    input_series:
      - {series: 'etcd_server_finding{job="etcd", instance="a", code="restore-differs"}', values: 1x20}
      - {series: 'etcd_server_finding{job="etcd", instance="b", code="backup-key-differs"}', values: 0x10 1x10}
    alert_rule_test:
      - eval_time: 18m
        alertname: EtcdRestoreDiffers
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, code: restore-differs}
            exp_annotations: {runbook: "Documentation/Operations/Runbook.md#restore-differs", summary: "After a total loss, the backup of a may not bring this cluster back."}
