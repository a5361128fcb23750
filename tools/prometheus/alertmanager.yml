# Example rules for Alertmanager, which turn the alerts of a failed machine into a few notifications.
# They expect the labels `shard` and `machine` on every target: see docs/monitoring.md.
route:
  receiver: operators
  group_by: [shard]
  routes:
    # One notification for each machine, however many shards have a replica on it.
    - matchers: [alertname =~ "MakoRaft(ReplicaDown|DiskFilling|DiskAlmostFull)"]
      group_by: [machine]
    # One notification that lists all shards that are affected in this way.
    - matchers: [alertname =~ "MakoRaft(NoFailureTolerance|ClusterWaiting|ClusterHalted)"]
      group_by: [alertname]

inhibit_rules:
  # A replica that is down explains what its peers report about it.
  - source_matchers: [alertname = MakoRaftReplicaDown]
    target_matchers: [alertname =~ "MakoRaft(PeerUnreachable|VoterNotCounted)"]
    equal: [shard]
  - source_matchers: [alertname = MakoRaftNoLeader]
    target_matchers: [alertname = MakoRaftNoFailureTolerance]
    equal: [shard]

receivers:
  # Add your own email_configs, pagerduty_configs or the like.
  - name: operators
