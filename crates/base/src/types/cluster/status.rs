//! What the host and the operator are told about the cluster.

use super::epoch::Place;
use super::report::ShardMember;
use crate::types::status::words;

/// An epoch in which this replica's host executes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunningEpoch {
    /// Its number. Epoch 0 is the initial load.
    pub number: u64,
    /// By shard, including this one. It is empty in epoch 0, which has no calls between shards.
    pub leaders: Vec<ShardMember>,
    /// By shard.
    has_channels: Vec<bool>,
}

impl RunningEpoch {
    #[doc(hidden)]
    pub fn new(number: u64, leaders: Vec<ShardMember>, has_channels: Vec<bool>) -> Self {
        Self { number, leaders, has_channels }
    }

    /// Whether the leader of `shard` accepts channels from this host.
    pub fn accepts_channels(&self, shard: u32) -> bool {
        self.has_channels.get(shard as usize) == Some(&true)
    }
}

/// What the cluster is doing, as far as one replica knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterState {
    /// This shard is in epoch 0.
    Loading,
    /// The hosts execute.
    Running,
    /// An epoch has ended, and the next has not begun in every shard.
    Changing,
    /// No epoch begins until an operator acts.
    Halted,
}

words!(ClusterState {
    Loading => "loading",
    Running => "running",
    Changing => "changing",
    Halted => "halted",
});

/// Only a leader hears from the other shards. A follower knows what its Raft log says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// This shard.
    pub place: Place,
    /// See [`ClusterState`].
    pub state: ClusterState,
    /// The cluster epoch of this shard.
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
}
