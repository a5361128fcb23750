//! What the host's components read.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, MemberId, ProcessId, Time};
use crate::replica::logs::dispatcher::Dispatcher;
use crate::replica::logs::outbox::Outbox;
use crate::replica::membership;
use crate::replica::node::Node;
use crate::types::snapshot::DatabaseState;

/// What the peers have advertised about their databases.
pub trait PeerDatabases {
    /// `None` for a peer that sends no adverts, or has not sent one recently.
    fn database_of(&self, process: ProcessId) -> Option<DatabaseState>;
}

/// The term in which this member is the Raft leader.
#[derive(Clone, Copy, Debug)]
pub struct OwnTerm {
    pub first_index: LogIndex,
    pub led_ms: u64,
    /// The last entry that the apply workers had processed at the election.
    pub processed_at_election: LogIndex,
}

/// A read-only view of the replica.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub shard: membership::View<'a>,
    pub node: Option<&'a Node>,
    /// `None` unless this member is the Raft leader.
    pub leading: Option<OwnTerm>,
    pub dispatcher: &'a Dispatcher,
    pub outbox: &'a Outbox,
    pub peer_databases: &'a dyn PeerDatabases,
    pub claims: Claims,
    /// How long the oldest running log callback has not returned.
    pub callback_stall_ms: u64,
    /// This replica has stepped down because its entries did not arrive.
    pub has_faulty_link: bool,
    /// It has been restored, and may not lead yet.
    pub is_on_hold: bool,
    pub is_drained: bool,
    pub is_transferring: bool,
    /// The members that have lost the election of a transfer, and until when that counts.
    pub unelected: &'a BTreeMap<MemberId, Time>,
    pub cluster: ClusterFacts,
}

/// The default is that of a single shard.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClusterFacts {
    /// The Raft log belongs to a cluster, and the cluster file is missing or says otherwise.
    pub is_misplaced: bool,
    /// The entry with which this leader has opened an epoch that it has not begun to execute.
    pub opening: Option<LogIndex>,
    /// The epoch in which the host was announced is over.
    pub has_ended: bool,
}

/// What the operations on the whole database need from the host.
#[derive(Clone, Copy, Debug, Default)]
pub struct Claims {
    /// A save reads the database. It can outlast its cancellation.
    pub is_saving: bool,
    /// That save runs on the host's own threads, and may take minutes.
    pub is_scanning: bool,
    /// A save or a digest relies on the host being paused, even if it no longer leads.
    pub holds_pause: bool,
    pub adoption: Option<AdoptionClaim>,
    /// Nothing else could rebuild a database, so this one must be saved before the host executes.
    pub is_last_database: bool,
}

/// What the adoption of this database needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdoptionClaim {
    /// A host that leads may continue, but no other may begin.
    NoNewLeadership,
    /// The same, and submitters wait until the accepted logs are committed.
    HeldSubmitters,
    /// The host must not lead, even if Raft does.
    NoLeadership,
}
