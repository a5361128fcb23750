//! The watermark in the report and in the metrics.

pub(super) mod cluster;

use super::metrics::Metrics;
use crate::replica::output::{Role, Status};
use crate::shard::report::Watermark;
use crate::types::cluster::ClusterState;
use crate::types::status::WatermarkStatus;

/// In a cluster, logs also wait for the other shards and for the next epoch. The slowest partition is
/// blamed only if neither can be the cause, which a follower cannot tell.
pub(super) fn of(status: &Status) -> Option<Watermark> {
    let watermark = status.watermark?;
    let is_own_wait = status.cluster.as_ref().is_none_or(|it| match it.state {
        ClusterState::Loading => true,
        ClusterState::Running => {
            status.role_kind == Role::Leader && cluster::other_awaited_shard(it).is_none()
        }
        _ => false,
    });
    let slowest = if is_own_wait { watermark.slowest } else { None };
    let problem = WatermarkStatus { slowest, ..watermark }.problem();
    Some(Watermark { problem, ..compose(watermark) })
}

fn compose(status: WatermarkStatus) -> Watermark {
    Watermark {
        timestamp: status.watermark,
        highest_timestamp: status.highest,
        slowest_partition: status.slowest.map(|partition| partition.0),
        held_logs: status.held_logs,
        held_bytes: status.held_bytes,
        spilled_bytes: status.spilled_bytes,
        waited_seconds: status.waited_ms as f64 / 1e3,
        problem: status.problem(),
        timestamp_limit: status.limit.map(|it| it.timestamp),
        warning: status.warning(),
    }
}

pub(super) fn write(metrics: &mut Metrics, it: &Watermark) {
    let gauges = [
        ("watermark", "The timestamp up to which no transaction is missing.", it.timestamp),
        ("held_logs", "Committed logs that wait for the watermark.", it.held_logs),
        ("held_bytes", "The memory of the held logs.", it.held_bytes as u64),
        ("held_spilled_bytes", "The size of the held logs on disk.", it.spilled_bytes),
    ];
    for (name, help, value) in gauges {
        metrics.one(name, help, Some(value));
    }
    let help = "How long logs have been held without any being released.";
    metrics.one("watermark_wait_seconds", help, Some(it.waited_seconds));
    let help = "The highest timestamp that the host of every member is known to handle.";
    metrics.one("timestamp_limit", help, it.timestamp_limit);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{PartitionId, ProcessId};
    use crate::types::cluster::{ClusterStatus, Place};
    use crate::types::status::TimestampLimit;

    #[test]
    fn a_partition_is_not_blamed_for_what_may_be_a_wait_for_another_shard() {
        let slowest = Some(PartitionId(7));
        let stalled = WatermarkStatus { waited_ms: 6_000, slowest, ..Default::default() };
        for (role_kind, state, waits_for, is_blamed) in [
            (Role::Leader, ClusterState::Running, Some(0), true),
            (Role::Leader, ClusterState::Running, Some(1), false),
            (Role::Leader, ClusterState::Changing, Some(1), false),
            (Role::Leader, ClusterState::Halted, Some(0), false),
            (Role::Follower, ClusterState::Loading, None, true),
            (Role::Follower, ClusterState::Running, None, false),
            (Role::Follower, ClusterState::Changing, None, false),
        ] {
            let cluster = Some(ClusterStatus {
                place: Place { name: "bank".to_owned(), shard: 0, shards: 2 },
                state,
                epoch: 1,
                watermark: 0,
                waits_for,
                problem: None,
                failing_calls: None,
                interruption: None,
            });
            let status =
                Status { role_kind, watermark: Some(stalled), cluster, ..Status::default() };
            let report = of(&status).unwrap();
            assert_eq!(report.problem.is_some(), is_blamed, "{role_kind} {state} {waits_for:?}");
            assert_eq!(report.slowest_partition, Some(7));
        }
    }

    #[test]
    fn timestamps_give_a_warning_from_half_of_their_limit_and_a_problem_at_it() {
        let limit = Some(TimestampLimit { timestamp: 1_000, process: ProcessId(1) });
        let at = |highest| compose(WatermarkStatus { highest, limit, ..Default::default() });
        assert_eq!((at(499).warning, at(999).problem), (None, None));
        assert!(at(500).warning.unwrap().contains("50 %"));
        assert!(at(1_000).problem.unwrap().contains("100 %"));
        let mut metrics = Metrics::default();
        write(&mut metrics, &at(0));
        assert!(metrics.into_text().contains("\nmako_raft_timestamp_limit 1000\n"));
    }

    #[test]
    fn a_stalled_watermark_names_its_partition_and_shows_in_the_metrics() {
        let slowest = Some(PartitionId(7));
        let waiting = |waited_ms| {
            compose(WatermarkStatus {
                watermark: 12,
                held_bytes: 300,
                waited_ms,
                slowest,
                ..Default::default()
            })
        };
        assert_eq!(waiting(100).problem, None);
        assert!(waiting(6_000).problem.unwrap().contains("partition 7"));
        let mut metrics = Metrics::default();
        write(&mut metrics, &waiting(6_000));
        let text = metrics.into_text();
        for line in ["watermark 12", "held_bytes 300", "watermark_wait_seconds 6"] {
            assert!(text.contains(&format!("\nmako_raft_{line}\n")), "{text}");
        }
    }
}
