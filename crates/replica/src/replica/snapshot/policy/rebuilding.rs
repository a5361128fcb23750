//! Keeps a source from which a lost replica can be rebuilt, and counts the sources.

use crate::ids::{LogIndex, ProcessId};
use crate::replica::logs::history::Retained;
use crate::replica::snapshot::context::View;
use crate::replica::snapshot::sources::{can_save, may_save, serves_snapshot};
use crate::types::snapshot::{Advert, DatabaseState, Epoch, OnStepDown, SaveAbility, SnapshotId};

use super::{lowest, Policy, PERSISTENT_FAILURES};

/// The entries after a snapshot are kept this long after its last use, until peers have pinned them.
const PIN_DELAY_MS: u64 = 1_000;
/// The same if a backup must read them too, because the snapshot depends on them or is temporary.
const DEPENDENT_PIN_DELAY_MS: u64 = 5_000;

impl Policy<'_> {
    /// The Raft log alone can rebuild a database.
    pub fn is_log_whole(&self, view: &View) -> bool {
        view.entries_after == LogIndex(0) && self.catalog.epoch() == Epoch::default()
    }

    /// The stored snapshot and the entries after it can rebuild the database after a restart.
    pub fn has_restart_point(&self, view: &View) -> bool {
        let index = self.catalog.completed_index(view).filter(|&index| index <= view.applied);
        index.is_some_and(|index| self.backfill.reach(index) >= view.entries_after)
    }

    /// The host's database is the last one from which any could be rebuilt, and an undo may not keep it
    /// clean. It is therefore saved before the host executes on it, for as long as a save can succeed.
    pub fn must_save_first(&self, view: &View) -> bool {
        // A leader that has paused for a transfer is speculative until it has stepped down.
        let is_source = |(process, its): (ProcessId, &Advert)| {
            its.database == DatabaseState::Clean
                || its.database == DatabaseState::Speculative
                    && its.need.is_none()
                    && view.transferred_from == Some(process)
                || its.snapshot.is_some_and(|id| id.index >= self.sources.entries_after(view))
        };
        // A whole Raft log rebuilds a process that starts, but not one that has diverged. If a host with
        // an undo has diverged, this one may do so too, and has to be saved for that peer anyway.
        let has_diverged_peer = self.sources.any(|its| its.database == DatabaseState::Diverged);
        // Without an undo, a former leader may be about to find that it has diverged.
        let has_former_leader = self.sources.any(|its| its.database == DatabaseState::Speculative);
        let needs_snapshot = has_former_leader || !self.is_log_whole(view);
        self.database.reloads_after_step_down()
            && (has_diverged_peer || !self.database.has_undo() && needs_snapshot)
            && !self.catalog.is_usable(view)
            && !self.sources.all().any(is_source)
            && self.adoption.is_none()
            && self.database_state(view) == DatabaseState::Clean
            && self.ability(view) != SaveAbility::Unable
            && self.saver.backoff().failures() < PERSISTENT_FAILURES
    }

    /// After a leadership transfer to `to`, nothing could rebuild a database.
    pub fn is_last_source(&self, to: ProcessId, view: &View) -> bool {
        let database = self.database;
        let stays_source = |p, its| serves_snapshot(its) || p != to && can_save(its);
        // The replicas of a shard run the same host, so the successor could pause as well.
        let source_remains = !database.is_leading()
            || database.can_pause()
            || database.stays_clean_after_transfer()
            || database.policy() != OnStepDown::Reload && view.entries_after == LogIndex(0)
            || self.catalog.is_usable(view)
            // If the entries after it did not fit, they would not fit after another save either.
            || self.sources.snapshots().any(|id| self.recovery.is_reserved(id.index))
            || self.sources.reliable().any(|(p, its)| stays_source(p, its));
        !source_remains && self.sources.get(to).is_some_and(may_save)
    }

    /// A new snapshot can take the place of the old entries, even if the leader fails: both the
    /// leader and another replica can save, and this one could if it led.
    pub fn can_replace_log(&self, view: &View) -> bool {
        let has_second_source = match view.leader {
            _ if view.is_leader() => view.peers == 0 || self.sources.any(can_save),
            leader => leader.and_then(|it| self.sources.get(it)).is_some_and(can_save),
        };
        // After a difference, the adoption of a follower's database needs the entries since its save.
        let must_wait =
            view.check.has_difference || view.is_leader() && self.needs_trial_save(view);
        has_second_source
            && !must_wait
            && self.database.can_save_as_leader()
            && !view.has_gap
            && !self.loader.is_active()
            && self.ability(view) != SaveAbility::Unable
            && self.saver.backoff().failures() < PERSISTENT_FAILURES
    }

    pub fn retained(&self, view: &View) -> Retained {
        let required = lowest([view.cursor, self.recovery_target(view)]);
        // A process that has just started is clean only because it has not seen the log start yet.
        let is_source = |its: &Advert| {
            can_save(its) && (its.entries_after > LogIndex(0) || view.entries_after == LogIndex(0))
        };
        let is_last_source = || !self.database.can_save_as_leader() && !self.sources.any(is_source);
        let is_dependent = self.catalog.complete_at() > LogIndex(0) || view.has_host_files;
        let delay_ms = if is_dependent { DEPENDENT_PIN_DELAY_MS } else { PIN_DELAY_MS };
        // Such a backup asks for a snapshot, and then needs entries after it.
        let may_be_backup =
            view.has_host_files || self.database.has_dependent_snapshots() && !view.is_durable;
        let requested =
            self.request.need().filter(|&index| may_be_backup && index >= view.entries_after);
        let is_in_use = || self.catalog.ms_since_used(view) < delay_ms;
        // Without the host's files, a log on disk is not compacted past its snapshot anyway.
        let is_serving = self.catalog.is_usable(view)
            && match view.is_durable {
                true => view.has_host_files && is_in_use(),
                false => is_last_source() || is_in_use(),
            };
        // A leader that is about to reload keeps the entries after its successor's snapshot.
        let will_reload = self.database.policy() == OnStepDown::Reload;
        let offered = self.sources.saves().chain(self.sources.snapshots().map(|id| id.index));
        let reserved = offered.filter(|&index| {
            will_reload && self.recovery.is_reserved(index) && index >= view.entries_after
        });
        let may_be_adopted =
            |&index: &LogIndex| view.check.has_difference && index >= view.entries_after;
        let desired = lowest([
            required,
            reserved.max(),
            requested,
            self.recovery.waiting_from(),
            self.pending_adoption().map(|id| id.index).filter(|&i| i >= view.entries_after),
            self.sources.saves().filter(may_be_adopted).min(),
            self.sources.lowest_pin(view),
            self.saver.draft().map(|draft| draft.start.index).filter(|&i| i >= view.entries_after),
            self.catalog.index().filter(|_| is_serving),
        ]);
        Retained { required, desired }
    }

    /// The connected replicas, including this one, that can save or serve a trustworthy snapshot.
    pub fn source_count(&self, view: &View) -> usize {
        self.count_sources(view, |advert| can_save(advert) || advert.saving.is_some())
    }

    /// The number of replicas from which a lost one could be rebuilt, if that needs a snapshot.
    pub fn sources_for_rebuild(&self, view: &View) -> Option<usize> {
        let can_save = |its: &Advert| self.has_seen_save() && its.ability != SaveAbility::Unable;
        let is_compacted = !self.is_log_whole(view) || self.has_compacted_peer();
        let is_needed = self.database.has_snapshots() && is_compacted;
        is_needed.then(|| self.count_sources(view, can_save))
    }

    fn count_sources(&self, view: &View, can_save: impl Fn(&Advert) -> bool) -> usize {
        let own = self.advert(view);
        let adverts = self.sources.all().map(|(_, advert)| advert).chain([&own]);
        let is_source =
            |its: &&Advert| serves_snapshot(its) || can_save(its) && !its.has_failed_save;
        adverts.filter(is_source).count()
    }

    /// A connected peer can save, or has stored, a snapshot that is not marked as speculative.
    pub fn has_clean_peer(&self, view: &View) -> bool {
        self.sources.any(|advert| self.is_clean_source(advert, view))
    }

    pub(super) fn has_clean_source(&self, view: &View) -> bool {
        self.has_clean_peer(view)
            || self.is_clean_source(&self.advert(view), view)
            || self.has_restart_point(view) && !self.catalog.is_speculative()
    }

    fn is_clean_source(&self, advert: &Advert, view: &View) -> bool {
        let is_joined = |id: SnapshotId| id.index >= self.sources.entries_after(view);
        can_save(advert)
            || !advert.is_snapshot_speculative && advert.snapshot.is_some_and(is_joined)
    }
}
