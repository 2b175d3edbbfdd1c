# SPDX-License-Identifier: Apache-2.0
# Prometheus alert rules for Keyway. They treat each job whose name contains "keyway" as one cluster. The Helm chart
# replaces that selector by the job of its release, so write it the same way in every rule. Every alert keeps the label
# namespace, by which the Prometheus Operator routes it.
#
# Each member runs the rules of `keywayctl doctor`, and exports the result as keyway_finding. Most alerts only add a delay to
# that. A member without a leader takes all others for unreachable, so its findings about them do not count.
groups:
  - name: keyway
    rules:
      # These need a view from outside, or a longer memory than a member has.
      - alert: KeywayMemberDown
        expr: up{job=~".*keyway.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape the member {{ $labels.instance }}."
      - alert: KeywayMetricsAbsent
        # No series is left to provide the namespace, so it comes from the chart's job, which is NAMESPACE/NAME.
        expr: label_replace(absent(up{job=~".*keyway.*"}), "namespace", "$1", "job", "(.+)/.+")
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no Keyway member as a target."
      - alert: KeywayNoQuorum
        expr: |-
          max by (namespace, job) (up{job=~".*keyway.*"})
          unless on (namespace, job) etcd_server_is_leader{job=~".*keyway.*"} == 1
          unless on (namespace, job) (
            keyway_site_is_primary{job=~".*keyway.*"} == 0
            and on (job, instance) etcd_server_has_leader{job=~".*keyway.*"} == 1
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} is the leader."
      - alert: KeywayFrequentElections
        expr: max by (namespace, job) (increase(etcd_server_leader_changes_seen_total{job=~".*keyway.*"}[15m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changed more than five times in 15 minutes."
      - alert: KeywayBackupTooOld
        expr: time() - max by (namespace, job) (keyway_backup_last_success_timestamp_seconds{job=~".*keyway.*"}) > 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no backup from the last 24 hours."
      - alert: KeywayBackupGap
        expr: time() - max by (namespace, job) (keyway_backup_last_gap_timestamp_seconds{job=~".*keyway.*"} > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.job }} has a gap, so some times cannot be restored."
      - alert: KeywayDoctorNotRunning
        expr: |-
          up{job=~".*keyway.*"} == 1
          unless on (job, instance) time() - keyway_doctor_last_run_timestamp_seconds{job=~".*keyway.*"} < 600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} exports no current findings, so the alerts that use them miss its view."

      # These use the findings.
      - alert: KeywayNoLeader
        expr: |-
          keyway_finding{job=~".*keyway.*", finding=~"no_quorum|primary_site_lost"} == 1
          and on (namespace, job) etcd_server_is_leader{job=~".*keyway.*"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is cut off from the leader, and cannot serve writes."
          description: "Run: keywayctl doctor"
      - alert: KeywayPrimarySiteLost
        expr: |-
          max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="primary_site_lost"}) == 1
          unless on (namespace, job) etcd_server_is_leader{job=~".*keyway.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The standby members reach no member of the primary {{ $labels.subject }}."
          description: "Run: keywayctl doctor"
      - alert: KeywayTwoClusters
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="cluster_split"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} is split into two clusters that both take writes."
          description: "Run: keywayctl doctor"
      - alert: KeywayClusterBeganEmpty
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding=~"cluster_began_empty|new_cluster_waiting"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} began empty, and its backups or a standby site may have its earlier data."
          description: "Run: keywayctl doctor"
      - alert: KeywayAlarm
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding=~"store_full|member_damaged|migration_fence|restore_unfinished"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} refuses writes, or has damaged data: {{ $labels.finding }}."
          description: "Run: keywayctl doctor"
      - alert: KeywayStalledDisk
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="disk_stalled"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.subject }} is stalled."
          description: "Run: keywayctl doctor"
      - alert: KeywayPeerUnreachable
        expr: |-
          max by (namespace, job, finding, subject) (
            keyway_finding{job=~".*keyway.*", finding=~"member_down|peer_link_down"} == 1
            and on (job, instance) etcd_server_has_leader{job=~".*keyway.*"} == 1
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Other members have no connection to {{ $labels.subject }}."
          description: "Run: keywayctl doctor"
      - alert: KeywayMemberImpaired
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding=~"member_cut_off|member_lagging|reads_failing|cpu_starved"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} does not keep up: {{ $labels.finding }}."
          description: "Run: keywayctl doctor"
      - alert: KeywayFailingWrites
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="requests_failing"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests through {{ $labels.subject }} fail or time out."
          description: "Run: keywayctl doctor"
      - alert: KeywayClientRefused
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding=~"requests_refused|client_blocked|watches_exhausted|connections_exhausted"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A client of {{ $labels.job }} is refused: {{ $labels.finding }}."
          description: "Run: keywayctl doctor"
      - alert: KeywaySiteLagging
        expr: |-
          max by (namespace, job, finding, subject) (
            keyway_finding{job=~".*keyway.*", finding="standby_lagging"} == 1
            and on (job, instance) etcd_server_has_leader{job=~".*keyway.*"} == 1
          )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.subject }} is behind the primary site."
          description: "Run: keywayctl doctor"
      - alert: KeywaySiteUnreachable
        expr: |-
          max by (namespace, job, finding, subject) (
            keyway_finding{job=~".*keyway.*", finding="standby_unusable"} == 1
            and on (job, instance) etcd_server_has_leader{job=~".*keyway.*"} == 1
          )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.subject }} could not take over."
          description: "Run: keywayctl doctor"
      - alert: KeywayMemberFenced
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="site_fenced"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} serves no clients after a failover."
          description: "Run: keywayctl doctor"
      - alert: KeywaySlowDisk
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="disk_slow"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.subject }} is slow."
          description: "Run: keywayctl doctor"
      - alert: KeywayStoreNearQuota
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="store_near_quota"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.job }} is near its quota."
          description: "Run: keywayctl doctor"
      - alert: KeywayPrefixNearQuota
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="prefix_near_quota"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A prefix of {{ $labels.job }} is near its storage quota."
          description: "Run: keywayctl doctor"
      - alert: KeywayDiskNearlyFull
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="disk_nearly_full"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.subject }} is nearly full."
          description: "Run: keywayctl doctor"
      - alert: KeywayMemoryNearLimit
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="memory_exhausted"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} is near or above its memory limit."
          description: "Run: keywayctl doctor"
      - alert: KeywayThreadSaturated
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="thread_saturated"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A thread of {{ $labels.subject }} is saturated."
          description: "Run: keywayctl doctor"
      - alert: KeywayBackupBehind
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="backup_stale"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.job }} is not recent."
          description: "Run: keywayctl doctor"
      - alert: KeywayBackupUnattended
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="backup_unattended"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} takes no backups."
          description: "Run: keywayctl doctor"
      - alert: KeywayBackupDestinationDiffers
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="backup_destination_differs"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} does not share the leader's backup destination."
          description: "Run: keywayctl doctor"
      - alert: KeywayFullBackupFailing
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="backup_failing"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The backups of {{ $labels.job }} fail."
          description: "Run: keywayctl doctor"
      - alert: KeywayBackupUnusable
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding=~"backup_unusable|backup_ambiguous"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A restore of {{ $labels.job }} would fail: {{ $labels.finding }}."
          description: "Run: keywayctl doctor"
      - alert: KeywayBackupsNotDeleted
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="backup_not_expiring"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} cannot delete its expired backups."
          description: "Run: keywayctl doctor"
      - alert: KeywayCertificateExpiring
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="certificate_expiring"}) == 1
        for: 2m  # A certificate that lasts an hour gives ten minutes of notice.
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.subject }} expires soon."
          description: "Run: keywayctl doctor"
      - alert: KeywayCertificateFilesRejected
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="certificate_rejected"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} cannot use its changed TLS files, and keeps the previous ones."
          description: "Run: keywayctl doctor"
      - alert: KeywayAuditLogFailing
        expr: max by (namespace, job, finding, subject) (keyway_finding{job=~".*keyway.*", finding="audit_failing"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }} cannot write its audit log."
          description: "Run: keywayctl doctor"
      - alert: KeywayFinding
        # This covers every finding that no rule above names, including those of later releases.
        expr: |-
          max by (namespace, job, finding, subject, severity) (keyway_finding{job=~".*keyway.*",
            finding!~"no_quorum|primary_site_lost|cluster_split|cluster_began_empty|store_full|member_damaged|migration_fence",
            finding!~"new_cluster_waiting|restore_unfinished",
            finding!~"disk_stalled|member_down|peer_link_down|member_cut_off|member_lagging|reads_failing",
            finding!~"cpu_starved|requests_failing|requests_refused|client_blocked|watches_exhausted",
            finding!~"connections_exhausted|standby_lagging|standby_unusable|site_fenced|disk_slow",
            finding!~"store_near_quota|prefix_near_quota|disk_nearly_full|memory_exhausted|thread_saturated",
            finding!~"backup_stale|backup_unattended|backup_destination_differs|backup_failing|backup_unusable",
            finding!~"backup_ambiguous|backup_not_expiring|certificate_expiring|certificate_rejected|audit_failing"
          }) == 1
        for: 30m
        annotations:
          summary: "{{ $labels.job }} has the finding {{ $labels.finding }} about {{ $labels.subject }}."
          description: "Run: keywayctl doctor"
