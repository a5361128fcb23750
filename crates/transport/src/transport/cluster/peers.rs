//! The configuration of the links to the other shards.

use std::sync::Arc;

use super::channel::Channels;
use crate::types::cluster::{Listing, Place, ShardMember};

/// What the links to the other shards of a cluster need.
#[derive(Debug, Clone)]
pub struct ClusterPeers {
    /// This shard.
    pub place: Place,
    /// Every shard, including this one.
    pub shards: Vec<Listing>,
    /// By shard: the voters that this replica has stored. It may be empty.
    pub learned: Vec<Vec<ShardMember>>,
    /// Shared with the host.
    pub channels: Arc<Channels>,
    /// A host usually opens a channel to each shard for each of its partitions.
    pub partitions: usize,
}
