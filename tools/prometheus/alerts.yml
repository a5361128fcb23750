# Alerting rules for the database state and snapshots. docs/snapshots.md explains what to do.
groups:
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
      - alert: MakoRaftDatabaseUnavailable
        expr: sum without (state) (mako_raft_database_state{state=~"missing|loading"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had no usable database for 15 minutes"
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
  - name: mako-raft-tls
    rules:
      - alert: MakoRaftCertificateExpiring
        expr: mako_raft_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days"
      - alert: MakoRaftCertificateNotLoaded
        expr: mako_raft_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The TLS files of {{ $labels.instance }} are broken; it would not start again"
