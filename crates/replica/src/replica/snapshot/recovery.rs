//! Decides which snapshot can replace the local database, and which entries must be kept for it.

use crate::ids::{LogIndex, Time};
use crate::replica::host::Database;
use crate::storage::memory::ENTRY_OVERHEAD_BYTES;
use crate::types::snapshot::{Advert, DatabaseState, Epoch, OnStepDown, SnapshotId};

use super::context::View;
use super::sources::{can_provide, can_save, can_save_reliably, Sources};

/// A save disturbs a replica, so it is assumed to cost at least this much.
const SAVE_MS_MIN: u64 = 5_000;

/// After a start, the stored snapshot is loaded once the peers have been heard, or after this time.
const START_MS: u64 = 500;

/// The history that limits the choice of a snapshot.
#[derive(Debug, Default)]
pub struct Recovery {
    /// The host has been given the logs up to this entry.
    seen_through: LogIndex,
    /// The snapshot from which the database descends, or index 0 if it began empty.
    base: SnapshotId,
    /// A save that has not been advertised yet will be at or after this index.
    waiting_from: Option<LogIndex>,
    reserved_from: Option<LogIndex>,
    started_at: Option<Time>,
    /// The entries up to this index did not arrive when they were asked for.
    unobtainable_through: LogIndex,
}

pub fn lacks_database(state: DatabaseState) -> bool {
    matches!(state, DatabaseState::Missing | DatabaseState::Loading)
}

/// Whether the database should be replaced now. A former leader keeps its own until another
/// replica leads with a database, unless it must not execute and no clean voter can take over.
pub fn is_wanted(database: &Database, sources: &Sources, view: &View) -> bool {
    let follows_a_database = view.leader.is_some_and(|leader| {
        view.has_leader_with_database
            && sources.get(leader).is_none_or(|its| !lacks_database(its.database))
    });
    let is_last_hope = view.is_only_candidate && view.leader.is_some();
    (view.has_gap || database.needs_reload() && (follows_a_database || is_last_hope))
        && database.may_load()
        && database.is_at_rest(view.has_undecided_logs)
}

impl Recovery {
    pub fn database_dropped(&mut self, seen_through: LogIndex) {
        self.seen_through = seen_through;
    }

    /// Asking again would make the peers keep those entries for as long as the fault lasts.
    pub fn entries_failed(&mut self, view: &View) {
        self.unobtainable_through = view.entries_after;
    }

    pub fn note_time(&mut self, view: &View) {
        self.started_at.get_or_insert(view.now);
    }

    /// The leader has compacted entries that this Raft log lacks, or has not been heard yet. A load can
    /// take minutes, and cannot always be interrupted.
    pub fn may_be_outrun(&self, sources: &Sources, view: &View) -> bool {
        let is_ahead =
            |its: &Advert| its.entries_after > view.last_index && !lacks_database(its.database);
        if let Some(leader) = view.leader.and_then(|leader| sources.get(leader)) {
            return is_ahead(leader);
        }
        let has_heard_all = sources.all().count() >= view.peers && !sources.any(is_ahead);
        !has_heard_all
            && !view.is_leader()
            && self.started_at.is_none_or(|at| view.ms_since(at) < START_MS)
    }

    pub fn set_base(&mut self, snapshot: SnapshotId) {
        self.base = snapshot;
    }

    /// The snapshot from which the database descends, if there is one.
    pub fn base(&self) -> Option<SnapshotId> {
        Some(self.base).filter(|base| base.index > LogIndex(0))
    }

    /// The database does not descend from the last adopted snapshot.
    pub fn is_superseded(&self, epoch: Epoch) -> bool {
        !epoch.includes(self.base)
    }

    /// The oldest snapshot that the host may load. Only a host that declared `reload` sees a slot
    /// twice, unless an adoption has replaced the history that it saw or a check distrusts it.
    pub fn oldest_allowed(&self, database: &Database, epoch: Epoch) -> LogIndex {
        let may_rewind = database.policy() == OnStepDown::Reload
            || database.needs_repair()
            || self.is_superseded(epoch);
        let seen = if may_rewind { LogIndex(0) } else { self.seen_through };
        seen.max(epoch.first_index()).max(LogIndex(1))
    }

    /// The oldest allowed snapshot whose later entries are available, here or from a peer. If a new
    /// save would be quicker than fetching those entries, the snapshot does not count.
    pub fn oldest_usable(&self, allowed: LogIndex, sources: &Sources, view: &View) -> LogIndex {
        let mut available = allowed.max(sources.entries_after(view));
        // An advert does not say where a Raft log ends, so the last database is never given up for a
        // peer's entries. A peer that does have them all can load the snapshot itself, and then save.
        // Nor is any other while a new snapshot can be saved, because that peer may fail.
        let can_wait =
            || !view.is_durable && sources.reliable().any(|(_, its)| can_save_reliably(its));
        if !view.has_gap && (view.is_only_candidate || can_wait()) {
            available = available.max(view.entries_after);
        }
        if sources.any(|its| can_provide(its, self.unobtainable_through)) {
            available = available.max(self.unobtainable_through);
        }
        // The entries of an unreliable peer count only if there is no alternative.
        let reliable = || sources.reliable().map(|(_, its)| its);
        let assured = reliable().map(|its| its.entries_after).fold(view.entries_after, Ord::min);
        if reliable().any(|its| can_provide(its, assured)) {
            available = available.max(assured);
        }
        let savers =
            sources.all().filter(|(_, its)| its.database == DatabaseState::Clean && can_save(its));
        let Some(save_ms) = savers.map(|(_, its)| its.last_save_ms).max() else { return available };
        let bytes = save_ms.max(SAVE_MS_MIN).saturating_mul(view.fetched_bytes_per_ms);
        // A new replica has no entries to measure yet.
        let entry_bytes = view.entry_bytes.max(ENTRY_OVERHEAD_BYTES as u64);
        available.max(LogIndex(view.entries_after.0.saturating_sub(bytes / entry_bytes)))
    }

    /// A leadership transfer waits for a snapshot from its target, the last clean replica.
    pub fn reserve(&mut self, view: &View) {
        self.reserved_from.get_or_insert(view.applied);
    }

    pub fn cancel_reservation(&mut self) {
        self.reserved_from = None;
    }

    /// Whether a snapshot at this index is the one that the transfer has asked for.
    pub fn is_reserved(&self, index: LogIndex) -> bool {
        self.reserved_from.is_some_and(|from| index >= from)
    }

    /// `is_waiting`: the replica expects a peer to start a save.
    pub fn set_waiting(&mut self, is_waiting: bool, view: &View) {
        let kept = self.waiting_from.filter(|&index| index >= view.entries_after);
        self.waiting_from = is_waiting.then(|| kept.unwrap_or(view.applied));
    }

    pub fn waiting_from(&self) -> Option<LogIndex> {
        self.waiting_from
    }
}
