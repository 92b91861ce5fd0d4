# Each alert fires after its delay and names the node, and a healthy cluster causes none: promtool test rules FILE
rule_files: [prometheus-alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster that writes
    interval: 15s
    input_series: &healthy
      - { series: 'up{job="cipherlog",instance="a"}', values: '1x80' }
      - { series: 'up{job="cipherlog",instance="b"}', values: '1x80' }
      - { series: 'cipherlog_has_leader{job="cipherlog",instance="a"}', values: '1x80' }
      - { series: 'cipherlog_has_leader{job="cipherlog",instance="b"}', values: '0 0 1x80' }
      - { series: 'cipherlog_node_info{job="cipherlog",instance="a",peer="aa"}', values: '1x80' }
      - { series: 'cipherlog_node_info{job="cipherlog",instance="b",peer="bb"}', values: '1x80' }
      - { series: 'cipherlog_peer_connected{job="cipherlog",instance="a",peer="bb"}', values: '1x80' }
      - { series: 'cipherlog_clock_offset_seconds{job="cipherlog",instance="a"}', values: '0.1 -0.2 0.1x80' }
      - { series: 'cipherlog_log_commit_index{job="cipherlog",instance="a"}', values: '100+50x80' }
      - { series: 'cipherlog_log_applied_index{job="cipherlog",instance="a"}', values: '100+50x80' }
      - { series: 'cipherlog_log_applied_index{job="cipherlog",instance="b"}', values: '60+50x80' }
      - {
          series: 'cipherlog_finding{job="cipherlog",instance="a",code="grant-ends",severity="info",subject="cluster"}',
          values: '1x80',
        }
      # A node of the first version, which commands reach in bursts.
      - { series: 'up{job="cipherlog",instance="old"}', values: '1x80' }
      - { series: 'cipherlog_has_leader{job="cipherlog",instance="old"}', values: '1x80' }
      - { series: 'cipherlog_tree_size{job="cipherlog",instance="a"}', values: '100x20 101x20 900x40' }
      - { series: 'cipherlog_tree_size{job="cipherlog",instance="old"}', values: '100x20 101x20 900x40' }
      - { series: 'cipherlog_published_size{job="cipherlog",instance="old"}', values: '100x21 101x20 900x40' }
      - { series: 'cipherlog_log_damaged_entries{job="cipherlog",instance="old"}', values: '0x80' }
      - { series: 'cipherlog_wal_append_duration_seconds_sum{job="cipherlog",instance="old"}', values: '0+0.2x80' }
      - { series: 'cipherlog_wal_append_duration_seconds_count{job="cipherlog",instance="old"}', values: '0+50x80' }
      # Node b was down when the newest backup was made.
      - { series: 'cipherlog_backup_timestamp_seconds{job="cipherlog",instance="a"}', values: '900000x80' }
      - { series: 'cipherlog_backup_timestamp_seconds{job="cipherlog",instance="b"}', values: '500000x80' }
      - {
          series: 'cipherlog_finding{job="cipherlog",instance="b",code="backup-late",severity="warning",subject="cluster"}',
          values: '1x80',
        }
    alert_rule_test: &quiet
      - { eval_time: 15m, alertname: CipherlogCriticalFinding }
      - { eval_time: 15m, alertname: CipherlogWarningFinding }
      - { eval_time: 15m, alertname: CipherlogNodeDown }
      - { eval_time: 15m, alertname: CipherlogNoQuorum }
      - { eval_time: 15m, alertname: CipherlogSlowDisk }
      - { eval_time: 15m, alertname: CipherlogDiskNearlyFull }
      - { eval_time: 15m, alertname: CipherlogWrongClock }
      - { eval_time: 15m, alertname: CipherlogLinkCut }
      - { eval_time: 15m, alertname: CipherlogFollowerBehind }
      - { eval_time: 15m, alertname: CipherlogDamagedFile }
      - { eval_time: 15m, alertname: CipherlogPublishingStalled }
      - { eval_time: 15m, alertname: CipherlogOtherRoot }
      - { eval_time: 15m, alertname: CipherlogWitnessSilent }
      - { eval_time: 15m, alertname: CipherlogNodeInTrouble }
      - { eval_time: 15m, alertname: CipherlogEndsSoon }
      - { eval_time: 15m, alertname: CipherlogBackupLate }
      # Right after the first command of the burst.
      - { eval_time: 5m15s, alertname: CipherlogPublishingStalled }
      - { eval_time: 5m15s, alertname: CipherlogFollowerBehind }

  - name: a quiet cluster, in which nothing changes
    interval: 15s
    input_series:
      - { series: 'cipherlog_log_commit_index{job="cipherlog",instance="a"}', values: '100x80' }
      - { series: 'cipherlog_log_applied_index{job="cipherlog",instance="a"}', values: '100x80' }
    alert_rule_test: *quiet

  - name: everything that can go wrong with node b
    interval: 15s
    input_series:
      - { series: 'up{job="cipherlog",instance="b"}', values: '0x80' }
      - { series: 'cipherlog_has_leader{job="cipherlog",instance="b"}', values: '0x80' }
      - { series: 'cipherlog_node_info{job="cipherlog",instance="a",peer="aa"}', values: '1x80' }
      - { series: 'cipherlog_peer_connected{job="cipherlog",instance="b",peer="aa"}', values: '0x80' }
      - { series: 'cipherlog_peer_connected{job="cipherlog",instance="b",peer="cc"}', values: '0x80' }
      - { series: 'cipherlog_clock_offset_seconds{job="cipherlog",instance="b"}', values: '-45x80' }
      - { series: 'cipherlog_log_commit_index{job="cipherlog",instance="a"}', values: '100+50x80' }
      - { series: 'cipherlog_log_applied_index{job="cipherlog",instance="b"}', values: '100x80' }
      - { series: 'cipherlog_finding{job="cipherlog",instance="b",code="disk-slow"}', values: '1x80' }
      - { series: 'cipherlog_finding{job="cipherlog",instance="b",code="disk-full-soon"}', values: '1x80' }
      - { series: 'cipherlog_finding{job="cipherlog",instance="b",code="log-damaged"}', values: '1x80' }
      - { series: 'cipherlog_finding{job="cipherlog",instance="b",code="publishing-stalled"}', values: '1x80' }
      - { series: 'cipherlog_finding{job="cipherlog",instance="b",code="in-doubt"}', values: '1x80' }
      - {
          series: 'cipherlog_finding{job="cipherlog",instance="b",code="witness-silent",subject="witness w"}',
          values: '1x80',
        }
      - {
          series: 'cipherlog_finding{job="cipherlog",instance="a",code="other-root",subject="replica bb"}',
          values: '1x80',
        }
      - {
          series: 'cipherlog_finding{job="cipherlog",instance="c",code="other-root",subject="replica bb"}',
          values: '1x80',
        }
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing", instance=~"b|"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CipherlogNodeDown", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogNoQuorum", severity="critical"}', value: 1 }
          - { labels: '{alertname="CipherlogSlowDisk", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogDiskNearlyFull", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogWrongClock", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogLinkCut", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogFollowerBehind", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogDamagedFile", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogPublishingStalled", severity="critical"}', value: 1 }
          - { labels: '{alertname="CipherlogNodeInTrouble", severity="warning"}', value: 1 }
          - { labels: '{alertname="CipherlogWitnessSilent", severity="warning"}', value: 1 }
          # Two replicas have seen it, and it is one alert.
          - { labels: '{alertname="CipherlogOtherRoot", severity="critical"}', value: 1 }

  - name: backups have stopped
    interval: 15s
    input_series:
      - { series: 'cipherlog_backup_timestamp_seconds{job="cipherlog",instance="a"}', values: '900000x80' }
      - { series: 'cipherlog_backup_timestamp_seconds{job="cipherlog",instance="b"}', values: '900000x80' }
      # Has just joined.
      - { series: 'cipherlog_backup_timestamp_seconds{job="cipherlog",instance="c"}', values: '0x80' }
      - { series: 'cipherlog_finding{job="cipherlog",instance="a",code="backup-late"}', values: '1x80' }
      - { series: 'cipherlog_finding{job="cipherlog",instance="b",code="backup-late"}', values: '1x80' }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="CipherlogBackupLate", job="cipherlog"}', value: 1 }

  - name: a node that is no target, then no targets at all
    interval: 1m
    input_series:
      - { series: 'up{job="cipherlog",instance="a"}', values: '1x10 stale' }
      - { series: 'cipherlog_finding{job="cipherlog",code="node-down",subject="replica bb"}', values: '1x10 stale' }
    promql_expr_test:
      - expr: &firing group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="CipherlogNodeMissing"}', value: 1 }]
      - { expr: *firing, eval_time: 20m, exp_samples: [{ labels: '{alertname="CipherlogNoTargets"}', value: 1 }] }

  - name: a backup that never ran
    interval: 4m
    input_series:
      - { series: 'up{job="cipherlog",instance="a"}', values: '1x420' }
      - { series: 'cipherlog_backup_timestamp_seconds{job="cipherlog",instance="a"}', values: '0x420' }
    promql_expr_test:
      - { expr: *firing, eval_time: 25h, exp_samples: [] }
      - { expr: *firing, eval_time: 27h, exp_samples: [{ labels: '{alertname="CipherlogNoBackup"}', value: 1 }] }

  - name: a continuous backup counts as a backup, until it falls behind on all nodes
    interval: 1m
    input_series:
      - { series: 'up{job="cipherlog",instance="a"}', values: '1x12' }
      - { series: 'cipherlog_backup_timestamp_seconds{job="cipherlog",instance="a"}', values: '0x12' }
      - { series: 'cipherlog_backup_lag_seconds{job="cipherlog",instance="a"}', values: '2x6 60+60x5' }
      - { series: 'cipherlog_backup_lag_seconds{job="cipherlog",instance="b"}', values: '0+60x12' }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 5m, exp_samples: [] }
      - { expr: *firing, eval_time: 10m, exp_samples: [{ labels: '{alertname="CipherlogBackupBehind"}', value: 1 }] }

  - name: a group has no majority while the root log has a leader, and another group only holds an election
    interval: 15s
    input_series:
      - { series: 'up{job="cipherlog",instance="a"}', values: '1x40' }
      - { series: 'cipherlog_has_leader{job="cipherlog",instance="a"}', values: '1x40' }
      - series: 'cipherlog_finding{job="cipherlog",instance="a",code="no-leader",severity="critical",subject="group 11"}'
        values: '1x40'
      - series: 'cipherlog_finding{job="cipherlog",instance="b",code="no-leader",severity="critical",subject="group 11"}'
        values: '1x40'
      - series: 'cipherlog_finding{job="cipherlog",instance="b",code="no-leader",severity="critical",subject="group 22"}'
        values: '_ _ _ 1 1 stale'
    promql_expr_test:
      - expr: count by (alertname, code, subject) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="CipherlogCriticalFinding", code="no-leader", subject="group 11"}', value: 1 }

  - name: an isolated node raises no alert for each group
    interval: 15s
    input_series:
      - { series: 'up{job="cipherlog",instance="a"}', values: '1x40' }
      - { series: 'cipherlog_has_leader{job="cipherlog",instance="a"}', values: '1x40' }
      - series: 'cipherlog_finding{job="cipherlog",instance="b",code="isolated",severity="critical",subject="replica bb"}'
        values: '1x40'
      - series: 'cipherlog_finding{job="cipherlog",instance="b",code="no-leader",severity="critical",subject="group 11"}'
        values: '1x40'
    promql_expr_test:
      - expr: count by (alertname, code, subject) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="CipherlogCriticalFinding", code="isolated", subject="replica bb"}', value: 1 }

  - name: findings that no rule names raise alerts by their severity, and a named warning raises only its own
    interval: 15s
    input_series:
      - { series: 'up{job="cipherlog",instance="a"}', values: '1x40' }
      - { series: 'cipherlog_has_leader{job="cipherlog",instance="a"}', values: '1x40' }
      - series: 'cipherlog_finding{job="cipherlog",instance="a",code="new-danger",severity="critical",subject="cluster"}'
        values: '1x40'
      - series: 'cipherlog_finding{job="cipherlog",instance="a",code="new-chore",severity="warning",subject="cluster"}'
        values: '1x40'
      - series: 'cipherlog_finding{job="cipherlog",instance="a",code="new-remark",severity="info",subject="cluster"}'
        values: '1x40'
      - series: 'cipherlog_finding{job="cipherlog",instance="a",code="follower-behind",severity="warning",subject="replica bb group 11"}'
        values: '1x40'
      - series: 'cipherlog_finding{job="cipherlog",instance="a",code="disk-slow",severity="warning",subject="replica aa"}'
        values: '1x40'
    promql_expr_test:
      - expr: count by (alertname, code, subject) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CipherlogCriticalFinding", code="new-danger", subject="cluster"}', value: 1 }
          - { labels: '{alertname="CipherlogWarningFinding", code="new-chore", subject="cluster"}', value: 1 }
          - {
              labels: '{alertname="CipherlogWarningFinding", code="follower-behind", subject="replica bb group 11"}',
              value: 1,
            }
          - { labels: '{alertname="CipherlogSlowDisk", code="disk-slow", subject="replica aa"}', value: 1 }
