# Alert rules for Prometheus. Name the scrape job of the nodes `cipherlog`.
# docs/reference/telemetry.md explains the findings (`cipherlog_finding`) that some of them use.
# `npm run reference-docs` publishes the last line of the comment above each rule on that page.
groups:
  - name: cipherlog
    rules:
      # These two rules cover every finding, also those of later releases. They leave out the codes that a rule below reports with
      # the same severity.

      # A node has a critical finding that no other critical alert reports, such as a group without a majority.
      - alert: CipherlogCriticalFinding
        # An isolated node sees no leader in any log, and is reported once.
        expr: |
          max by (job, code, subject) (
            cipherlog_finding{severity="critical", code!~"other-root|publishing-stalled|witness-differs"}
            unless (cipherlog_finding{code="no-leader"} and on (job, instance) cipherlog_finding{code="isolated"})
          )
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The service of {{ $labels.job }} is down or in danger: {{ $labels.code }} ({{ $labels.subject }}).'
          action: '`cipherlog cluster status` says what to do.'

      # A node has a warning that no other alert reports, or a follower is behind in any log.
      - alert: CipherlogWarningFinding
        expr: |
          max by (job, code, subject) (cipherlog_finding{
            severity="warning",
            code!~"backup-behind|backup-late|certificate-ends|clock-wrong|key-due|link-cut|node-down|witness-silent",
            code!~"disk-decays|disk-full-soon|disk-slow|log-damaged|trail-damaged",
            code!~"applying-behind|archive-fails|erasure-unfinished|in-doubt|mirror-fails|node-moved|removed"
          })
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} needs attention: {{ $labels.code }} ({{ $labels.subject }}).'
          action: '`cipherlog cluster status` says what to do.'

      # A node does not answer Prometheus.
      - alert: CipherlogNodeDown
        expr: up{job="cipherlog"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.instance }} does not answer.'
          action: 'Start it. If its disk is lost: `cipherlog cluster replace`.'

      # The other nodes miss a node that Prometheus does not scrape, such as a pending pod.
      - alert: CipherlogNodeMissing
        # A pod without an address is no target, so it has no `up`. The other nodes still miss it.
        expr: |
          max by (job, subject) (cipherlog_finding{code="node-down"}) unless on (job) up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The other nodes cannot reach {{ $labels.subject }}.'
          action: 'Find out why it does not run. If its disk is lost: `cipherlog cluster replace`.'

      # Prometheus has no target in the job.
      - alert: CipherlogNoTargets
        expr: absent(up{job="cipherlog"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'Prometheus finds no node of {{ $labels.job }}.'
          action: 'Check that the nodes run, and that the scrape job has this name.'

      # No node that answers knows a leader of the root log.
      - alert: CipherlogNoQuorum
        expr: max by (job) (cipherlog_has_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'The root log has no leader, so writes fail or will soon.'
          action: 'Start the replicas that are down, or repair the network between them. `cipherlog cluster status` shows which replicas answer.'

      # The disk of a node is slow.
      - alert: CipherlogSlowDisk
        expr: cipherlog_finding{code="disk-slow"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is slow, or a write to it hangs.'
          action: 'Check for other programs that use the disk. Meanwhile, make another replica the leader: `cipherlog cluster transfer`.'

      # The disk of a node is full, or will be full soon.
      - alert: CipherlogDiskNearlyFull
        expr: cipherlog_finding{code=~"disk-full|disk-full-soon"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is nearly full, or will be within two weeks.'
          action: 'Free some space or give the node a larger disk. A leader with a full disk refuses commands.'

      # The clock of a node is more than 10 seconds off.
      - alert: CipherlogWrongClock
        expr: abs(cipherlog_clock_offset_seconds) > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off.'
          action: 'Correct the clock and run NTP. At an offset of 40 s or more, clients may not accept the signatures of this replica.'

      # Two running nodes cannot reach each other.
      - alert: CipherlogLinkCut
        # The peer itself is running, because its own series exist.
        expr: cipherlog_peer_connected == 0 and on (peer) cipherlog_node_info
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.instance }} cannot reach replica {{ $labels.peer }}, which is running.'
          action: 'Check the network and firewalls between them, and the `address` of the peer in node.toml.'

      # A replica has not applied entries of the root log that were committed a minute ago.
      - alert: CipherlogFollowerBehind
        expr: cipherlog_log_applied_index < on (job) group_left max by (job) (cipherlog_log_commit_index offset 1m)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Replica {{ $labels.instance }} is more than a minute behind the others.'
          action: 'Check its disk, its CPU load and its network connection.'

      # A node has found a damaged file or a lost value.
      - alert: CipherlogDamagedFile
        expr: cipherlog_finding{code=~"log-damaged|trail-damaged|values-lost|backups-cut|disk-decays"}
        labels: { severity: warning }
        annotations:
          summary: 'A file of {{ $labels.instance }} is damaged.'
          action: 'The node repairs it from its peers. If the damage recurs, replace the disk.'

      # A growing log has had no new checkpoint for a minute.
      - alert: CipherlogPublishingStalled
        # The finding needs a minute without a checkpoint.
        expr: cipherlog_finding{code="publishing-stalled"}
        labels: { severity: critical }
        annotations:
          summary: 'Replica {{ $labels.instance }} publishes no checkpoints, so clients get no receipts.'
          action: 'A quorum must sign each checkpoint. Check for replicas that are down, behind, or have a wrong clock.'

      # A replica or a witness has signed a different history.
      - alert: CipherlogOtherRoot
        expr: max by (job, subject) (cipherlog_finding{code=~"other-root|witness-differs"})
        labels: { severity: critical }
        annotations:
          summary: 'In the log of {{ $labels.job }}, {{ $labels.subject }} signed a different root from the one that others computed.'
          action: 'Save the evidence from /findings of the other nodes, and the disks of all nodes. Then replace the faulty replica.'

      # An outside witness signs no checkpoints.
      - alert: CipherlogWitnessSilent
        expr: max by (job, subject) (cipherlog_finding{code="witness-silent"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The outside {{ $labels.subject }} signs no checkpoints, so clients that require it will stop.'
          action: 'Contact its operator. Meanwhile, configure another witness: `witnesses` in node.toml.'

      # A node runs, but does not work normally.
      - alert: CipherlogNodeInTrouble
        expr: cipherlog_finding{code=~"applying-behind|applying-paused|archive-fails|erasure-unfinished|in-doubt|isolated|mirror-fails|node-cloned|node-moved|removed|stopped|token-fails"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.instance }} is not working normally: {{ $labels.code }}.'
          action: 'https://{{ $labels.instance }}/findings says what to do.'

      # A key or a certificate has to be replaced.
      - alert: CipherlogEndsSoon
        expr: max by (job, code, subject) (cipherlog_finding{code=~"certificate-ends|key-due"})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'A key or certificate has to be replaced: {{ $labels.subject }}.'
          action: '`cipherlog status` shows the deadline and the remedy.'

      # The regular backups have stopped, and the newest is at least 25 hours old.
      - alert: CipherlogBackupLate
        # A node that was down may not know of the newest backup. The finding needs a day without one.
        expr: |
          count by (job) (cipherlog_finding{code="backup-late"}) == count by (job) (cipherlog_backup_timestamp_seconds > 0)
        labels: { severity: warning }
        annotations:
          summary: 'The regular backups of {{ $labels.job }} have stopped.'
          action: 'Check the log of the job that runs `cipherlog backup`: `journalctl -u cipherlog-backup`.'

      # The cluster has no backup, or none from the last 31 days.
      - alert: CipherlogNoBackup
        # `backup-late` learns the schedule from two backups, so it misses a job that has worked once or never.
        expr: |
          (time() - max by (job) (cipherlog_backup_timestamp_seconds) > 31 * 86400 or max by (job) (cipherlog_backup_timestamp_seconds) == 0)
          unless on (job) cipherlog_backup_lag_seconds < 300
        for: 26h
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} has no backup, or none from the last month.'
          action: 'Check that the job that runs `cipherlog backup` starts, and read its log.'

      # The continuous backup is more than 30 seconds behind.
      - alert: CipherlogBackupBehind
        # A node that the follower cannot reach has an older report. A node without any report has NaN.
        expr: min by (job) (cipherlog_backup_lag_seconds >= 0) > 30
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The continuous backup of {{ $labels.job }} has fallen behind.'
          action: 'Check the log of `cipherlog backup --follow`: `journalctl -u cipherlog-follow`.'
