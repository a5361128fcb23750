//! The cluster in the report, in the health and in the metrics.

use crate::shard::report::{ClusterReport, ClusterState};
use crate::shard::status::metrics::Metrics;
use crate::types::cluster::ClusterStatus;

pub fn compose(status: &ClusterStatus, refusals: &[String]) -> ClusterReport {
    ClusterReport {
        name: status.place.name.clone(),
        shard: status.place.shard,
        shards: status.place.shards,
        state: status.state.into(),
        epoch: status.epoch,
        watermark: status.watermark,
        waits_for: status.waits_for,
        problem: status.problem.clone(),
        failing_calls: status.failing_calls.clone(),
        interruption: status.interruption.clone(),
        refusals: refusals.to_vec(),
    }
}

/// The shard that keeps the cluster from serving, unless it is this one. Only a leader knows.
pub fn other_awaited_shard(status: &ClusterStatus) -> Option<u16> {
    status.waits_for.filter(|&shard| shard != status.place.shard)
}

/// Whether the cluster acknowledges transactions, or else why not.
pub fn check(status: &ClusterStatus) -> Result<(), String> {
    let reason = match (&status.problem, status.state) {
        (_, ClusterState::Loading) => "the host has not finished its initial load",
        (Some(problem), _) => problem,
        (None, ClusterState::Running) => return Ok(()),
        (None, _) => "the cluster is changing its epoch",
    };
    Err(reason.to_owned())
}

pub fn write(metrics: &mut Metrics, it: &ClusterReport) {
    metrics.one("cluster_epoch", "The cluster epoch.", Some(it.epoch));
    let help = "The timestamp up to which every shard has committed its transactions.";
    metrics.one("cluster_watermark", help, Some(it.watermark));
    let help = "1 if no cluster epoch begins until an operator acts.";
    metrics.one("cluster_halted", help, Some(u64::from(it.state == ClusterState::Halted)));
    let help =
        "On the leader: the number of the shard that keeps the cluster from serving, if any.";
    metrics.one("cluster_waits_for_shard", help, it.waits_for.map(u64::from));
    let help = "1 while the host's calls to other shards keep failing.";
    metrics.one("cluster_calls_failing", help, Some(u64::from(it.failing_calls.is_some())));
}
