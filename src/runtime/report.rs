//! What the event loop reports about itself.

use crate::ids::{GroupId, ProcessId, Term};
use crate::replica::output::{PeerView, Status};
use crate::transport::{PublishedText, TransportCounters};
use crate::types::link::LinkError;
use crate::types::snapshot::DatabaseState;
use crate::types::status::Role;

/// The status of a replica, taken in one turn of the event loop.
pub struct LoopReport {
    /// The status of each group.
    pub groups: Vec<(GroupId, Status)>,
    /// What this process knows about the others.
    pub peers: Vec<PeerView>,
    /// What it has sent and received.
    pub traffic: TransportCounters,
    /// Why links have failed.
    pub link_errors: Vec<LinkError>,
    /// The processes of other shards that this one refuses, or that refuse it.
    pub refusals: Vec<String>,
}

/// The part of the status that changes rarely, and that the host is told about when it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// The role in Raft.
    pub role: Role,
    /// This replica leads, and that has been announced.
    pub is_leader: bool,
    /// The leader, if it is known.
    pub leader: Option<ProcessId>,
    /// This replica follows a leader, or reaches a majority of the voters.
    pub has_quorum: bool,
    /// The state of the host's database.
    pub database: DatabaseState,
    /// The Raft term.
    pub term: Term,
    /// The newest format that the host may write.
    pub host_format: u32,
}

/// What the processes of this shard have published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberTexts {
    /// The text of this process.
    pub own: PublishedText,
    /// Those of the connected peers that have one.
    pub peers: Vec<(ProcessId, PublishedText)>,
}
