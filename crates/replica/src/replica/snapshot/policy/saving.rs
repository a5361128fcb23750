//! Whether this replica can save, and when it does.

use crate::ids::{LogIndex, ProcessId};
use crate::replica::snapshot::adoption::Adoption;
use crate::replica::snapshot::context::View;
use crate::replica::snapshot::saver::Basis;
use crate::types::snapshot::{Advert, DatabaseState, Need, Provenance, SaveAbility};

use super::{Policy, PERSISTENT_FAILURES};

impl Policy<'_> {
    /// Neither the host nor the store is occupied, and the database is at the last applied entry.
    pub fn is_free(&self, view: &View) -> bool {
        self.saver.is_idle()
            && !self.receiver.is_active()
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
        let is_occupied = !self.is_free(view) || self.is_adopting() || view.is_about_to_lead;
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
    pub(super) fn has_compacted_peer(&self) -> bool {
        self.sources.any(|its| its.entries_after > LogIndex(0))
    }

    pub(super) fn has_seen_save(&self) -> bool {
        self.catalog.has_ever_stored() || self.sources.has_seen_save()
    }

    /// The lowest index of a save that this replica begins without being asked.
    pub fn own_save(&self, view: &View) -> Option<(LogIndex, SaveAbility)> {
        let own_need = || self.shortage(view).filter(|need| need.index <= view.applied);
        if let Some(need) = self.saves_alone(view).then(own_need).flatten() {
            return Some((need.index, SaveAbility::WithPause));
        }
        if let Some(index) = view.compaction_need
            && self.must_free_own_disk(view)
        {
            return Some((index, SaveAbility::Now));
        }
        // Until a save has succeeded again, this replica does not count as a source.
        let is_due = self.saver.is_retry_due(view.now)
            && view.leader.is_some()
            && !self.sources.any(|its| its.saving.is_some());
        is_due.then_some((view.applied, SaveAbility::Now))
    }

    /// The disk is full, and no peer will provide a snapshot that lets this replica compact.
    pub fn must_free_own_disk(&self, view: &View) -> bool {
        let could_help = view.is_short_of_space && self.catalog.index() < Some(view.applied);
        let Some(index) = view.compaction_need.filter(|_| could_help) else {
            return false;
        };
        let newest = self.sources.newest();
        // The others have gone on without this replica, so it cannot reach their snapshots.
        let is_outrun = newest > Some(view.applied);
        // The leader asks no follower that has stopped, and cannot save before its first commit.
        let may_begin = |its: &Advert| {
            (its.ability == SaveAbility::Now || its.saving.is_some()) && !its.has_failed_save
        };
        // A peer that could begin may be waiting for this replica in turn.
        let lacks_first_commit = view.leader.is_some() && view.applied_term < view.term;
        let is_passed_over = !view.is_leader()
            && newest < Some(index)
            // A peer's save may hang, and the leader would then wait for minutes before it saves itself.
            && !self.scheduler.can_rely_on_peer(view)
            && (view.is_space_overdue || lacks_first_commit || !self.sources.any(may_begin));
        is_outrun || is_passed_over
    }

    /// The connected replicas, including this one, whose last save has failed and will be repeated.
    /// Only a clean database is saved again without a need, so nothing else could end the alarm.
    pub fn failing_savers(&self, view: &View) -> Vec<ProcessId> {
        let (own, is_needed) = (self.advert(view), self.has_unmet_need(view));
        let is_failing = |its: &Advert| {
            its.has_failed_save && (is_needed || its.database == DatabaseState::Clean)
        };
        let can_repeat = self.database.save_ability(view.has_undecided_logs) != SaveAbility::Unable;
        let adverts = self.sources.all().chain(can_repeat.then_some((view.me, &own)));
        adverts.filter(|(_, its)| is_failing(its)).map(|(process, _)| process).collect()
    }

    pub(super) fn saves_alone(&self, view: &View) -> bool {
        self.doubt().saves_alone(view) && !self.is_recovering(view)
    }

    /// Some replica needs a snapshot, and no save has begun for it yet.
    pub fn is_save_due(&self, view: &View) -> bool {
        let is_saving = !self.saver.is_idle() || self.sources.any(|its| its.saving.is_some());
        let can_try = |its: &Advert| its.ability != SaveAbility::Unable && !its.has_failed_save;
        !is_saving
            && self.sources.any(can_try)
            && (self.needs_trial_save(view) || self.has_unmet_need(view))
    }

    /// Some replica needs a newer snapshot than any that exists.
    pub(super) fn has_unmet_need(&self, view: &View) -> bool {
        let newest = self.sources.newest().max(self.catalog.index());
        let is_unmet = |need: Option<Need>| need.is_some_and(|it| Some(it.index) > newest);
        is_unmet(self.need(view)) || self.sources.any(|its| is_unmet(its.need))
    }

    /// Some connected replica, possibly this one, is saving or may be able to.
    pub fn has_saver(&self, view: &View) -> bool {
        self.ability(view) != SaveAbility::Unable
            || self.sources.any(|advert| advert.ability != SaveAbility::Unable)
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
            && !self.may_have_later_snapshot(view)
            && self.is_save_justified(view)
            && (is_drained || self.saver.basis() != Some(Basis::Paused))
    }

    /// After a restart, the replay may not have reached the stored snapshot yet.
    fn may_have_later_snapshot(&self, view: &View) -> bool {
        let is_kept = self.catalog.candidate().is_none() && !self.doubt().has_snapshot_in_doubt();
        self.catalog.index().map_or(self.catalog.is_verifying(), |it| is_kept && it > view.applied)
    }

    /// The mark of the snapshot that is about to be saved.
    pub fn provenance(&self) -> Provenance {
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
            Some(Basis::LastResort) => Provenance::Speculative,
            _ => Provenance::Clean,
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

    /// The adverts of all replicas, and the needs for which this one schedules saves. If the
    /// leader does not schedule, each replica does so for itself.
    pub fn schedule_input(
        &self,
        successor: Option<ProcessId>,
        view: &View,
    ) -> (Vec<(ProcessId, Advert)>, Vec<Need>) {
        let own = self.advert(view);
        let silent = self.receiver.silent_sources(view);
        // Their fault may have ended, so they are passed over only in favour of another replica.
        let has_substitute = own.ability != SaveAbility::Unable
            || self
                .sources
                .for_scheduling(silent, view)
                .any(|it| it.1.ability != SaveAbility::Unable);
        let silent = if has_substitute { silent } else { &[] };
        let adverts: Vec<_> =
            self.sources.for_scheduling(silent, view).chain([(view.me, own)]).collect();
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
}
