//! Read-only access to the components whose state the operator sees.

use crate::replica::bootstrap::{Fork, Histories};
use crate::replica::host::Impediments;
use crate::replica::leader::Followers;
use crate::replica::logs::dispatcher::Dispatcher;
use crate::replica::logs::history::History;
use crate::replica::logs::retention::Retention;
use crate::replica::output::{Role, WaitsFor};
use crate::replica::phase::Phase;
use crate::replica::{membership, snapshot};

pub struct View<'a> {
    pub shard: membership::View<'a>,
    pub phase: &'a Phase,
    pub histories: &'a Histories,
    /// `None` unless the replica leads.
    pub followers: Option<Followers<'a>>,
    pub role: Role,
    pub impediments: Impediments<'a>,
    pub dispatcher: &'a Dispatcher,
    pub history: &'a History,
    pub retention: &'a Retention,
    pub snapshots: snapshot::Policy<'a>,
    pub snapshot_view: snapshot::View,
    /// It is a member of a lineage, and has no term, vote or entry.
    pub is_blank: bool,
    /// It has been restored, and may not lead yet.
    pub is_on_hold: bool,
    pub is_loading: bool,
    pub is_transferring: bool,
    pub is_recoverable: Option<bool>,
    pub has_lost_quorum: bool,
    pub quorum_lost_ms: u64,
    pub has_forced_new_cluster: bool,
    /// A write has held it up for an election timeout.
    pub has_stalled_disk: bool,
    /// Whose lack of disk space keeps it from taking logs.
    pub space_wait: Option<WaitsFor>,
    /// It still leaves the first campaign to another process.
    pub awaits_first_campaign: bool,
}

impl View<'_> {
    pub(super) fn fork(&self) -> Option<Fork<'_>> {
        Some(Fork { histories: self.histories, node: self.phase.node()?, view: self.shard })
    }
}
