# Run with: promtool test rules tools/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a shard without a leader alerts, even if all replicas are down, but one isolated replica does not
    interval: 1m
    input_series:
      - {series: 'up{shard="a",instance="a1",job="mako-raft"}', values: 1x9}
      - {series: 'mako_raft_has_leader{shard="a",instance="a1"}', values: 1 0 1 1 0x5}
      - {series: 'up{shard="b",instance="b1",job="mako-raft"}', values: 1x9}
      - {series: 'mako_raft_has_leader{shard="b",instance="b1"}', values: 1x9}
      - {series: 'mako_raft_has_leader{shard="b",instance="b2"}', values: 0x9}
      - {series: 'up{shard="c",instance="c1",job="mako-raft"}', values: 1x3 0x5}
      - {series: 'mako_raft_has_leader{shard="c",instance="c1"}', values: 1x3 stale}
    alert_rule_test:
      - {eval_time: 1m, alertname: MakoRaftNoLeader, exp_alerts: []}
      - {eval_time: 3m, alertname: MakoRaftNoLeader, exp_alerts: []}
      - eval_time: 6m
        alertname: MakoRaftNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, shard: a}
            exp_annotations:
              summary: "Shard a has no leader and accepts no logs"
          - exp_labels: {severity: critical, shard: c}
            exp_annotations:
              summary: "Shard c has no leader and accepts no logs"
      - eval_time: 6m
        alertname: MakoRaftReplicaDown
        exp_alerts:
          - exp_labels: {severity: warning, shard: c, instance: c1, job: mako-raft}
            exp_annotations:
              summary: "c1 does not answer or has stopped itself"

  - name: the log and the databases must both survive a failure, except during a short restart
    interval: 1m
    input_series:
      - {series: 'mako_raft_log_survives_failures{shard="a",instance="a1"}', values: 1 0x8}
      - {series: 'mako_raft_databases_survive_failures{shard="a",instance="a1"}', values: 2 1x8}
      - {series: 'mako_raft_log_survives_failures{shard="b",instance="b1"}', values: 1x9}
      - {series: 'mako_raft_databases_survive_failures{shard="b",instance="b1"}', values: 2 0x8}
      - {series: 'mako_raft_log_survives_failures{shard="c",instance="c1"}', values: 1 1 1 0 0 1x4}
    alert_rule_test:
      - {eval_time: 2m, alertname: MakoRaftNoFailureTolerance, exp_alerts: []}
      - eval_time: 4m
        alertname: MakoRaftNoFailureTolerance
        exp_alerts:
          - exp_labels: {severity: critical, shard: a}
            exp_annotations:
              summary: "Shard a would not survive another failure"
          - exp_labels: {severity: critical, shard: b}
            exp_annotations:
              summary: "Shard b would not survive another failure"

  - name: a voter that does not count alerts, soon if it is stuck, and even if the leader changes
    interval: 1m
    input_series:
      - {series: 'mako_raft_failure_tolerance{shard="a",instance="a1"}', values: 0x9 stale}
      - {series: 'mako_raft_log_survives_failures{shard="a",instance="a1"}', values: 1x9 stale}
      - {series: 'mako_raft_voter_counts{shard="a",instance="a1",process="p2"}', values: 0x9 stale}
      - {series: 'mako_raft_voter_counts{shard="a",instance="a2",process="p2"}', values: _x10 0x9}
      - {series: 'mako_raft_voter_counts{shard="a",instance="a2",process="p1"}', values: _x10 1x9}
      - series: 'mako_raft_voter_shortfall{shard="a",instance="a1",process="p2",reason="not_recoverable"}'
        values: 1x9
      - series: 'mako_raft_voter_shortfall{shard="b",instance="b1",process="p1",reason="stuck_callbacks"}'
        values: 1x9
    alert_rule_test:
      - eval_time: 3m
        alertname: MakoRaftNoFailureTolerance
        exp_alerts:
          - exp_labels: {severity: critical, shard: a}
            exp_annotations:
              summary: "Shard a would not survive another failure"
      - eval_time: 3m
        alertname: MakoRaftVoterStuck
        exp_alerts:
          - exp_labels: {severity: warning, shard: b, process: p1}
            exp_annotations:
              summary: "p1 of shard b is connected but makes no progress"
      - {eval_time: 14m, alertname: MakoRaftVoterNotCounted, exp_alerts: []}
      - eval_time: 16m
        alertname: MakoRaftVoterNotCounted
        exp_alerts:
          - exp_labels: {severity: warning, shard: a, process: p2}
            exp_annotations:
              summary: "Shard a cannot count on p2; run mako-raft status"

  - name: two leading lineages are a split, but a replica that is left in an old lineage is not
    interval: 1m
    input_series:
      - {series: 'mako_raft_lineage_info{shard="a",instance="a1",lineage="01"}', values: 1x9}
      - {series: 'mako_raft_is_leader{shard="a",instance="a1"}', values: 1x9}
      - {series: 'mako_raft_lineage_info{shard="a",instance="a2",lineage="02"}', values: 1x9}
      - {series: 'mako_raft_is_leader{shard="a",instance="a2"}', values: 0x3 1x5}
      - {series: 'mako_raft_lineage_info{shard="b",instance="b1",lineage="03"}', values: 1x9}
      - {series: 'mako_raft_is_leader{shard="b",instance="b1"}', values: 1x9}
      - {series: 'mako_raft_lineage_info{shard="b",instance="b2",lineage="03"}', values: 1x9}
      - {series: 'mako_raft_is_leader{shard="b",instance="b2"}', values: 1x9}
      - {series: 'mako_raft_foreign_peers{shard="a",instance="a1"}', values: 0x3 1x5}
    alert_rule_test:
      - {eval_time: 3m, alertname: MakoRaftShardSplit, exp_alerts: []}
      - eval_time: 5m
        alertname: MakoRaftShardSplit
        exp_alerts:
          - exp_labels: {severity: critical, shard: a}
            exp_annotations:
              summary: "Shard a is split: 2 lineages have a leader"
      - {eval_time: 3m, alertname: MakoRaftForeignPeer, exp_alerts: []}
      - eval_time: 5m
        alertname: MakoRaftForeignPeer
        exp_alerts:
          - exp_labels: {severity: critical, shard: a, instance: a1}
            exp_annotations:
              summary: "a1 is connected to a process of another lineage"

  - name: shards without the label are not taken for one split shard
    interval: 1m
    input_series:
      - {series: 'mako_raft_lineage_info{instance="a1",lineage="01"}', values: 1x9}
      - {series: 'mako_raft_is_leader{instance="a1"}', values: 1x9}
      - {series: 'mako_raft_lineage_info{instance="b1",lineage="02"}', values: 1x9}
      - {series: 'mako_raft_is_leader{instance="b1"}', values: 1x9}
      - {series: 'mako_raft_live{instance="a1",job="db"}', values: 1x9}
      - {series: 'mako_raft_live{shard="c",instance="c1",job="mako-raft"}', values: 1x9}
    alert_rule_test:
      - {eval_time: 6m, alertname: MakoRaftShardSplit, exp_alerts: []}
      - eval_time: 6m
        alertname: MakoRaftShardLabelMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: db}
            exp_annotations:
              summary: "Job db has targets without the label shard, which other alerts need"

  - name: a replica that has stopped itself is reported once for all its peers
    interval: 1m
    input_series:
      - {series: 'mako_raft_peer_connected{shard="a",instance="a1",to="p2"}', values: 1 0x8}
      - {series: 'mako_raft_peer_connected{shard="a",instance="a2",to="p2"}', values: 1 0x8}
      - {series: 'mako_raft_peer_connected{shard="a",instance="a1",to="p1"}', values: 1x9}
      - {series: 'mako_raft_live{shard="a",instance="a3"}', values: 1 0x8}
    alert_rule_test:
      - {eval_time: 2m, alertname: MakoRaftPeerUnreachable, exp_alerts: []}
      - eval_time: 3m
        alertname: MakoRaftPeerUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, shard: a, to: p2}
            exp_annotations:
              summary: "A replica of shard a cannot reach p2"
      - eval_time: 3m
        alertname: MakoRaftReplicaDown
        exp_alerts:
          - exp_labels: {severity: warning, shard: a, instance: a3}
            exp_annotations:
              summary: "a3 does not answer or has stopped itself"

  - name: a missing link is reported across a change of leader
    interval: 30s
    input_series:
      - {series: 'mako_raft_link_missing{shard="a",instance="a1",process="p1",to="p2",to_shard="1"}', values: 1 1 stale}
      - {series: 'mako_raft_link_missing{shard="a",instance="a2",process="p1",to="p2",to_shard="1"}', values: _ _ 1 1 1}
    alert_rule_test:
      - {eval_time: 30s, alertname: MakoRaftLinkMissing, exp_alerts: []}
      - eval_time: 90s
        alertname: MakoRaftLinkMissing
        exp_alerts:
          - exp_labels: {severity: warning, shard: a, process: p1, to: p2, to_shard: "1"}
            exp_annotations:
              summary: "p1 of shard a has no link to a running voter"

  - name: compaction is overdue only if a log that should be compacted is long and never shrinks
    interval: 1m
    input_series:
      - {series: 'mako_raft_log_disk_bytes{instance="stuck"}', values: 0+1024x20}
      - {series: 'mako_raft_checkpoint_distance_bytes{instance="stuck"}', values: 1024x20}
      - {series: 'mako_raft_log_disk_bytes{instance="busy"}', values: 5000+100x7 5000+100x7 5000+100x7}
      - {series: 'mako_raft_checkpoint_distance_bytes{instance="busy"}', values: 1024x20}
      - {series: 'mako_raft_log_disk_bytes{instance="idle"}', values: 3000x20}
      - {series: 'mako_raft_checkpoint_distance_bytes{instance="idle"}', values: 1024x20}
      - {series: 'mako_raft_log_disk_bytes{instance="no-snapshots"}', values: 0+1024x20}
    alert_rule_test:
      - {eval_time: 14m, alertname: MakoRaftCompactionOverdue, exp_alerts: []}
      - eval_time: 20m
        alertname: MakoRaftCompactionOverdue
        exp_alerts:
          - exp_labels: {severity: warning, instance: stuck}
            exp_annotations:
              summary: "The Raft log of stuck has grown to 20kiB without compaction"

  - name: a disk fills by the estimate or by its trend, but not between two compactions
    interval: 1m
    input_series:
      - {series: 'mako_raft_disk_left_seconds{instance="estimate"}', values: 18000-60x90}
      - {series: 'mako_raft_disk_left_bytes{instance="trend"}', values: 300e9-1e9x90}
      - {series: 'mako_raft_disk_left_bytes{instance="slow"}', values: 900e9-1e9x90}
      - {series: 'mako_raft_disk_left_bytes{instance="compacted"}', values: 50e9-1e9x24 50e9-1e9x24 50e9-1e9x24 50e9-1e9x24}
    alert_rule_test:
      - {eval_time: 20m, alertname: MakoRaftDiskFilling, exp_alerts: []}
      - eval_time: 74m
        alertname: MakoRaftDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, instance: estimate}
            exp_annotations:
              summary: "The disk of estimate will be full within four hours"
          - exp_labels: {severity: warning, instance: trend}
            exp_annotations:
              summary: "The disk of trend will be full within four hours"

  - name: a disk is almost full by time or by size
    interval: 1m
    input_series:
      - {series: 'mako_raft_disk_left_seconds{instance="a1"}', values: 1000-60x9}
      - {series: 'mako_raft_disk_left_bytes{instance="a2"}', values: 2e9 2e9 5e8x7}
      - {series: 'mako_raft_disk_left_bytes{instance="small"}', values: 1e8x9}
      - {series: 'mako_raft_disk_reserve_bytes{instance="small"}', values: 4e7x9}
      - {series: 'mako_raft_disk_left_bytes{instance="outgrown"}', values: 2e8 2e8 1e8x7}
      - {series: 'mako_raft_disk_reserve_bytes{instance="outgrown"}', values: 9e7x9}
    alert_rule_test:
      - {eval_time: 1m, alertname: MakoRaftDiskAlmostFull, exp_alerts: []}
      - eval_time: 4m
        alertname: MakoRaftDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1}
            exp_annotations:
              summary: "The disk of a1 is almost full; free or add space"
          - exp_labels: {severity: critical, instance: a2}
            exp_annotations:
              summary: "The disk of a2 is almost full; free or add space"
          - exp_labels: {severity: critical, instance: outgrown}
            exp_annotations:
              summary: "The disk of outgrown is almost full; free or add space"

  - name: a fault of a disk is reported if it lasts
    interval: 30s
    input_series:
      - {series: 'mako_raft_disk_state{instance="a1",state="hung"}', values: 0 1x9}
      - {series: 'mako_raft_disk_state{instance="a2",state="slow"}', values: 0 1x9}
      - {series: 'mako_raft_disk_state{instance="a3",state="healthy"}', values: 1 0 1 0 1x6}
      - {series: 'mako_raft_disk_state{instance="a3",state="short_of_space"}', values: 0 1 0 1 0x6}
    alert_rule_test:
      - {eval_time: 1m, alertname: MakoRaftDiskFailing, exp_alerts: []}
      - eval_time: 2m
        alertname: MakoRaftDiskFailing
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1, state: hung}
            exp_annotations:
              summary: "The disk of a1 is hung; run mako-raft status"
      - eval_time: 4m
        alertname: MakoRaftDiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a2, state: slow}
            exp_annotations:
              summary: "The disk of a2 syncs much more slowly than another voter's"

  - name: a difference is reported once for each shard, until no replica knows of it
    interval: 1m
    input_series:
      - {series: 'mako_raft_databases_differ{shard="a",instance="a1"}', values: 0 1 1 0 0 0}
      - {series: 'mako_raft_databases_differ{shard="a",instance="a2"}', values: 0 1 1 1 1 0}
      - {series: 'mako_raft_databases_differ{shard="b",instance="b1"}', values: 0x5}
    alert_rule_test:
      - {eval_time: 0m, alertname: MakoRaftDatabasesDiffer, exp_alerts: []}
      - eval_time: 4m
        alertname: MakoRaftDatabasesDiffer
        exp_alerts:
          - exp_labels: {severity: critical, shard: a}
            exp_annotations:
              summary: "The databases of shard a differ; run mako-raft check"
      - {eval_time: 5m, alertname: MakoRaftDatabasesDiffer, exp_alerts: []}

  - name: a database may be diverged or missing only for the time of a reload
    interval: 1m
    input_series:
      - {series: 'mako_raft_database_state{instance="a1",state="diverged"}', values: 0 1x19}
      - {series: 'mako_raft_database_state{instance="a2",state="diverged"}', values: 0 1 1 0x17}
      - {series: 'mako_raft_database_state{instance="a2",state="missing"}', values: 1x9 0x10}
      - {series: 'mako_raft_database_state{instance="a2",state="loading"}', values: 0x9 1x10}
      - {series: 'mako_raft_database_state{instance="a3",state="speculative"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 2m, alertname: MakoRaftDatabaseDiverged, exp_alerts: []}
      - eval_time: 7m
        alertname: MakoRaftDatabaseDiverged
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1, state: diverged}
            exp_annotations:
              summary: "The database of a1 has diverged from the log"
      - {eval_time: 14m, alertname: MakoRaftDatabaseUnavailable, exp_alerts: []}
      - eval_time: 16m
        alertname: MakoRaftDatabaseUnavailable
        exp_alerts:
          - exp_labels: {severity: warning, instance: a2}
            exp_annotations:
              summary: "a2 has had no usable database for 15 minutes"

  - name: stalls, advice, failed snapshots and damage alert
    interval: 1m
    input_series:
      - {series: 'mako_raft_commit_stall_cause{instance="a1",process="p1",reason="is not connected"}', values: _ _ 1x7}
      - {series: 'mako_raft_snapshot_needs_operator{instance="a1"}', values: 0 0 1x7}
      - {series: 'mako_raft_snapshot_failures_total{instance="a1",operation="save"}', values: 0+1x9}
      - {series: 'mako_raft_snapshot_damaged_total{instance="a1"}', values: 1x9}
      - {series: 'mako_raft_snapshot_damaged_total{instance="a2"}', values: 0x9}
    alert_rule_test:
      - {eval_time: 1m, alertname: MakoRaftNeedsOperator, exp_alerts: []}
      - {eval_time: 1m, alertname: MakoRaftSnapshotsFailing, exp_alerts: []}
      - eval_time: 4m
        alertname: MakoRaftCommitsStalled
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1, process: p1, reason: is not connected}
            exp_annotations:
              summary: "Commits have stalled: p1 is not connected"
      - eval_time: 4m
        alertname: MakoRaftNeedsOperator
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1}
            exp_annotations:
              summary: "a1 cannot recover or compact; run mako-raft status"
      - eval_time: 5m
        alertname: MakoRaftSnapshotsFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: a1, operation: save}
            exp_annotations:
              summary: "a1 repeatedly fails to save a snapshot"
      - eval_time: 4m
        alertname: MakoRaftSnapshotDamaged
        exp_alerts:
          - exp_labels: {severity: warning, instance: a1}
            exp_annotations:
              summary: "a1 found a damaged snapshot; check its disk"

  - name: a stalled watermark alerts
    interval: 1m
    input_series:
      - {series: 'mako_raft_watermark_wait_seconds{instance="a1"}', values: 0 2 62}
    alert_rule_test:
      - {eval_time: 1m, alertname: MakoRaftWatermarkStalled, exp_alerts: []}
      - eval_time: 2m
        alertname: MakoRaftWatermarkStalled
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1}
            exp_annotations:
              summary: "The watermark of a1 stands still, so nothing is acknowledged"

  - name: a cluster that waits alerts with the shard, until it is halted
    interval: 1m
    input_series:
      - {series: 'mako_raft_cluster_waits_for_shard{instance="a1"}', values: 0x4}
      - {series: 'mako_raft_cluster_halted{instance="a1"}', values: 0 0 0 1 1}
    alert_rule_test:
      - eval_time: 2m
        alertname: MakoRaftClusterWaiting
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1}
            exp_annotations:
              summary: "The cluster of a1 waits for shard 0, so nothing is acknowledged"
      - {eval_time: 2m, alertname: MakoRaftClusterHalted, exp_alerts: []}
      - {eval_time: 4m, alertname: MakoRaftClusterWaiting, exp_alerts: []}
      - eval_time: 4m
        alertname: MakoRaftClusterHalted
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1}
            exp_annotations:
              summary: "The cluster of a1 is halted, and needs an operator"

  - name: calls that keep failing alert at once
    interval: 1m
    input_series:
      - {series: 'mako_raft_cluster_calls_failing{instance="a1"}', values: 0 1}
    alert_rule_test:
      - {eval_time: 0m, alertname: MakoRaftClusterCallsFailing, exp_alerts: []}
      - eval_time: 1m
        alertname: MakoRaftClusterCallsFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: a1}
            exp_annotations:
              summary: "The calls of a1 to another shard keep failing"

  - name: timestamps alert from half of their limit
    interval: 1m
    input_series:
      - {series: 'mako_raft_watermark{instance="a1"}', values: 0 400 500 600}
      - {series: 'mako_raft_timestamp_limit{instance="a1"}', values: 1000x3}
    alert_rule_test:
      - {eval_time: 2m, alertname: MakoRaftTimestampsRunningOut, exp_alerts: []}
      - eval_time: 3m
        alertname: MakoRaftTimestampsRunningOut
        exp_alerts:
          - exp_labels: {severity: critical, instance: a1}
            exp_annotations:
              summary: "The shard of a1 has used half of its timestamps, and stops when they run out"

  - name: a certificate for 24 hours alerts only when its replica warns
    interval: 1m
    input_series:
      - {series: 'mako_raft_tls_certificate_expiry_timestamp_seconds{instance="a1",certificate="own"}', values: 17580x9}
      - {series: 'mako_raft_tls_certificate_warning_timestamp_seconds{instance="a1",certificate="own"}', values: 300x9}
    alert_rule_test:
      - {eval_time: 4m, alertname: MakoRaftCertificateExpiring, exp_alerts: []}
      - eval_time: 6m
        alertname: MakoRaftCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, instance: a1, certificate: own}
            exp_annotations:
              summary: "The own certificate of a1 is about to expire"

  - name: a certificate of an earlier release alerts 14 days before it expires
    interval: 1m
    input_series:
      - {series: 'mako_raft_tls_certificate_expiry_timestamp_seconds{instance="a1",certificate="own"}', values: 1209900x9}
      - {series: 'mako_raft_tls_certificate_expiry_timestamp_seconds{instance="a1",certificate="ca"}', values: 31536000x9}
      - {series: 'mako_raft_tls_reload_failed{instance="a1"}', values: 0 1x8}
    alert_rule_test:
      - {eval_time: 4m, alertname: MakoRaftCertificateExpiring, exp_alerts: []}
      - eval_time: 6m
        alertname: MakoRaftCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, instance: a1, certificate: own}
            exp_annotations:
              summary: "The own certificate of a1 is about to expire"
      - {eval_time: 4m, alertname: MakoRaftCertificateNotLoaded, exp_alerts: []}
      - eval_time: 7m
        alertname: MakoRaftCertificateNotLoaded
        exp_alerts:
          - exp_labels: {severity: warning, instance: a1}
            exp_annotations:
              summary: "The TLS files of a1 are broken; it would not start again"

  - name: a shard alerts if its newest backup is old, or if it has none
    interval: 4m
    input_series:
      - {series: 'mako_raft_last_backup_age_seconds{shard="a",instance="a1"}', values: 2592000+240x20}
      - {series: 'mako_raft_last_backup_age_seconds{shard="b",instance="b1"}', values: 2592000+240x20}
      - {series: 'mako_raft_last_backup_age_seconds{shard="b",instance="b2"}', values: 3600x730}
      - {series: 'mako_raft_live{shard="b",instance="b1"}', values: 1x730}
      - {series: 'mako_raft_live{shard="c",instance="c1"}', values: 1x730}
    alert_rule_test:
      - eval_time: 70m
        alertname: MakoRaftBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, shard: a}
            exp_annotations:
              summary: "The last backup of shard a is more than two days old"
      - {eval_time: 1d, alertname: MakoRaftBackupMissing, exp_alerts: []}
      - eval_time: 2d10m
        alertname: MakoRaftBackupMissing
        exp_alerts:
          - exp_labels: {severity: warning, shard: c}
            exp_annotations:
              summary: "No replica of shard c has known of a backup for two days"

  - name: an archive alerts if one of its shards falls behind, or has repeated gaps
    interval: 1m
    input_series:
      - {series: 'mako_raft_archive_newest_timestamp_seconds{archive="a",shard_number="0"}', values: 0+60x20}
      - {series: 'mako_raft_archive_newest_timestamp_seconds{archive="a",shard_number="1"}', values: 0+60x5 300x14}
      - {series: 'mako_raft_archive_gaps{archive="a",shard_number="0"}', values: 2x10 3x9}
    alert_rule_test:
      - {eval_time: 10m, alertname: MakoRaftArchiveBehind, exp_alerts: []}
      - {eval_time: 10m, alertname: MakoRaftArchiveGaps, exp_alerts: []}
      - eval_time: 14m
        alertname: MakoRaftArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, archive: a}
            exp_annotations:
              summary: "The archive a cannot restore the last five minutes; see the archiver's log"
      - eval_time: 14m
        alertname: MakoRaftArchiveGaps
        exp_alerts:
          - exp_labels: {severity: warning, archive: a}
            exp_annotations:
              summary: "The archive a has had repeated gaps within a day; see the archiver's log"

  - name: a voter without a data directory alerts once, unless that ends soon
    interval: 1m
    input_series:
      - {series: 'mako_raft_voter_in_memory{shard="a",instance="a1",process="p2"}', values: 1x20}
      - {series: 'mako_raft_voter_in_memory{shard="a",instance="a2",process="p2"}', values: 1x20}
      - {series: 'mako_raft_voter_in_memory{shard="b",instance="b1",process="p1"}', values: _x10 1x10}
    alert_rule_test:
      - eval_time: 17m
        alertname: MakoRaftVoterInMemory
        exp_alerts:
          - exp_labels: {severity: warning, shard: a, process: p2}
            exp_annotations:
              summary: "p2 of shard a votes without a data directory; a power cut loses its logs"
