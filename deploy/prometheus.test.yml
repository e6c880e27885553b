# promtool test rules deploy/prometheus.test.yml: each alert with its fault, and a healthy cluster without any.
rule_files: [prometheus.rules.yml]
evaluation_interval: 10s
tests:
  - name: all is well
    interval: 10s
    input_series: &healthy
      - {series: 'up{job="konsul", instance="n1"}', values: '1x120'}
      - {series: 'up{job="konsul", instance="n2"}', values: '1x120'}
      - {series: 'up{job="konsul", instance="n3"}', values: '1x120'}
      - {series: 'konsul_raft_state{job="konsul", instance="n1", state="leader"}', values: '1x120'}
      - {series: 'konsul_raft_state{job="konsul", instance="n2", state="leader"}', values: '0x120'}
      - {series: 'konsul_raft_state{job="konsul", instance="n3", state="leader"}', values: '0x120'}
    alert_rule_test:
      - {eval_time: 10m, alertname: KonsulNoLeader}
      - {eval_time: 10m, alertname: KonsulMajorityDown}
      - {eval_time: 10m, alertname: KonsulNotWatched}
      - {eval_time: 10m, alertname: KonsulNodeDown}

  - name: all nodes are down
    interval: 10s
    input_series:
      - {series: 'up{job="konsul", instance="n1"}', values: '1x6 0x120'}
      - {series: 'up{job="konsul", instance="n2"}', values: '1x6 0x120'}
      - {series: 'up{job="konsul", instance="n3"}', values: '1x6 0x120'}
      - {series: 'konsul_raft_state{job="konsul", instance="n1", state="leader"}', values: '1x6 stale'}
    alert_rule_test:
      - eval_time: 3m
        alertname: KonsulNoLeader
        exp_alerts: [{exp_labels: {severity: critical, job: konsul}, exp_annotations: &noLeader {
          summary: The Konsul cluster has no leader; writes and linearizable reads fail.,
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnoleader'}}]
      - eval_time: 3m
        alertname: KonsulMajorityDown
        exp_alerts: [{exp_labels: {severity: critical, job: konsul}, exp_annotations: {
          summary: 'Only 0 nodes of the Konsul cluster respond, which is not a majority.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulmajoritydown'}}]

  - name: the nodes respond, but none leads
    interval: 10s
    input_series:
      - {series: 'up{job="konsul", instance="n1"}', values: '1x120'}
      - {series: 'konsul_raft_state{job="konsul", instance="n1", state="leader"}', values: '0x120'}
    alert_rule_test:
      - eval_time: 3m
        alertname: KonsulNoLeader
        exp_alerts: [{exp_labels: {severity: critical, job: konsul}, exp_annotations: *noLeader}]

  - name: a rolling restart, after which one voter stays down; a single node; no leader
    interval: 1m
    input_series:
      - {series: 'konsul_cluster_failure_tolerance{job="konsul", instance="n1"}', values: '1x20'}
      - {series: 'konsul_cluster_voter_available{job="konsul", instance="n1", voter="n1"}', values: '1x20'}
      - {series: 'konsul_cluster_voter_available{job="konsul", instance="n1", voter="n4"}', values: '0x3 1x16'}
      - {series: 'konsul_cluster_voter_available{job="konsul", instance="n1", voter="n5"}', values: '1x3 0x16'}
      - {series: 'konsul_cluster_failure_tolerance{job="single", instance="n1"}', values: '0x20'}
      - {series: 'konsul_cluster_voter_available{job="single", instance="n1", voter="n1"}', values: '1x20'}
      - {series: 'konsul_cluster_failure_tolerance{job="leaderless", instance="n1"}', values: '0x20'}
      - {series: 'konsul_cluster_voter_available{job="leaderless", instance="n1", voter="n1"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 7m, alertname: KonsulFailureToleranceReduced}
      - eval_time: 10m
        alertname: KonsulFailureToleranceReduced
        exp_alerts: [{exp_labels: {severity: warning, job: konsul, voter: n5}, exp_annotations: {
          summary: Voter n5 is unavailable; 1 more voters may fail.,
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulfailuretolerancereduced'}}]

  - name: one node is down
    interval: 10s
    input_series:
      - {series: 'up{job="konsul", instance="n1"}', values: '1x120'}
      - {series: 'up{job="konsul", instance="n2"}', values: '1x120'}
      - {series: 'up{job="konsul", instance="n3"}', values: '0x120'}
    alert_rule_test:
      - {eval_time: 3m, alertname: KonsulMajorityDown}
      - eval_time: 3m
        alertname: KonsulNodeDown
        exp_alerts: [{exp_labels: {severity: warning, job: konsul, instance: n3}, exp_annotations: {
          summary: n3 does not respond; the cluster tolerates fewer further failures.,
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnodedown'}}]

  - name: the data of a node differs
    interval: 1m
    input_series:
      - {series: 'konsul_raft_diverged{job="konsul", instance="n1"}', values: '0x60 1x420'}
      - {series: 'konsul_raft_data_mismatch{job="konsul", instance="n1"}', values: '0x60 1x420'}
      - {series: 'konsul_raft_comparison_last_success_timestamp_seconds{job="konsul", instance="n1"}', values: '60x480'}
    alert_rule_test:
      - {eval_time: 30m, alertname: KonsulNodeDiverged}
      - eval_time: 450m
        alertname: KonsulNodeDiverged
        exp_alerts: [{exp_labels: {severity: critical, job: konsul, instance: n1}, exp_annotations: {
          summary: "The data of n1 differs from the majority's; the node serves no requests.",
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnodediverged'}}]
      - {eval_time: 30m, alertname: KonsulDataMismatch}
      - eval_time: 450m
        alertname: KonsulDataMismatch
        exp_alerts: [{exp_labels: {severity: critical, job: konsul, instance: n1}, exp_annotations: {
          summary: "The data of n1 differs from another member's, and no majority agrees.",
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsuldatamismatch'}}]
      - {eval_time: 30m, alertname: KonsulComparisonOverdue}
      - eval_time: 450m
        alertname: KonsulComparisonOverdue
        exp_alerts: [{exp_labels: {severity: warning, job: konsul, instance: n1}, exp_annotations: {
          summary: "The state of n1 has not been compared with the majority's for hours.",
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulcomparisonoverdue'}}]

  - name: Prometheus knows no node
    interval: 10s
    input_series: []
    alert_rule_test:
      - eval_time: 10m
        alertname: KonsulNotWatched
        exp_alerts: [{exp_labels: {severity: critical, job: konsul}, exp_annotations: {
          summary: Prometheus has no Konsul node to scrape; none of these alerts can fire.,
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulnotwatched'}}]

  - name: scheduled backups succeed, on a leader that changes
    interval: 1m
    input_series:
      - {series: 'konsul_backup_interval_seconds{job="konsul", instance="n1"}', values: '3600x400'}
      - {series: 'konsul_backup_interval_seconds{job="konsul", instance="n2"}', values: '3600x400'}
      - {series: 'konsul_backup_last_success_timestamp_seconds{job="konsul", instance="n1"}', values: '0x59 3600x340'}
      - {series: 'konsul_backup_last_success_timestamp_seconds{job="konsul", instance="n2"}', values: '0x119 7200x280'}
    alert_rule_test:
      - {eval_time: 190m, alertname: KonsulBackupOverdue}

  - name: the backups of a script are refused
    interval: 1m
    input_series:
      - {series: 'konsul_http_request_duration_seconds_count{instance="n1", method="POST", route="/backup", status="400"}', values: '_x10 1x180 2x30'}
      - {series: 'konsul_http_request_duration_seconds_count{instance="n2", method="POST", route="/backup", status="200"}', values: '1+1x220'}
      - {series: 'konsul_http_request_duration_seconds_count{instance="n2", method="PUT", route="/snapshot", status="400"}', values: '1+1x220'}
    alert_rule_test:
      - {eval_time: 5m, alertname: KonsulBackupRequestFailed}
      - eval_time: 11m
        alertname: KonsulBackupRequestFailed
        exp_alerts: &refused
          - {exp_labels: {severity: warning, instance: n1, status: "400"}, exp_annotations: {
            summary: n1 has responded to a request for a backup with 400.,
            runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackuprequestfailed'}}
      - {eval_time: 75m, alertname: KonsulBackupRequestFailed}
      - {eval_time: 195m, alertname: KonsulBackupRequestFailed, exp_alerts: *refused}

  - name: increments stop, or backups fail
    interval: 1m
    input_series:
      - {series: 'konsul_backup_increment_interval_seconds{job="stops", instance="n1"}', values: '10x30'}
      - {series: 'konsul_backup_recovery_point_timestamp_seconds{job="stops", instance="n1"}', values: '0+60x10 600x19'}
      - {series: 'konsul_backup_increment_interval_seconds{job="fails", instance="n1"}', values: '0x30'}
      - {series: 'konsul_backup_recovery_point_timestamp_seconds{job="fails", instance="n1"}', values: '0x30'}
      - {series: 'konsul_backup_failing{job="fails", instance="n1"}', values: '0x10 1x19'}
    alert_rule_test:
      - {eval_time: 12m, alertname: KonsulBackupFailing}
      - eval_time: 20m
        alertname: KonsulBackupFailing
        exp_alerts:
          - {exp_labels: {severity: warning, job: stops}, exp_annotations: {
            summary: The backup destination of the Konsul cluster does not receive new writes.,
            runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupfailing'}}
          - {exp_labels: {severity: warning, job: fails}, exp_annotations: {
            summary: The backup destination of the Konsul cluster does not receive new writes.,
            runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupfailing'}}

  - name: scheduled backups fail after the first
    interval: 1m
    input_series:
      - {series: 'konsul_backup_interval_seconds{job="konsul", instance="n1"}', values: '3600x400'}
      - {series: 'konsul_backup_last_success_timestamp_seconds{job="konsul", instance="n1"}', values: '60x400'}
    alert_rule_test:
      - {eval_time: 70m, alertname: KonsulBackupOverdue}
      - eval_time: 100m
        alertname: KonsulBackupOverdue
        exp_alerts: [{exp_labels: {severity: warning, job: konsul}, exp_annotations: {
          summary: 'The newest scheduled backup of the Konsul cluster is overdue, or there is none.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupoverdue'}}]

  - name: a chain is damaged, while one node runs and when another starts
    interval: 1m
    input_series:
      - {series: 'konsul_backup_broken_chains_total{job="konsul", instance="n1"}', values: '0x10 1x90'}
      - {series: 'konsul_backup_broken_chains_total{job="konsul", instance="n2"}', values: '_x11 1x90'}
      - {series: 'process_start_time_seconds{job="konsul", instance="n2"}', values: '_x11 650x90'}
    alert_rule_test:
      - {eval_time: 10m, alertname: KonsulBackupDamaged}
      - eval_time: 15m
        alertname: KonsulBackupDamaged
        exp_alerts:
          - {exp_labels: {severity: warning, job: konsul, instance: n1}, exp_annotations: {
            summary: 'n1 has found a chain of backups that cannot be restored, and begins a new one.',
            runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupdamaged'}}
          - {exp_labels: {severity: warning, job: konsul, instance: n2}, exp_annotations: {
            summary: 'n2 has found a chain of backups that cannot be restored, and begins a new one.',
            runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulbackupdamaged'}}
      - {eval_time: 80m, alertname: KonsulBackupDamaged}

  - name: one clock is behind
    interval: 1m
    input_series:
      - {series: 'konsul_clock_timestamp_seconds{job="konsul", instance="n1"}', values: '1+60x20'}
      - {series: 'konsul_clock_timestamp_seconds{job="konsul", instance="n2"}', values: '-90+60x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: KonsulClockWrong
        exp_alerts: [{exp_labels: {severity: warning, job: konsul, instance: n2}, exp_annotations: {
          summary: 'The clock of n2 differs from that of Prometheus by 1m 30s.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulclockwrong'}}]

  - name: the certificate for other nodes expires in 13 days, and its authority in 15
    interval: 1m
    input_series:
      - {series: 'konsul_tls_certificate_expiry_timestamp_seconds{job="konsul", instance="n1", use="peer"}', values: '1123200x20'}
      - {series: 'konsul_tls_certificate_expiry_timestamp_seconds{job="konsul", instance="n1", use="peer_ca"}', values: '1296000x20'}
    alert_rule_test:
      - eval_time: 20m
        alertname: KonsulCertificateExpires
        exp_alerts: [{exp_labels: {severity: warning, job: konsul, instance: n1, use: peer}, exp_annotations: {
          summary: 'A certificate (peer) of n1 expires within 14 days, or has expired.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulcertificateexpires'}}]

  - name: the registry fills up
    interval: 1m
    input_series:
      - {series: 'konsul_registry_bytes{job="konsul", instance="n1"}', values: '800x10 900x10'}
      - {series: 'konsul_registry_quota_bytes{job="konsul", instance="n1"}', values: '1000x21'}
    alert_rule_test:
      - {eval_time: 10m, alertname: KonsulRegistryAlmostFull}
      - eval_time: 20m
        alertname: KonsulRegistryAlmostFull
        exp_alerts: [{exp_labels: {severity: warning, job: konsul}, exp_annotations: {
          summary: 'The registry takes 90% of its quota; above 100% only small services may grow.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulregistryalmostfull'}}]

  - name: one node of a young cluster loses quiet changes
    interval: 1m
    input_series:
      - {series: 'konsul_persistence_history_quiet_seconds{job="konsul", instance="n1"}', values: '7200x10 3600x10'}
      - {series: 'konsul_persistence_history_shortened{job="konsul", instance="n1"}', values: '0x10 1x10'}
      - {series: 'konsul_persistence_history_quiet_seconds{job="konsul", instance="n2"}', values: '7200x21'}
      - {series: 'konsul_persistence_history_shortened{job="konsul", instance="n2"}', values: '0x21'}
    alert_rule_test:
      - {eval_time: 14m, alertname: KonsulHistoryShortened}
      - eval_time: 20m
        alertname: KonsulHistoryShortened
        exp_alerts: [{exp_labels: {severity: warning, job: konsul, instance: n1}, exp_annotations: {
          summary: 'n1 can undo quiet changes for only 1h 0m 0s, which is less than the retention.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulhistoryshortened'}}]

  - name: services fail and recover, with an election, while a follower has an old count
    interval: 1m
    input_series:
      - {series: 'konsul_services_down{job="konsul", instance="n1"}', values: '0x4 2x4 0x5'}
      - {series: 'konsul_services_down{job="konsul", instance="n2"}', values: '7x15'}
      - {series: 'konsul_raft_state{job="konsul", instance="n1", state="leader"}', values: '1x6 0 1x7'}
      - {series: 'konsul_raft_state{job="konsul", instance="n2", state="leader"}', values: '0x15'}
    alert_rule_test:
      - {eval_time: 6m, alertname: KonsulServicesDown}
      - eval_time: 8m
        alertname: KonsulServicesDown
        exp_alerts: [{exp_labels: {severity: critical, job: konsul}, exp_annotations: {
          summary: 'Services without a healthy instance: 2.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsulservicesdown'}}]
      - {eval_time: 11m, alertname: KonsulServicesDown}

  - name: the same free space is too little for a node with more data
    interval: 10s
    input_series:
      - {series: 'konsul_raft_disk_free_bytes{job="konsul", instance="large"}', values: '3221225472x30'}
      - {series: 'konsul_raft_disk_wanted_bytes{job="konsul", instance="large"}', values: '4831838208x30'}
      - {series: 'konsul_raft_disk_free_bytes{job="konsul", instance="small"}', values: '3221225472x30'}
      - {series: 'konsul_raft_disk_wanted_bytes{job="konsul", instance="small"}', values: '536870912x30'}
      - {series: 'konsul_raft_disk_free_bytes{job="konsul", instance="memory"}', values: '0x30'}
      - {series: 'konsul_raft_disk_wanted_bytes{job="konsul", instance="memory"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 3m
        alertname: KonsulDiskAlmostFull
        exp_alerts: [{exp_labels: {severity: critical, job: konsul, instance: large}, exp_annotations: {
          summary: 'large has 3GiB of disk left, which is too little for its data.',
          runbook_url: 'https://github.com/neogan74/konsul/blob/main/docs/monitoring.md#konsuldiskalmostfull'}}]
