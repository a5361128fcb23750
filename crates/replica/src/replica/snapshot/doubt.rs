//! Which databases and snapshots may replace others after a check has found a difference.
//!
//! What is in doubt is passed on only to a replica without a database, and only if nothing
//! confirmed exists. Until then each replica saves its own snapshots, so the right one survives.

use crate::ids::LogIndex;
use crate::types::digest::CheckHistory;
use crate::types::snapshot::{Advert, SaveAbility, SnapshotId};

use super::catalog::{Catalog, Stored};
use super::context::View;
use super::sources::{can_save, Sources};
use crate::replica::host::Database;

/// Shared references to what the answers depend on.
#[derive(Clone, Copy)]
pub struct Doubt<'a> {
    pub database: &'a Database,
    pub catalog: &'a Catalog,
    pub sources: &'a Sources,
}

fn confirmed(stored: &Stored) -> LogIndex {
    stored.manifest.start.database_origin().confirmed
}

impl<'a> Doubt<'a> {
    fn history(&self) -> CheckHistory {
        self.database.trust().history()
    }

    /// No confirmed snapshot is older than this.
    pub fn since(&self) -> LogIndex {
        self.history().differed()
    }

    pub fn has_database_in_doubt(&self) -> bool {
        self.database.trust().is_in_doubt()
    }

    pub fn has_snapshot_in_doubt(&self) -> bool {
        self.catalog.current().is_some_and(|it| self.history().doubts(confirmed(it)))
    }

    /// A check has confirmed other databases, but not the one that the stored snapshot stems from.
    pub fn has_discredited_snapshot(&self) -> bool {
        self.catalog.current().is_some_and(|it| self.history().discredits(confirmed(it)))
    }

    /// The database is in doubt, and the stored snapshot is not.
    pub fn has_replacement(&self) -> bool {
        self.has_database_in_doubt()
            && self.catalog.current().is_some()
            && !self.has_snapshot_in_doubt()
    }

    pub fn confirmed_offer(&self, advert: &Advert) -> Option<SnapshotId> {
        let is_confirmed =
            |id: &SnapshotId| !self.history().doubts(advert.snapshot_confirmed.unwrap_or(id.index));
        advert.snapshot.filter(is_confirmed)
    }

    /// The snapshots that peers offer, with or without those in doubt.
    pub fn offers(self, takes_any: bool) -> impl Iterator<Item = SnapshotId> + 'a {
        let offer =
            move |its: &Advert| its.snapshot.filter(|_| takes_any).or(self.confirmed_offer(its));
        self.sources.all().filter_map(move |(_, advert)| offer(advert))
    }

    /// After a difference: some connected replica, possibly this one, has a usable snapshot or can
    /// save one that is not in doubt.
    pub fn has_confirmed_source(&self, view: &View) -> bool {
        if self.since() == LogIndex(0) || self.history().is_undecided() {
            return false;
        }
        let oldest =
            if view.has_gap { self.sources.entries_after(view) } else { view.entries_after };
        let is_source = |its: &Advert| {
            can_save(its) && !its.is_in_doubt
                || self.confirmed_offer(its).is_some_and(|id| id.index >= oldest)
        };
        let can_save_here =
            self.database.save_ability(view.has_undecided_logs) >= SaveAbility::WithPause;
        can_save_here && !view.has_gap && !self.has_database_in_doubt()
            || self.catalog.index() >= Some(oldest) && !self.has_snapshot_in_doubt()
            || self.sources.any(is_source)
    }

    /// The database may be restored only from a snapshot that is not in doubt.
    pub fn requires_confirmed(&self, view: &View) -> bool {
        self.database.is_outvoted() || self.has_confirmed_source(view)
    }

    /// Another replica should save instead of this one.
    pub fn withholds_database(&self, view: &View) -> bool {
        self.has_database_in_doubt() && self.has_confirmed_source(view)
    }

    /// The stored snapshot should be replaced, and is offered to nobody meanwhile.
    pub fn withholds_snapshot(&self, view: &View) -> bool {
        self.has_snapshot_in_doubt()
            && self.catalog.candidate().is_none()
            && self.has_confirmed_source(view)
    }

    /// No other replica's snapshot may replace the stored one, so this replica saves for itself.
    pub fn saves_alone(&self, view: &View) -> bool {
        self.has_database_in_doubt() && !view.has_gap && !self.has_confirmed_source(view)
    }
}
