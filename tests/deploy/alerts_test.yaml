# SPDX-License-Identifier: Apache-2.0
# Unit tests of the alert rules, for `promtool test rules`. The tests' clock starts at 0.
rule_files: [../../packaging/helm/keyway/monitoring/alerts.yaml]
tests:
  - name: a healthy cluster raises no alert, and neither does an etcd in another job
    interval: 1m
    input_series:
      - {series: 'up{job="keyway", instance="a"}', values: 1x120}
      - {series: 'up{job="keyway", instance="b"}', values: 1x100 0 0 0 1x20}
      - {series: 'up{job="etcd", instance="e"}', values: 0x120}
      - {series: 'etcd_server_has_leader{job="etcd", instance="e"}', values: 0x120}
      # A standby site in a job of its own has no leader among its members.
      - {series: 'up{job="keyway-west", instance="w"}', values: 1x120}
      - {series: 'keyway_site_is_primary{job="keyway-west", instance="w", site="west"}', values: 0x120}
      - {series: 'etcd_server_has_leader{job="keyway-west", instance="w"}', values: 1x120}
      - {series: 'keyway_doctor_last_run_timestamp_seconds{job="keyway-west", instance="w"}', values: 0+60x120}
      - {series: 'keyway_doctor_last_run_timestamp_seconds{job="keyway", instance="a"}', values: 0+60x120}
      - {series: 'keyway_doctor_last_run_timestamp_seconds{job="keyway", instance="b"}', values: 0+60x120}
      - {series: 'etcd_server_is_leader{job="keyway", instance="a"}', values: 1x120}
      - {series: 'etcd_server_is_leader{job="keyway", instance="b"}', values: 0x120}
      - {series: 'etcd_server_has_leader{job="keyway", instance="a"}', values: 1x120}
      # A restart causes findings for a few minutes.
      - {series: 'etcd_server_leader_changes_seen_total{job="keyway", instance="a"}', values: 1x100 2 3 4x20}
      - {series: 'keyway_finding{job="keyway", instance="a", finding="no_quorum", subject="cluster", severity="critical"}', values: 0x120}
      - {series: 'keyway_finding{job="keyway", instance="a", finding="member_down", subject="b", severity="critical"}', values: 0x100 1 1 1 0x20}
      - {series: 'keyway_finding{job="keyway", instance="a", finding="member_lagging", subject="b", severity="warning"}', values: 0x103 1 0x17}
      - {series: 'keyway_finding{job="keyway", instance="a", finding="versions_differ", subject="cluster", severity="warning"}', values: 0x95 1x10 0x15}
      # Only the leader knows the newest backup.
      - {series: 'keyway_backup_last_success_timestamp_seconds{job="keyway", instance="a"}', values: 1x120}
      - {series: 'keyway_backup_last_success_timestamp_seconds{job="keyway", instance="b"}', values: -90000x120}
      - {series: 'keyway_backup_last_gap_timestamp_seconds{job="keyway", instance="a"}', values: 0x120}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[2h])', eval_time: 2h, exp_samples: []}

  - name: each fault raises one alert, however many members report it
    interval: 1m
    input_series:
      - {series: 'up{job="keyway", instance="a"}', values: 0x90}
      - {series: 'up{job="keyway", instance="b"}', values: 1x90}
      - {series: 'etcd_server_has_leader{job="keyway", instance="b"}', values: 1x90}
      - {series: 'etcd_server_leader_changes_seen_total{job="keyway", instance="b"}', values: 0+1x90}
      - {series: 'keyway_backup_last_success_timestamp_seconds{job="keyway", instance="b"}', values: -90000x90}
      - {series: 'keyway_backup_last_gap_timestamp_seconds{job="keyway", instance="b"}', values: 5000x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="primary_site_lost", subject="site east", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="cluster_split", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="cluster_began_empty", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="store_full", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="disk_stalled", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="member_down", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="member_cut_off", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="requests_failing", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="requests_refused", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="standby_lagging", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="standby_unusable", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="site_fenced", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="disk_slow", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="store_near_quota", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="prefix_near_quota", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="disk_nearly_full", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="memory_exhausted", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="thread_saturated", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="backup_stale", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="backup_unattended", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="backup_destination_differs", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="backup_failing", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="backup_unusable", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="backup_not_expiring", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="certificate_expiring", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="certificate_rejected", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="audit_failing", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="c", finding="disk_stalled", subject="c", severity="warning"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="clock_skew", subject="c", severity="warning"}', values: 1x90}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="KeywayMemberDown"}', value: 1}
          - {labels: '{alertname="KeywayNoQuorum"}', value: 1}
          - {labels: '{alertname="KeywayFrequentElections"}', value: 1}
          - {labels: '{alertname="KeywayBackupTooOld"}', value: 1}
          - {labels: '{alertname="KeywayBackupGap"}', value: 1}
          - {labels: '{alertname="KeywayDoctorNotRunning"}', value: 1}
          - {labels: '{alertname="KeywayPrimarySiteLost"}', value: 1}
          - {labels: '{alertname="KeywayTwoClusters"}', value: 1}
          - {labels: '{alertname="KeywayClusterBeganEmpty"}', value: 1}
          - {labels: '{alertname="KeywayAlarm"}', value: 1}
          - {labels: '{alertname="KeywayStalledDisk"}', value: 1}
          - {labels: '{alertname="KeywayPeerUnreachable"}', value: 1}
          - {labels: '{alertname="KeywayMemberImpaired"}', value: 1}
          - {labels: '{alertname="KeywayFailingWrites"}', value: 1}
          - {labels: '{alertname="KeywayClientRefused"}', value: 1}
          - {labels: '{alertname="KeywaySiteLagging"}', value: 1}
          - {labels: '{alertname="KeywaySiteUnreachable"}', value: 1}
          - {labels: '{alertname="KeywayMemberFenced"}', value: 1}
          - {labels: '{alertname="KeywaySlowDisk"}', value: 1}
          - {labels: '{alertname="KeywayStoreNearQuota"}', value: 1}
          - {labels: '{alertname="KeywayPrefixNearQuota"}', value: 1}
          - {labels: '{alertname="KeywayDiskNearlyFull"}', value: 1}
          - {labels: '{alertname="KeywayMemoryNearLimit"}', value: 1}
          - {labels: '{alertname="KeywayThreadSaturated"}', value: 1}
          - {labels: '{alertname="KeywayBackupBehind"}', value: 1}
          - {labels: '{alertname="KeywayBackupUnattended"}', value: 1}
          - {labels: '{alertname="KeywayBackupDestinationDiffers"}', value: 1}
          - {labels: '{alertname="KeywayFullBackupFailing"}', value: 1}
          - {labels: '{alertname="KeywayBackupUnusable"}', value: 1}
          - {labels: '{alertname="KeywayBackupsNotDeleted"}', value: 1}
          - {labels: '{alertname="KeywayCertificateExpiring"}', value: 1}
          - {labels: '{alertname="KeywayCertificateFilesRejected"}', value: 1}
          - {labels: '{alertname="KeywayAuditLogFailing"}', value: 1}
          - {labels: '{alertname="KeywayFinding"}', value: 1}
    alert_rule_test:
      - alertname: KeywayFinding
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: keyway, finding: clock_skew, subject: c, severity: warning}
            exp_annotations:
              summary: keyway has the finding clock_skew about c.
              description: "Run: keywayctl doctor"

  - name: a member that is cut off raises no alert about the others
    interval: 1m
    input_series:
      - {series: 'etcd_server_is_leader{job="keyway", instance="a"}', values: 1x90}
      - {series: 'etcd_server_has_leader{job="keyway", instance="b"}', values: 0x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="no_quorum", subject="cluster", severity="critical"}', values: 1x90}
      - {series: 'keyway_finding{job="keyway", instance="b", finding="member_down", subject="a", severity="critical"}', values: 1x90}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="KeywayNoLeader"}', value: 1}

  - name: missing targets raise an alert
    interval: 1m
    alert_rule_test:
      - alertname: KeywayMetricsAbsent
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: Prometheus has no Keyway member as a target.}
