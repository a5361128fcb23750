# Alerting rules for mako-raft. docs/monitoring.md explains what to do about each.
# They expect the job name `mako-raft`, and a label `shard` on every target.
groups:
  - name: mako-raft-shard
    rules:
      # `up` keeps the alert firing when no replica answers at all.
      - alert: MakoRaftNoLeader
        expr: >-
          group by (shard) (up{job="mako-raft"} or mako_raft_live)
          unless max by (shard) (mako_raft_has_leader) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} has no leader and accepts no logs"
      # The last two terms cover leaders of earlier releases, which lack the first metric.
      - alert: MakoRaftNoFailureTolerance
        expr: >-
          min by (shard) (mako_raft_failure_tolerance) == 0
          or min by (shard) (mako_raft_log_survives_failures) == 0
          or min by (shard) (mako_raft_databases_survive_failures) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} would not survive another failure"
      - alert: MakoRaftVoterStuck
        expr: >-
          group by (shard, process) (mako_raft_voter_shortfall{reason=~"stuck_callbacks|no_progress"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.process }} of shard {{ $labels.shard }} is connected but makes no progress"
      # The delay leaves time for a rebuild, during which the reason changes several times.
      - alert: MakoRaftVoterNotCounted
        expr: group by (shard, process) (mako_raft_voter_counts == 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} cannot count on {{ $labels.process }}; run mako-raft status"
      # The delay leaves time for the restore of a shard in memory, and for a move to data directories.
      - alert: MakoRaftVoterInMemory
        expr: group by (shard, process) (mako_raft_voter_in_memory)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.process }} of shard {{ $labels.shard }} votes without a data directory; a power cut loses its logs"
      # This compares scrapes, so it works even if the two sides cannot reach each other.
      - alert: MakoRaftShardSplit
        expr: >-
          count by (shard) (group by (shard, lineage) (
            mako_raft_lineage_info{shard!=""} and ignoring (lineage) mako_raft_is_leader == 1
          )) > 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} is split: {{ $value }} lineages have a leader"
      - alert: MakoRaftForeignPeer
        expr: mako_raft_foreign_peers > 0 or mako_raft_rival_lineage > 0 or mako_raft_halted > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is connected to a process of another lineage"
      - alert: MakoRaftReplicaDown
        expr: up{job="mako-raft"} == 0 or mako_raft_live == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer or has stopped itself"
      - alert: MakoRaftPeerUnreachable
        expr: group by (shard, to) (mako_raft_peer_connected == 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A replica of shard {{ $labels.shard }} cannot reach {{ $labels.to }}"
      # Only the leader knows the links, and it may change while the alert is pending.
      - alert: MakoRaftLinkMissing
        expr: group by (shard, process, to, to_shard) (mako_raft_link_missing)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.process }} of shard {{ $labels.shard }} has no link to a running voter"
      - alert: MakoRaftShardLabelMissing
        expr: group by (job) (mako_raft_live{shard=""})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Job {{ $labels.job }} has targets without the label shard, which other alerts need"
  - name: mako-raft-disk
    rules:
      # A log normally stays below three checkpoint distances. It may be longer under heavy load,
      # which is harmless as long as it shrinks from time to time.
      - alert: MakoRaftCompactionOverdue
        expr: >-
          mako_raft_log_disk_bytes > 4 * mako_raft_checkpoint_distance_bytes
          and resets(mako_raft_log_disk_bytes[10m]) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The Raft log of {{ $labels.instance }} has grown to {{ $value | humanize1024 }}B without compaction"
      # The first term counts only the shard's writes. The second covers compacted logs and other
      # programs. It compares minima, which the rise and fall between compactions does not move.
      - alert: MakoRaftDiskFilling
        expr: >-
          mako_raft_disk_left_seconds < 4 * 3600
          or min_over_time(mako_raft_disk_left_bytes[30m]) < 8 * (
            min_over_time(mako_raft_disk_left_bytes[30m] offset 30m)
            - min_over_time(mako_raft_disk_left_bytes[30m])
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours"
      # A small disk never has a gigabyte left, so its reserve decides. Earlier releases report none.
      - alert: MakoRaftDiskAlmostFull
        expr: >-
          mako_raft_disk_left_seconds < 900
          or mako_raft_disk_left_bytes < 1e9
          unless mako_raft_disk_left_bytes > 1.2 * mako_raft_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full; free or add space"
      - alert: MakoRaftDiskFailing
        expr: mako_raft_disk_state{state=~"short_of_space|hung|damaged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $labels.state }}; run mako-raft status"
      - alert: MakoRaftDiskSlow
        expr: mako_raft_disk_state{state="slow"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} syncs much more slowly than another voter's"
  - name: mako-raft-snapshots
    rules:
      - alert: MakoRaftCommitsStalled
        expr: mako_raft_commit_stall_cause == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "Commits have stalled: {{ $labels.process }} {{ $labels.reason }}"
      - alert: MakoRaftNeedsOperator
        expr: mako_raft_snapshot_needs_operator == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot recover or compact; run mako-raft status"
      - alert: MakoRaftDatabaseDiverged
        expr: mako_raft_database_state{state="diverged"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.instance }} has diverged from the log"
      - alert: MakoRaftDatabasesDiffer
        expr: max by (shard) (mako_raft_databases_differ) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The databases of shard {{ $labels.shard }} differ; run mako-raft check"
      - alert: MakoRaftDatabaseUnavailable
        expr: sum without (state) (mako_raft_database_state{state=~"missing|loading"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had no usable database for 15 minutes"
      - alert: MakoRaftWatermarkStalled
        expr: mako_raft_watermark_wait_seconds > 30
        labels: {severity: critical}
        annotations:
          summary: "The watermark of {{ $labels.instance }} stands still, so nothing is acknowledged"
      - alert: MakoRaftClusterWaiting
        expr: mako_raft_cluster_waits_for_shard unless mako_raft_cluster_halted == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster of {{ $labels.instance }} waits for shard {{ $value }}, so nothing is acknowledged"
      - alert: MakoRaftClusterCallsFailing
        expr: mako_raft_cluster_calls_failing == 1
        labels: {severity: warning}
        annotations:
          summary: "The calls of {{ $labels.instance }} to another shard keep failing"
      - alert: MakoRaftClusterHalted
        expr: mako_raft_cluster_halted == 1
        labels: {severity: critical}
        annotations:
          summary: "The cluster of {{ $labels.instance }} is halted, and needs an operator"
      - alert: MakoRaftTimestampsRunningOut
        expr: mako_raft_watermark >= mako_raft_timestamp_limit / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The shard of {{ $labels.instance }} has used half of its timestamps, and stops when they run out"
      - alert: MakoRaftSnapshotsFailing
        expr: increase(mako_raft_snapshot_failures_total[15m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} repeatedly fails to {{ $labels.operation }} a snapshot"
      # The second term catches damage that was found at the start, before the first scrape.
      - alert: MakoRaftSnapshotDamaged
        expr: >-
          increase(mako_raft_snapshot_damaged_total[1h]) > 0
          or (mako_raft_snapshot_damaged_total > 0
          unless mako_raft_snapshot_damaged_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found a damaged snapshot; check its disk"
  - name: mako-raft-backups
    rules:
      # These suit a daily backup. The delay covers a restart of the replica that has served it.
      - alert: MakoRaftBackupOld
        expr: min by (shard) (mako_raft_last_backup_age_seconds) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The last backup of shard {{ $labels.shard }} is more than two days old"
      - alert: MakoRaftBackupMissing
        expr: group by (shard) (mako_raft_live) unless on (shard) mako_raft_last_backup_age_seconds
        for: 2d
        labels: {severity: warning}
        annotations:
          summary: "No replica of shard {{ $labels.shard }} has known of a backup for two days"
      # These two read the output of mako-raft archive status --metrics.
      - alert: MakoRaftArchiveBehind
        expr: time() - min by (archive) (mako_raft_archive_newest_timestamp_seconds) > 300
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The archive {{ $labels.archive }} cannot restore the last five minutes; see the archiver's log"
      - alert: MakoRaftArchiveGaps
        expr: max by (archive) (mako_raft_archive_gaps) > 2
        labels: {severity: warning}
        annotations:
          summary: "The archive {{ $labels.archive }} has had repeated gaps within a day; see the archiver's log"
  - name: mako-raft-tls
    rules:
      # The second term covers replicas of earlier releases, which lack the first metric.
      - alert: MakoRaftCertificateExpiring
        expr: >-
          mako_raft_tls_certificate_warning_timestamp_seconds <= time()
          or (mako_raft_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless mako_raft_tls_certificate_warning_timestamp_seconds)
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} is about to expire"
      - alert: MakoRaftCertificateNotLoaded
        expr: mako_raft_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The TLS files of {{ $labels.instance }} are broken; it would not start again"
