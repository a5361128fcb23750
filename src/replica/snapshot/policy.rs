//! The decisions that depend on several snapshot components. Nothing here changes any state.

use crate::ids::{Level, LogIndex, ProcessId};
use crate::replica::host::{Claims, Database, Pause};
use crate::replica::log_start::LogStart;
use crate::replica::logs::history::Retained;
use crate::types::snapshot::{
    Advert, Candidate, DatabaseState, Epoch, Need, OnStepDown, Provenance, SaveAbility, SaveMode,
    SnapshotId,
};

use super::adoption::Adoption;
use super::backfill::Backfill;
use super::candidate::CandidateHold;
use super::catalog::Catalog;
use super::context::View;
use super::doubt::Doubt;
use super::loader::Loader;
use super::recovery::{self, Recovery};
use super::request::Request;
use super::saver::{Basis, Saver};
use super::sources::{can_save, may_save, serves_snapshot, Sources};
use super::transfer::level2::Level2Peers;
use super::transfer::receiver::{Receiver, Wanted};
use super::transfer::sender::Sender;

/// After this many failures in a row, a save or a load is not expected to succeed by repetition.
const PERSISTENT_FAILURES: u32 = 2;
/// The entries after a snapshot are kept this long after its last use, until peers have pinned them.
const PIN_DELAY_MS: u64 = 1_000;
/// The same if the snapshot depends on those entries, so that a backup must read them too.
const DEPENDENT_PIN_DELAY_MS: u64 = 5_000;

/// Shared references to the components.
#[derive(Clone, Copy)]
pub struct Policy<'a> {
    pub database: &'a Database,
    pub catalog: &'a Catalog,
    pub sources: &'a Sources,
    pub level2: &'a Level2Peers,
    pub pause: &'a Pause,
    pub saver: &'a Saver,
    pub sender: &'a Sender,
    pub receiver: &'a Receiver,
    pub recovery: &'a Recovery,
    pub loader: &'a Loader,
    pub backfill: &'a Backfill,
    pub adoption: Option<&'a Adoption>,
    pub hold: &'a CandidateHold,
    pub request: &'a Request,
    /// The result of [`Policy::must_save_first`] at the last poll.
    pub is_last_database: bool,
}

fn lowest<const N: usize>(indexes: [Option<LogIndex>; N]) -> Option<LogIndex> {
    indexes.into_iter().flatten().min()
}

