//! Which snapshot this replica needs, fetches and loads.

use std::cmp::Reverse;

use crate::ids::{LogIndex, ProcessId};
use crate::replica::snapshot::catalog::Stored;
use crate::replica::snapshot::context::View;
use crate::replica::snapshot::recovery;
use crate::replica::snapshot::restart::Choice;
use crate::replica::snapshot::sources::can_save;
use crate::types::snapshot::{Need, SaveAbility, SnapshotId};

use super::{Policy, PERSISTENT_FAILURES};

impl Policy<'_> {
    /// The database is being replaced, or will be as soon as a snapshot is available.
    pub fn expects_load(&self, view: &View) -> bool {
        let needs_reload = self.database.needs_reload() && !self.database.is_leading();
        self.loader.is_active() || (view.has_gap || needs_reload) && self.database.may_load()
    }

    /// The database should be replaced, and an attempt may start now.
    pub(super) fn is_recovering(&self, view: &View) -> bool {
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

    pub(super) fn usable_stored(&self, view: &View) -> Option<LogIndex> {
        let (allowed, doubt) = (self.oldest_allowed(), self.doubt());
        let is_shunned = doubt.has_snapshot_in_doubt() && doubt.requires_confirmed(view);
        self.catalog.index().filter(|&index| {
            !is_shunned
                && index >= allowed
                && self.backfill.reach(index) >= self.oldest_usable(view)
        })
    }

    /// The data directory has not been read far enough to tell what it can rebuild.
    pub(super) fn is_store_unknown(&self, view: &View) -> bool {
        self.catalog
            .index()
            .map_or(self.catalog.is_verifying(), |index| self.backfill.is_undecided(index, view))
    }

    pub(super) fn lacks_usable_snapshot(&self, view: &View) -> bool {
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

    /// How a restart with a complete Raft log continues, once enough is known.
    pub fn restart_choice(&self, view: &View) -> Option<Choice> {
        let restart = self.restart?;
        let may_load =
            self.database.may_load() && self.database.is_at_rest(view.has_undecided_logs);
        if restart.is_replay_quicker(view) || !may_load || view.has_gap || view.is_retired {
            return Some(Choice::Replay);
        }
        if !restart.has_seen_all(view) || self.catalog.is_verifying() {
            return None;
        }
        // A replay inherits no error, so it is preferred to any snapshot that may have one.
        let is_sound = self.catalog.completed_index(view) == Some(restart.index())
            && !self.catalog.is_speculative()
            && !self.doubt().has_snapshot_in_doubt()
            && !view.check.has_difference;
        let is_free = !self.receiver.is_active() && self.loader.is_ready(view);
        Some(if is_sound && is_free { Choice::Load } else { Choice::Replay })
    }

    /// The host keeps rejecting the snapshots that it is given.
    pub fn is_load_rejected(&self, view: &View) -> bool {
        self.loader.failures() >= PERSISTENT_FAILURES
            && self.loader.was_rejected() == Some(true)
            && view.has_gap
    }

    /// The same, and the Raft log does not depend on a snapshot.
    pub fn could_replay_instead(&self, view: &View) -> bool {
        self.is_load_rejected(view) && self.is_log_whole(view)
    }

    /// The host still has its database, and the peer with the entries after the snapshot has gone
    /// while the load waited for the log callbacks.
    pub fn is_load_futile(&self, view: &View) -> bool {
        let waiting = self.loader.installing().filter(|_| self.loader.is_draining());
        !view.has_gap
            && waiting.is_some_and(|it| self.backfill.reach(it) < self.sources.entries_after(view))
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
    pub(super) fn shortage(&self, view: &View) -> Option<Need> {
        if view.is_retired || self.is_store_unknown(view) || self.loader.installing().is_some() {
            return None;
        }
        let for_recovery = if self.lacks_usable_snapshot(view) {
            Some(self.oldest_allowed().max(view.entries_after))
        } else {
            // One new snapshot is asked for after each failure, so requests follow the backoff.
            let has_failed =
                |it: &Stored| self.loader.keeps_failing_since(PERSISTENT_FAILURES, it.since);
            let is_rejected = view.has_gap && self.catalog.current().is_some_and(has_failed);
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

    /// A need beyond the Raft log asks the leader for a log start.
    pub(super) fn need(&self, view: &View) -> Option<Need> {
        if view.is_filled_by_log && !view.is_leader() {
            return Some(Need { index: LogIndex(view.last_index.0 + 1), is_urgent: false });
        }
        let oldest = || self.oldest_usable(view).max(self.oldest_obtainable(view));
        let is_offered = || self.offers(view).any(|id| id.index >= oldest());
        let is_met = self.receiver.is_active() || self.lacks_usable_snapshot(view) && is_offered();
        self.shortage(view).filter(|_| !is_met && !view.is_stuck && !self.saves_alone(view))
    }

    /// The lowest index of an offered snapshot that the leader fetches for a peer.
    fn relayed(&self, view: &View) -> Option<LogIndex> {
        // A futile attempt would stall the leader's own link to that source.
        let is_offered = |index: &LogIndex| {
            let mut sources = self.sources.for_scheduling(self.receiver.silent_sources(view), view);
            sources.any(|(_, its)| {
                self.doubt().confirmed_offer(&its).is_some_and(|it| it.index >= *index)
            })
        };
        let is_free = || !self.is_store_unknown(view) && !self.loader.is_active();
        self.relay.wanted().filter(|index| is_offered(index) && is_free())
    }

    /// A recovery has received nothing from a source that failed before, and a better source has
    /// the same snapshot by now. The backlog may not last until this attempt has timed out.
    pub fn has_better_source(&self, view: &View) -> bool {
        let Some((source, id)) = self.receiver.awaited() else { return false };
        let failed_at = |from| self.receiver.last_failure(from);
        let mut holders = self.sources.all().filter(|(_, its)| its.snapshot == Some(id));
        holders.any(|(from, _)| failed_at(from) < failed_at(source))
            && self.lacks_usable_snapshot(view)
            && self.shortcut_index(view).is_none()
            && self.sources.adopter().is_none()
    }

    /// The transfer to start now.
    pub fn next_fetch(&self, view: &View) -> Option<(ProcessId, SnapshotId)> {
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
            return is_wanted.then_some((adopter, id));
        }
        let need = self.shortage(view).map(|need| need.index).or_else(|| self.relayed(view));
        let need = need.filter(|_| !self.holds_candidate())?;
        // A snapshot beyond the local log must not replace one that a restart could use.
        let useful = if self.lacks_usable_snapshot(view) {
            let is_kept = view.is_durable && self.has_restart_point(view);
            let oldest = self.oldest_usable(view).max(self.oldest_obtainable(view));
            oldest..=if is_kept { view.applied } else { LogIndex(u64::MAX) }
        } else {
            need..=view.applied
        };
        // An adopted snapshot that is already stored becomes usable when the log reaches its adoption.
        let is_new = |id: &SnapshotId| self.catalog.candidate() != Some(*id);
        let offered = self.offers(view).filter(|id| useful.contains(&id.index) && is_new(id));
        let resumable = self
            .receiver
            .resumable()
            .filter(|_| self.receiver.has_data() && self.receiver.withheld().is_none());
        // Peers that save but cannot send may always have the newest snapshot, so the sources take
        // turns. The leader's link is the busiest.
        let rank = |&(from, id): &(ProcessId, SnapshotId)| {
            let failure = self.receiver.last_failure(from);
            (Some(id) != resumable, failure, Reverse(id), Some(from) == view.leader)
        };
        let holders = |id| self.sources.all().filter(move |(_, its)| its.snapshot == Some(id));
        let choices = offered.flat_map(|id| holders(id).map(move |(from, _)| (from, id)));
        choices.min_by_key(rank)
    }
}
