//! The input and the output of the host's components.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, MemberId, ProcessId, Time};
use crate::replica::cluster::Cluster;
use crate::replica::disk::Judgement;
use crate::replica::logs::dispatcher::Dispatcher;
use crate::replica::logs::outbox::Outbox;
use crate::replica::membership;
use crate::replica::node::Node;
use crate::replica::output::{Event, Severity};
use crate::types::cluster::ClusterEpoch;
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
    /// The previous leader has passed leadership to this member.
    pub is_transfer: bool,
}

/// A read-only view of the replica.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub shard: membership::View<'a>,
    /// The time of this turn, which advances between ticks.
    pub moment: Time,
    pub node: Option<&'a Node>,
    /// `None` unless this member is the Raft leader.
    pub leading: Option<OwnTerm>,
    pub dispatcher: &'a Dispatcher,
    pub outbox: &'a Outbox,
    pub peer_databases: &'a dyn PeerDatabases,
    pub claims: Claims,
    /// The digest callbacks read the database.
    pub is_hashing: bool,
    /// How long the oldest running log callback has not returned.
    pub callback_stall_ms: u64,
    /// This replica has stepped down because its entries did not arrive.
    pub has_faulty_link: bool,
    /// See [`crate::types::message::LinkReport::stalls_without`].
    pub has_stalled_links: bool,
    /// It has had no link to the leader of another shard for a while.
    pub is_cut_off_from_shard: bool,
    pub disk: &'a Judgement,
    /// It has been restored, and may not lead yet.
    pub is_on_hold: bool,
    pub is_drained: bool,
    pub is_transferring: bool,
    /// The members that have lost the election of a transfer, and until when that counts.
    pub unelected: &'a BTreeMap<MemberId, Time>,
    /// `None` without a cluster file.
    pub cluster: Option<&'a Cluster>,
    /// The cluster file, or its absence, contradicts the data.
    pub is_misplaced: bool,
}

impl<'a> View<'a> {
    /// `None` for a single shard, and during the initial load of a cluster.
    pub fn epoch(&self) -> Option<&'a ClusterEpoch> {
        self.dispatcher.committed().cluster()
    }
}

/// What the operations on the whole database need from the host.
#[derive(Clone, Copy, Debug, Default)]
pub struct Claims {
    /// A save reads the database. It can outlast its cancellation.
    pub is_saving: bool,
    /// That save runs on the host's own threads, and may take minutes.
    pub is_scanning: bool,
    /// That save holds up delivery or keeps the host paused, and seems to hang.
    pub is_save_stalled: bool,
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

/// What the replica must do, in order.
#[derive(Debug)]
pub enum Action {
    Emit(Event),
    Log(Severity, String),
    /// The database has become more or less fit to lead, so draw another election timeout.
    DrawTimeout,
    /// The logs that are accepted and not yet proposed are lost.
    LoseQueued,
    /// Forget the transfer and the cluster epoch of the leadership that has ended.
    SteppedDown,
    /// A pause should begin or has become complete, which may let a save or a transfer continue.
    PollSnapshots,
    /// Release what has been acknowledged, and end the cluster epoch.
    InterruptEpoch,
}