impl Policy<'_> {
    pub fn doubt(&self) -> Doubt<'_> {
        Doubt { database: self.database, catalog: self.catalog, sources: self.sources }
    }

    pub fn database_state(&self, view: &View) -> DatabaseState {
        let is_installing = || {
            self.receiver.is_receiving()
                || self.catalog.is_verifying()
                || self.is_store_unknown(view)
                || self.usable_stored(view).is_some()
        };
        match view.has_gap {
            _ if self.loader.is_active() => DatabaseState::Loading,
            true if self.is_recovering(view) && is_installing() => DatabaseState::Loading,
            true => DatabaseState::Missing,
            false => self.database.state(view.has_undecided_logs),
        }
    }

    pub fn advert(&self, view: &View) -> Advert {
        // Peers keep no entries for a snapshot that does not arrive, if a newer one can be saved.
        let is_stalled = self.receiver.withheld().is_some()
            && self.lacks_usable_snapshot(view)
            && self.sources.any(can_save);
        let target = self.recovery_target(view).filter(|_| !is_stalled);
        let needed_after = lowest([view.cursor, target]).map(|index| self.backfill.reach(index));
        let database = self.database_state(view);
        // A clean database can be saved again. Otherwise the stored snapshot may be the last source.
        let offers_gap = matches!(database, DatabaseState::Speculative | DatabaseState::Diverged)
            && self.has_restart_point(view);
        let gap_after = self.catalog.index().filter(|_| offers_gap);
        // No entry records this adoption, so a peer that loaded the older snapshot would keep it.
        let may_be_superseded = self.adoption.is_some_and(|it| !it.is_logged());
        let is_withheld = may_be_superseded || self.doubt().withholds_snapshot(view);
        let offered = self.catalog.current().filter(|_| !is_withheld);
        Advert {
            database,
            ability: self.ability(view),
            saving: self.saver.advert(),
            last_save_ms: self.saver.last_duration_ms(),
            snapshot: offered.map(|stored| stored.id),
            snapshot_confirmed: offered.and_then(|it| Some(it.manifest.start.origin?.confirmed)),
            is_in_doubt: self.doubt().has_database_in_doubt(),
            has_failed_save: self.saver.has_failed(),
            entries_after: gap_after.into_iter().fold(view.entries_after, Ord::min),
            need: self.need(view),
            pin: needed_after.filter(|&index| index < view.entries_after && !view.is_stuck),
            backlog_after: view.cursor,
            adopted: None,
            // Without the entries after it, the snapshot would not let this replica take the adopter's place.
            candidate: self
                .catalog
                .candidate()
                .filter(|&id| id.index >= view.entries_after && self.hold.supports(id))
                .map(|id| Candidate {
                    id,
                    is_own: self.adoption.and_then(Adoption::candidate) == Some(id),
                }),
            is_snapshot_speculative: self.catalog.is_speculative(),
        }
    }

    /// The snapshot whose adoption is being prepared, here or on a peer.
    pub fn pending_adoption(&self) -> Option<SnapshotId> {
        self.adoption.and_then(Adoption::candidate).or(self.sources.adopter().map(|(_, id)| id))
    }

    /// The same, if that snapshot is valid whether or not it is adopted.
    pub fn nominee(&self) -> Option<SnapshotId> {
        let own = self.adoption.filter(|it| it.resolves_difference()).and_then(Adoption::candidate);
        let offers = |&(adopter, id): &(ProcessId, SnapshotId)| {
            self.sources.get(adopter).is_some_and(|its| its.snapshot == Some(id))
        };
        own.or(self.sources.adopter().filter(offers).map(|(_, id)| id))
    }

    /// An entry may still adopt the stored snapshot, so nothing may replace it.
    pub fn holds_candidate(&self) -> bool {
        self.catalog.candidate().is_some_and(|id| !self.hold.has_released(id))
    }

    /// The mark of the snapshot that is about to be saved.
    pub fn provenance(&self, start: &LogStart) -> Provenance {
        match self.saver.basis() {
            Some(Basis::Adoption) if self.adoption.is_some_and(Adoption::resolves_difference) => {
                match self.database.state(false) {
                    DatabaseState::Clean => Provenance::Clean,
                    _ => Provenance::Speculative,
                }
            }
            Some(Basis::Adoption) if self.adoption.is_some_and(Adoption::is_logged) => {
                Provenance::Candidate
            }
            Some(Basis::LastResort) if start.level >= Level::EPOCHS => Provenance::Speculative,
            _ => Provenance::Clean,
        }
    }

    /// Something is in progress that needs every tick.
    pub fn is_busy(&self) -> bool {
        self.expects_no_submissions() || !self.sender.is_idle() || self.receiver.is_active()
    }

    pub fn holds_delivery(&self) -> bool {
        self.saver.is_in_callbacks() || self.loader.installing().is_some()
    }

    pub fn expects_no_submissions(&self) -> bool {
        self.pause.is_active()
            || !self.saver.is_idle()
            || self.loader.is_active()
            || self.adoption.is_some()
    }

    // Saving.

    /// Neither the host nor the store is occupied, and the database is at the last applied entry.
    pub fn is_free(&self, view: &View) -> bool {
        self.saver.is_idle()
            && !self.receiver.is_receiving()
            && view.cursor.is_none()
            && !view.is_host_ahead
            && !view.check.occupies_host
            && !self.holds_candidate()
    }

    pub fn ability(&self, view: &View) -> SaveAbility {
        use SaveAbility::*;
        if view.is_retired
            || view.is_stuck
            || !view.has_all_partitions
            || !self.database.has_snapshots()
            || self.doubt().withholds_database(view)
        {
            return Unable;
        }
        let ability = match self.database_state(view) {
            DatabaseState::Missing => return Unable,
            // Nobody should wait for a recovery that keeps failing.
            DatabaseState::Loading if self.loader.failures() >= PERSISTENT_FAILURES => {
                return Unable
            }
            DatabaseState::Loading => return Later,
            _ => self.database.save_ability(view.has_undecided_logs),
        };
        let backoff = self.saver.backoff();
        let is_backing_off = !backoff.is_ready(view.now);
        let is_occupied = !self.is_free(view) || self.adoption.is_some() || view.is_about_to_lead;
        match ability {
            Unable => Unable,
            WithPause if self.pause.is_backing_off(view.now) => Unable,
            _ if is_backing_off && backoff.failures() >= PERSISTENT_FAILURES => Unable,
            _ if is_backing_off || is_occupied => Later,
            ability => ability,
        }
    }

    /// No save is known to have succeeded, although the log will soon be unable to rebuild a replica.
    pub fn needs_trial_save(&self, view: &View) -> bool {
        !self.has_seen_save()
            && view.peers > 0
            && (view.will_drop_entries || !view.is_durable && self.has_compacted_peer())
    }

    /// If that peer leads next, it cannot rebuild a replica from its Raft log.
    fn has_compacted_peer(&self) -> bool {
        self.sources.any(|its| its.entries_after > LogIndex(0))
    }

    fn has_seen_save(&self) -> bool {
        self.catalog.has_ever_stored() || self.sources.has_seen_save()
    }

    /// The lowest index of a save that this replica begins without being asked.
    pub fn own_save(&self, view: &View) -> Option<(LogIndex, SaveAbility)> {
        let own_need = || self.shortage(view).filter(|need| need.index <= view.applied);
        if let Some(need) = self.saves_alone(view).then(own_need).flatten() {
            return Some((need.index, SaveAbility::WithPause));
        }
        // Until a save has succeeded again, this replica does not count as a source.
        let is_due = self.saver.is_retry_due(view.now)
            && view.leader.is_some()
            && !self.sources.any(|its| its.saving.is_some());
        is_due.then_some((view.applied, SaveAbility::Now))
    }

    fn saves_alone(&self, view: &View) -> bool {
        self.doubt().saves_alone(view) && !self.is_recovering(view)
    }

    /// Some replica needs a snapshot, and no save has begun for it yet.
    pub fn is_save_due(&self, view: &View) -> bool {
        let is_saving = !self.saver.is_idle() || self.sources.any(|its| its.saving.is_some());
        let newest = self.sources.snapshots().map(|id| id.index).max().max(self.catalog.index());
        let is_unmet = |need: Option<Need>| need.is_some_and(|it| Some(it.index) > newest);
        let can_try = |its: &Advert| its.ability != SaveAbility::Unable && !its.has_failed_save;
        !is_saving
            && self.sources.any(can_try)
            && (self.needs_trial_save(view)
                || is_unmet(self.need(view))
                || self.sources.any(|its| is_unmet(its.need)))
    }

    /// The host cannot undo, and its database is the last one from which any could be rebuilt. It is
    /// therefore saved before the host executes on it, for as long as a save can succeed.
    pub fn must_save_first(&self, view: &View) -> bool {
        // A leader that has paused for a transfer is speculative until it has stepped down.
        let is_source = |its: &Advert| {
            its.database == DatabaseState::Clean
                || its.database == DatabaseState::Speculative && its.need.is_none()
                || its.snapshot.is_some_and(|id| id.index >= self.sources.entries_after(view))
        };
        // A whole Raft log rebuilds a process that starts, but not one that has diverged.
        let has_diverged_peer = self.sources.any(|its| its.database == DatabaseState::Diverged);
        self.database.reloads_after_step_down()
            && (has_diverged_peer || !self.is_log_whole(view))
            && !self.catalog.is_usable(view)
            && !self.sources.any(is_source)
            && self.level2.followers(view).next().is_none()
            && self.adoption.is_none()
            && self.database_state(view) == DatabaseState::Clean
            && self.ability(view) != SaveAbility::Unable
            && self.saver.backoff().failures() < PERSISTENT_FAILURES
    }

    /// The Raft log alone can rebuild a database.
    pub fn is_log_whole(&self, view: &View) -> bool {
        view.entries_after == LogIndex(0) && self.catalog.epoch() == Epoch::default()
    }

    /// Some connected replica, possibly this one, is saving or may be able to.
    pub fn has_saver(&self, view: &View) -> bool {
        self.ability(view) != SaveAbility::Unable
            || self.sources.any(|advert| advert.ability != SaveAbility::Unable)
            || self.level2.followers(view).next().is_some()
            || self.receiver.index().is_some()
    }

    /// The basis on which the pending save was requested still holds.
    pub fn is_save_justified(&self, view: &View) -> bool {
        let ability = self.database.save_ability(view.has_undecided_logs);
        let is_broken = self.pause.has_returned() && !self.pause.is_paused();
        self.saver.basis().filter(|_| !view.has_gap).is_some_and(|basis| match basis {
            Basis::Clean => ability == SaveAbility::Now,
            Basis::Paused => {
                ability == SaveAbility::WithPause
                    && !is_broken
                    && !self.pause.is_backing_off(view.now)
            }
            Basis::LastResort => matches!(ability, SaveAbility::LastResort | SaveAbility::Now),
            Basis::Adoption => self.database.is_at_rest(view.has_undecided_logs),
        })
    }

    /// The pending save can start after the entry that was just applied, if no log is open there.
    pub fn may_start_save(&self, view: &View) -> bool {
        let is_drained = self.pause.is_paused() && !view.has_undecided_logs;
        self.saver.pending().is_some_and(|index| view.applied >= index)
            && view.cursor.is_none()
            && self.is_save_justified(view)
            && (is_drained || self.saver.basis() != Some(Basis::Paused))
    }

    /// The adverts of all replicas, and the needs for which this one schedules saves. If the
    /// leader does not schedule, each replica does so for itself.
    pub fn schedule_input(
        &self,
        successor: Option<ProcessId>,
        view: &View,
    ) -> (Vec<(ProcessId, Advert)>, Vec<Need>) {
        let own = self.advert(view);
        let adverts: Vec<_> = self.sources.for_scheduling(view).chain([(view.me, own)]).collect();
        let needs = match view.leader {
            Some(leader) if leader == view.me => {
                let is_last = self.is_last_database
                    || successor.is_some_and(|to| self.is_last_source(to, view));
                let own_need = is_last.then_some(Need { index: view.applied, is_urgent: true });
                adverts.iter().filter_map(|(_, advert)| advert.need).chain(own_need).collect()
            }
            Some(leader) if self.sources.get(leader).is_none() => own.need.into_iter().collect(),
            _ => Vec::new(),
        };
        (adverts, needs)
    }

    /// The ability that a save for a peer of level 2 requires. Such a peer asks every replica in
    /// turn, so this one falls back only if no better source is in sight.
    pub fn level2_threshold(
        &self,
        asker: ProcessId,
        index: LogIndex,
        is_overdue: bool,
        view: &View,
    ) -> SaveAbility {
        let has_alternative =
            self.catalog.index() >= Some(index) || self.level2.followers(view).any(|p| p != asker);
        let own = self.ability(view);
        if self.sources.any(|advert| advert.ability > own) || has_alternative && !is_overdue {
            SaveAbility::Now
        } else {
            SaveAbility::LastResort
        }
    }

    // Leadership.

    /// What saves and adoptions need from the host.
    pub fn claims(&self) -> Claims {
        Claims {
            is_saving: self.saver.reads_database(),
            is_scanning: self.saver.is_scanning(),
            holds_pause: self.saver.wants_pause(),
            adoption: self.adoption.map(Adoption::claim),
            is_last_database: self.is_last_database,
        }
    }

    /// Why a live scan must end now: the host is about to execute or to load.
    pub fn objection_to_scan(&self, view: &View) -> Option<&'static str> {
        if !self.saver.is_scanning() || self.saver.basis() == Some(Basis::Adoption) {
            None
        } else if view.is_about_to_lead && !self.database.can_execute_during_save() {
            Some("this replica has been elected")
        } else {
            self.database.needs_reload().then_some("the database must be reloaded")
        }
    }

    pub fn is_successor_ready(&self, to: ProcessId, view: &View) -> bool {
        // The replicas of a shard run the same host.
        let blocks = self.database.save_mode() == SaveMode::Blocking;
        let is_behind =
            |advert: &Advert| advert.holds_backlog() || blocks && advert.saving.is_some();
        !self.sources.get(to).is_some_and(is_behind)
            && !self.is_last_source(to, view)
            && self.adoption.is_none()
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

    // Fetching and loading.

    /// The database is being replaced, or will be as soon as a snapshot is available.
    pub fn expects_load(&self, view: &View) -> bool {
        let needs_reload = self.database.needs_reload() && !self.database.is_leading();
        self.loader.is_active() || (view.has_gap || needs_reload) && self.database.may_load()
    }

    /// The database should be replaced, and an attempt may start now.
    fn is_recovering(&self, view: &View) -> bool {
        !view.is_retired
            && !view.is_stuck
            && self.adoption.is_none()
            && self.loader.is_ready(view)
            && recovery::is_wanted(self.database, self.sources, view)
    }

    fn oldest_usable(&self, view: &View) -> LogIndex {
        self.recovery.oldest_usable(self.oldest_allowed(), self.sources, view)
    }

    /// A sick peer may offer a snapshot and never send it. A newer one is then needed, if there can be one.
    fn oldest_obtainable(&self, view: &View) -> LogIndex {
        let withheld = self.receiver.withheld().filter(|&index| {
            let own = self.database.save_ability(view.has_undecided_logs);
            let has_saver =
                self.sources.any(can_save) || !view.has_gap && own != SaveAbility::Unable;
            index < view.applied && has_saver || self.sources.snapshots().any(|id| id.index > index)
        });
        withheld.map_or(LogIndex(0), |index| LogIndex(index.0 + 1))
    }

    fn oldest_allowed(&self) -> LogIndex {
        self.recovery.oldest_allowed(self.database, self.catalog.epoch())
    }

    /// The snapshots of peers that may replace the stored one.
    fn offers(&self, view: &View) -> impl Iterator<Item = SnapshotId> + '_ {
        let doubt = self.doubt();
        doubt.offers(self.lacks_usable_snapshot(view) && !doubt.requires_confirmed(view))
    }

    fn usable_stored(&self, view: &View) -> Option<LogIndex> {
        let (allowed, doubt) = (self.oldest_allowed(), self.doubt());
        let is_shunned = doubt.has_snapshot_in_doubt() && doubt.requires_confirmed(view);
        self.catalog.index().filter(|&index| {
            !is_shunned
                && index >= allowed
                && self.backfill.reach(index) >= self.oldest_usable(view)
        })
    }

    /// The data directory has not been read far enough to tell what it can rebuild.
    fn is_store_unknown(&self, view: &View) -> bool {
        self.catalog
            .index()
            .map_or(self.catalog.is_verifying(), |index| self.backfill.is_undecided(index, view))
    }

    fn lacks_usable_snapshot(&self, view: &View) -> bool {
        self.is_recovering(view) && self.usable_stored(view).is_none()
    }

    pub fn may_start_load(&self, view: &View) -> bool {
        self.is_recovering(view)
            && self.usable_stored(view).is_some()
            && self.saver.is_idle()
            && !self.receiver.is_active()
            && !self.catalog.is_verifying()
            && !self.is_store_unknown(view)
            && !self.may_be_outrun(view)
            && !view.check.occupies_host
    }

    /// A fetched snapshot waits for entries that only a leader can send, and the stored one would do.
    pub fn is_load_held_up_by_fetch(&self, view: &View) -> bool {
        self.receiver.awaits_entries(view)
            && view.leader.is_none()
            && self.is_recovering(view)
            && self.usable_stored(view).is_some()
    }

    /// A log start is on its way, or may be, after which the stored snapshot would be useless.
    fn may_be_outrun(&self, view: &View) -> bool {
        view.is_durable && view.has_gap && self.recovery.may_be_outrun(self.sources, view)
    }

    pub fn awaits_save(&self, view: &View) -> bool {
        let is_expected = || self.has_saver(view) || self.receiver.is_active();
        self.lacks_usable_snapshot(view) && is_expected() && self.recovery_target(view).is_none()
    }

    /// The index of the snapshot from which the database is expected to be restored.
    pub fn recovery_target(&self, view: &View) -> Option<LogIndex> {
        if !self.is_recovering(view) {
            return self.loader.installing();
        }
        let oldest = self.oldest_usable(view);
        let is_usable = |index: &LogIndex| *index >= oldest;
        self.usable_stored(view)
            .or(self.receiver.index().filter(is_usable))
            .or_else(|| self.offers(view).map(|id| id.index).filter(is_usable).max())
            .or(self.sources.saves().filter(is_usable).min())
    }

    /// The snapshot that the store lacks. For a recovery the index is chosen so that any such
    /// snapshot can be used without entries from a peer.
    fn shortage(&self, view: &View) -> Option<Need> {
        if view.is_retired || self.is_store_unknown(view) || self.loader.installing().is_some() {
            return None;
        }
        let for_recovery = if self.lacks_usable_snapshot(view) {
            Some(self.oldest_allowed().max(view.entries_after))
        } else {
            // The host keeps rejecting the stored snapshot.
            let is_rejected = view.has_gap && self.loader.failures() >= PERSISTENT_FAILURES;
            self.usable_stored(view).filter(|_| is_rejected).map(|index| LogIndex(index.0 + 1))
        };
        let requested = self.request.need().filter(|&index| self.catalog.index() < Some(index));
        let urgent = for_recovery.or(requested);
        let is_damaged = view.compacts_by_snapshot && self.catalog.needs_replacement();
        let replacement = match () {
            _ if self.doubt().withholds_snapshot(view) => Some(view.entries_after),
            _ => is_damaged.then_some(LogIndex(1)),
        };
        let index = urgent
            .or(view.compaction_need)
            .or(replacement)?
            .max(self.catalog.epoch().first_index())
            .max(self.doubt().since())
            .max(self.oldest_obtainable(view));
        Some(Need { index, is_urgent: urgent.is_some() })
    }

    fn need(&self, view: &View) -> Option<Need> {
        let oldest = || self.oldest_usable(view).max(self.oldest_obtainable(view));
        let is_offered = || self.offers(view).any(|id| id.index >= oldest());
        let is_met =
            self.receiver.is_receiving() || self.lacks_usable_snapshot(view) && is_offered();
        self.shortage(view).filter(|_| !is_met && !view.is_stuck && !self.saves_alone(view))
    }

    /// The stored snapshot and the entries after it can rebuild the database after a restart.
    pub fn has_restart_point(&self, view: &View) -> bool {
        let index = self.catalog.completed_index(view).filter(|&index| index <= view.applied);
        index.is_some_and(|index| self.backfill.reach(index) >= view.entries_after)
    }

    /// The transfer to start now.
    pub fn next_fetch(&self, view: &View) -> Option<(ProcessId, Wanted)> {
        if !self.receiver.is_ready(view) || self.saver.basis().is_some() {
            return None;
        }
        if let Some((adopter, id)) = self.sources.adopter() {
            let is_as_good = self.nominee() == Some(id)
                && (view.entries_after..=view.applied).contains(&id.index);
            // A snapshot that can rebuild a database is not given up for one that may never be adopted.
            let is_needed = self.catalog.is_verifying()
                || self.holds_candidate()
                || self.is_store_unknown(view)
                || self.loader.is_active()
                || self.has_restart_point(view) && !self.catalog.is_speculative() && !is_as_good;
            let is_wanted =
                !is_needed && self.catalog.candidate() != Some(id) && self.adoption.is_none();
            return is_wanted.then_some((adopter, Wanted::Stored(id)));
        }
        let need = self.shortage(view).filter(|_| !self.holds_candidate())?;
        // A snapshot beyond the local log must not replace one that a restart could use.
        let useful = if self.lacks_usable_snapshot(view) {
            let is_kept = view.is_durable && self.has_restart_point(view);
            let oldest = self.oldest_usable(view).max(self.oldest_obtainable(view));
            oldest..=if is_kept { view.applied } else { LogIndex(u64::MAX) }
        } else {
            need.index..=view.applied
        };
        // An adopted snapshot that is already stored becomes usable when the log reaches its adoption.
        let is_new = |id: &SnapshotId| self.catalog.candidate() != Some(*id);
        let offered = self.offers(view).filter(|id| useful.contains(&id.index) && is_new(id));
        let attempt = self.receiver.attempts();
        let resumable = self.receiver.resumable().filter(|_| self.receiver.withheld().is_none());
        if let Some(id) = offered.max_by_key(|&id| (Some(id) == resumable, id)) {
            let from = self.sources.pick(attempt, view, |advert| advert.snapshot == Some(id))?;
            return Some((from, Wanted::Stored(id)));
        }
        // A peer of level 2 does not know whether it has diverged, so it is asked last.
        let is_source = |ability| ability >= SaveAbility::WithPause;
        if self.sources.any(|advert| is_source(advert.ability)) || is_source(self.ability(view)) {
            return None;
        }
        Some((self.level2.pick(attempt, view)?, Wanted::Level2(need.index.max(view.applied))))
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
        let is_dependent = self.catalog.complete_at() > LogIndex(0);
        let delay_ms = if is_dependent { DEPENDENT_PIN_DELAY_MS } else { PIN_DELAY_MS };
        // A backup in memory asks for a snapshot, and then needs the entries up to its `complete_at`.
        let requested = self.request.need().filter(|&index| {
            self.database.has_dependent_snapshots()
                && !view.is_durable
                && index >= view.entries_after
        });
        let is_serving = self.catalog.is_usable(view)
            && (is_last_source() || self.catalog.ms_since_used(view) < delay_ms);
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
            // A host with its own files compacts by those alone.
            self.catalog.index().filter(|_| is_serving && !view.is_durable),
        ]);
        Retained { required, desired }
    }

    // The operator.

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
        adverts.filter(is_source).count() + self.level2.followers(view).count()
    }

    /// A connected peer can save, or has stored, a snapshot that is not marked as speculative.
    pub fn has_clean_peer(&self, view: &View) -> bool {
        self.sources.any(|advert| self.is_clean_source(advert, view))
            || self.level2.followers(view).next().is_some()
    }

    fn has_clean_source(&self, view: &View) -> bool {
        self.has_clean_peer(view)
            || self.is_clean_source(&self.advert(view), view)
            || self.has_restart_point(view) && !self.catalog.is_speculative()
    }

    fn is_clean_source(&self, advert: &Advert, view: &View) -> bool {
        let is_joined = |id: SnapshotId| id.index >= self.sources.entries_after(view);
        can_save(advert)
            || !advert.is_snapshot_speculative && advert.snapshot.is_some_and(is_joined)
    }

    pub fn check_request(&self, adopt: bool, view: &View) -> Result<(), &'static str> {
        Err(match () {
            _ if !self.database.has_snapshots() => "the host has no snapshot callbacks",
            _ if view.is_retired => "this process is not an active member of the shard",
            _ if view.leader.is_none() || view.applied == LogIndex(0) => "the shard has no leader",
            _ if self.adoption.is_some() || self.pending_adoption().is_some() => {
                "an adoption is already in progress"
            }
            _ if !adopt => return Ok(()),
            _ if view.has_gap || self.loader.is_active() || !view.has_all_partitions => {
                "this replica has no complete database; adopt the database of another replica"
            }
            _ if view.check.has_difference && self.is_free(view) => return Ok(()),
            _ if view.check.has_difference => {
                "this replica is busy with a snapshot or a check; repeat the command afterwards"
            }
            _ if self.has_clean_source(view)
                || self.sources.any(|its| its.saving.is_some())
                || !self.saver.is_idle() =>
            {
                "a clean database or a usable snapshot exists, so nothing needs to be adopted"
            }
            _ => return Ok(()),
        })
    }
}
