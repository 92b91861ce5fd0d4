# Alert rules for Prometheus. Each needs the time under `for` until it fires. Give the scrape job of the nodes the name `cipherlog`.
# docs/operating/monitoring.md explains them, and the findings (`cipherlog_finding`) on which some of them rest. Nodes of the first version
# have neither findings nor `cipherlog_node_info`, so during an upgrade other series stand in for them.
groups:
  - name: cipherlog
    rules:
      - alert: CipherlogNodeDown
        expr: up{job="cipherlog"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.instance }} does not answer.'
          action: 'Start it. If its disk is lost: `cipherlog cluster replace`.'

      - alert: CipherlogNoQuorum
        expr: max by (job) (cipherlog_has_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'No replica has a leader, so nothing can be written.'
          action: 'Start the replicas that are down, or mend the network between them. `cipherlog cluster status` shows who answers.'

      - alert: CipherlogSlowDisk
        expr: |
          cipherlog_finding{code="disk-slow"} or (
            rate(cipherlog_wal_append_duration_seconds_sum[2m]) / rate(cipherlog_wal_append_duration_seconds_count[2m]) > 0.1
            unless on (job, instance) cipherlog_node_info
          )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is slow, or a write to it hangs.'
          action: 'Look for other programs on that disk. Until it is fast again, let another replica lead: `cipherlog cluster transfer`.'

      - alert: CipherlogDiskNearlyFull
        expr: cipherlog_finding{code=~"disk-full|disk-full-soon"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is nearly full, or will be within two weeks.'
          action: 'Make room or give the node a larger disk. A leader with a full disk takes no commands.'

      - alert: CipherlogWrongClock
        expr: abs(cipherlog_clock_offset_seconds) > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off.'
          action: 'Set it, and keep it by NTP. From 40 s on, signatures of this replica may not count.'

      - alert: CipherlogLinkCut
        # The peer itself runs: its own series are there.
        expr: cipherlog_peer_connected == 0 and on (peer) cipherlog_node_info
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.instance }} cannot reach replica {{ $labels.peer }}, which runs.'
          action: 'Look at the network and firewalls between them, and at the `address` of the peer in node.toml.'

      - alert: CipherlogFollowerBehind
        expr: |
          cipherlog_log_applied_index < on (job) group_left max by (job) (cipherlog_log_commit_index offset 1m) or (
            cipherlog_tree_size < on (job) group_left max by (job) (cipherlog_tree_size offset 1m)
            unless on (job, instance) cipherlog_node_info
          )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Replica {{ $labels.instance }} is more than a minute behind the others.'
          action: 'Look at its disk, its processor, and the network to it.'

      - alert: CipherlogDamagedFile
        expr: |
          cipherlog_finding{code=~"log-damaged|disk-decays"} or (
            cipherlog_log_damaged_entries > 0 unless on (job, instance) cipherlog_node_info
          )
        labels: { severity: warning }
        annotations:
          summary: 'A file of {{ $labels.instance }} is damaged.'
          action: 'The node mends it from the others. If it comes again, replace the disk.'

      - alert: CipherlogPublishingStalled
        # The finding needs a minute without a checkpoint.
        expr: |
          cipherlog_finding{code="publishing-stalled"} or (
            cipherlog_published_size < cipherlog_tree_size offset 1m unless on (job, instance) cipherlog_node_info
          )
        labels: { severity: critical }
        annotations:
          summary: 'Replica {{ $labels.instance }} publishes no checkpoints, so clients get no receipts.'
          action: 'A quorum has to sign them: look for replicas that are down, behind, or have a wrong clock.'

      - alert: CipherlogOtherRoot
        expr: max by (job, subject) (cipherlog_finding{code=~"other-root|witness-differs"})
        labels: { severity: critical }
        annotations:
          summary: 'In the log of {{ $labels.job }}, {{ $labels.subject }} signed another root than others computed.'
          action: 'Keep what /findings of the other nodes has as evidence, and the disks of all. Then replace the replica that is wrong.'

      - alert: CipherlogWitnessSilent
        expr: max by (job, subject) (cipherlog_finding{code="witness-silent"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The outside {{ $labels.subject }} signs no checkpoints, so clients that demand it will stop.'
          action: 'Ask who runs it. Until it works, let another one sign: `witnesses` in node.toml.'

      - alert: CipherlogNodeInTrouble
        expr: cipherlog_finding{code=~"applying-behind|applying-paused|archive-fails|in-doubt|isolated|removed|stopped|token-fails"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Node {{ $labels.instance }} does not do its part: {{ $labels.code }}.'
          action: 'https://{{ $labels.instance }}/findings says what to do.'

      - alert: CipherlogEndsSoon
        expr: max by (job, code, subject) (cipherlog_finding{code=~"certificate-ends|key-due"})
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: 'A key or certificate has to be replaced: {{ $labels.subject }}.'
          action: '`cipherlog status` says until when, and how.'

      - alert: CipherlogBackupLate
        # A node that was down may not have heard of the newest backup. The finding needs a day without one.
        expr: |
          count by (job) (cipherlog_finding{code="backup-late"}) == count by (job) (cipherlog_backup_timestamp_seconds > 0)
        labels: { severity: warning }
        annotations:
          summary: 'The backups of {{ $labels.job }} came regularly, and have stopped.'
          action: 'Look at the log of what runs `cipherlog backup`: `journalctl -u cipherlog-backup`.'
