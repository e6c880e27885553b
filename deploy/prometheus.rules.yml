# Alerts on a Konsul cluster, the urgent ones first. The job is the one of prometheus.yml.
groups:
  - name: konsul
    rules:
      - alert: KonsulNoLeader
        # Nodes that are down have no konsul_raft_state: they count as 0 here.
        expr: (sum by (job) (konsul_raft_state{state="leader"}) or 0 * count by (job) (up{job="konsul"})) < 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The Konsul cluster has no leader; writes and linearizable reads fail.
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnoleader

      - alert: KonsulMajorityDown
        expr: sum by (job) (up{job="konsul"}) <= count by (job) (up{job="konsul"}) / 2
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Only {{ $value }} nodes of the Konsul cluster respond, which is not a majority.
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulmajoritydown

      - alert: KonsulNodeDiverged
        expr: konsul_raft_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "The data of {{ $labels.instance }} differs from the majority's; the node serves no requests."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnodediverged

      - alert: KonsulDataMismatch
        expr: konsul_raft_data_mismatch == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The data of {{ $labels.instance }} differs from another member's, and no majority agrees."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsuldatamismatch

      - alert: KonsulComparisonOverdue
        expr: time() - konsul_raft_comparison_last_success_timestamp_seconds > 6 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The state of {{ $labels.instance }} has not been compared with the majority's for hours."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulcomparisonoverdue

      - alert: KonsulNotWatched
        expr: absent(up{job="konsul"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no Konsul node to scrape; none of these alerts can fire.
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnotwatched

      - alert: KonsulNodeDown
        expr: up{job="konsul"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond; the cluster tolerates fewer further failures."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnodedown

      - alert: KonsulFailureToleranceReduced
        # One alert for each voter, so that the restarts of several nodes do not add up. Its value is
        # the tolerance. Without a leader no voter is available, and KonsulNoLeader fires instead.
        expr: >-
          max by (job) (konsul_cluster_failure_tolerance)
          + on (job) group_right () (max by (job, voter) (konsul_cluster_voter_available) == 0)
          and on (job) konsul_cluster_voter_available == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Voter {{ $labels.voter }} is unavailable; {{ $value }} more voters may fail."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulfailuretolerancereduced

      - alert: KonsulDiskAlmostFull
        # A node wants twice its data and twice min_free_space, so its next snapshot still fits.
        expr: konsul_raft_disk_free_bytes < konsul_raft_disk_wanted_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left, which is too little for its data."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsuldiskalmostfull

      - alert: KonsulRegistryAlmostFull
        expr: max by (job) (konsul_registry_bytes / konsul_registry_quota_bytes) > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The registry takes {{ $value | humanizePercentage }} of its quota; above 100% only small services may grow."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulregistryalmostfull

      - alert: KonsulHistoryShortened
        # The reach alone is also short in a young cluster, and after a restore.
        expr: konsul_persistence_history_quiet_seconds and konsul_persistence_history_shortened == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can undo quiet changes for only {{ $value | humanizeDuration }}, which is less than the retention."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulhistoryshortened

      - alert: KonsulServicesDown
        # The leader's count, because a node that is cut off has an old one. Without a leader the
        # lowest count, so that an election does not end the alert.
        expr: (max by (job) (konsul_services_down and on (job, instance) konsul_raft_state{state="leader"} == 1) or min by (job) (konsul_services_down)) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Services without a healthy instance: {{ $value }}."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulservicesdown

      - alert: KonsulNodeBehind
        expr: max by (job) (konsul_raft_commit_index) - on (job) group_right konsul_raft_applied_index > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnodebehind

      - alert: KonsulLeaderChangesOften
        expr: increase(konsul_raft_leader_changes_total[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen more than 5 changes of leader in 15 minutes."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulleaderchangesoften

      - alert: KonsulSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(konsul_raft_log_append_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred log appends on {{ $labels.instance }} takes longer than 100 ms."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulslowdisk

      - alert: KonsulErrors
        expr: sum by (instance) (rate(konsul_http_request_duration_seconds_count{status=~"5.."}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} responds to {{ $value }} requests a second with 5xx."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulerrors

      - alert: KonsulOverloaded
        expr: sum by (instance) (rate(konsul_http_request_duration_seconds_count{status="429"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses requests because it is overloaded."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsuloverloaded

      - alert: KonsulBackupOverdue
        # Only the node that saves the backups reports a time. 0 means that there is no backup yet, and counts as
        # overdue.
        expr: >-
          time() - max by (job) (konsul_backup_last_success_timestamp_seconds)
          > 1.25 * max by (job) (konsul_backup_interval_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The newest scheduled backup of the Konsul cluster is overdue, or there is none.
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupoverdue

      - alert: KonsulBackupFailing
        # The second condition also holds if no node saves the backups.
        expr: >-
          max by (job) (konsul_backup_failing) == 1
          or time() - max by (job) (konsul_backup_recovery_point_timestamp_seconds)
          > 60 + 3 * max by (job) (konsul_backup_increment_interval_seconds > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The backup destination of the Konsul cluster does not receive new writes.
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupfailing

      - alert: KonsulBackupRequestFailed
        # The second condition is for the first failure: its series begins at 1, and so has no increase.
        expr: >-
          count by (instance, status) (
          increase(konsul_http_request_duration_seconds_count{method=~"GET|POST", route=~"/backup|(/v1)?/snapshot", status!="200"}[1h]) > 0
          or (konsul_http_request_duration_seconds_count{method=~"GET|POST", route=~"/backup|(/v1)?/snapshot", status!="200"}
          unless last_over_time(konsul_http_request_duration_seconds_count{method=~"GET|POST", route=~"/backup|(/v1)?/snapshot", status!="200"}[1h] offset 1h)))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has responded to a request for a backup with {{ $labels.status }}."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackuprequestfailed

      - alert: KonsulBackupDamaged
        # The second condition is for a node that finds the damage at its start, before the first scrape.
        expr: >
          increase(konsul_backup_broken_chains_total[1h]) > 0
          or (konsul_backup_broken_chains_total > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found a chain of backups that cannot be restored, and begins a new one."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupdamaged

      - alert: KonsulClockWrong
        expr: abs(konsul_clock_timestamp_seconds - timestamp(konsul_clock_timestamp_seconds)) > 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from that of Prometheus by {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulclockwrong

      - alert: KonsulCertificateExpires
        expr: konsul_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A certificate ({{ $labels.use }}) of {{ $labels.instance }} expires within 14 days, or has expired."
          runbook_url: https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulcertificateexpires
