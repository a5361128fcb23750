//! The cluster in the report.

use serde::{Deserialize, Serialize};

use super::{ClusterState, Word};

/// The cluster that the shard belongs to. Only the leader hears from the other shards.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClusterReport {
    /// The name in the cluster file.
    pub name: String,
    /// The number of this shard.
    pub shard: u16,
    /// The number of shards.
    pub shards: u16,
    /// What the cluster is doing.
    pub state: Word<ClusterState>,
    /// The cluster epoch.
    pub epoch: u64,
    /// The transactions up to this timestamp are committed in every shard.
    pub watermark: u64,
    /// The shard that keeps the cluster from serving.
    pub waits_for: Option<u16>,
    /// Why the cluster does not serve, and what the operator can do.
    pub problem: Option<String>,
    /// Present while the host's calls to other shards keep failing.
    pub failing_calls: Option<String>,
    /// Present for a while after an epoch was interrupted although no leader had changed.
    pub interruption: Option<String>,
    /// Each connected process that claims to belong to another shard and is not believed, or that
    /// does not believe this one. It does not affect the exit status.
    pub refusals: Vec<String>,
}
