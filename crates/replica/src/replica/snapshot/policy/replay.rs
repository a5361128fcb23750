//! When a snapshot is saved, fetched or loaded only because a replay would take much longer.
//!
//! Nothing depends on such a snapshot, so it is never advertised as a [`Need`], for which a leader
//! would eventually pause its host or accept a speculative database.
//!
//! # Design
//!
//! Snapshots that only shorten a replay are advertised apart from those that a replica needs. They
//! therefore never lead to a paused leader or a speculative save, even under a leader of an earlier
//! release.
//!
//! - The cost of a replay is sampled. Each tick notes which log callbacks are running, so applying
//!   a log reads no clock.
//! - Replicas share the entry at which a snapshot became due. One save serves all, including a
//!   leader that executes first and so cannot measure a replay.
//! - That entry stays while its snapshot is saved or fetched, and for a while after slow work. A
//!   slow save would otherwise be outdated before any peer had fetched it.
//! - A follower gives up its database last. The snapshot is stored and verified, its peers have had
//!   time to announce a load of their own, and all apply workers have stopped between two logs.
//!   Only then are their queues discarded, because a running callback may be waiting for a log in
//!   one of them.
//!
//! # Limits
//!
//! A snapshot that shortens a restart is paced to end within a third of its interval. If a fetch
//! ends much later, the replica skips such snapshots for as long as the fetch took, so a slow link
//! is free for half of the time. A shortcut runs at full speed. The shard can do without these
//! snapshots, so they have limits:
//!
//! - Only a clean follower saves, or a leader that saves beside delivery. A blocking save is not
//!   used once it has taken over two seconds, or on a follower that is behind.
//! - A host with its own files needs only shortcuts. It takes one while its Raft log is complete,
//!   or if the size of a snapshot is known.
//! - This compaction removes no entry that a member lacks, however long it has been away.
//! - A follower loads only a clean snapshot that no check has put in doubt, while the leader has a
//!   database and no other replica is loading. Until then it keeps replaying, with its quick
//!   partitions waiting for the slow ones.
//! - If the load fails, the follower is a witness until another succeeds.

use std::cmp::Reverse;

use crate::ids::{LogIndex, ProcessId};
use crate::replica::snapshot::catalog::Stored;
use crate::replica::snapshot::context::View;
use crate::replica::snapshot::scheduler::answer_ms;
use crate::replica::snapshot::sources::can_save_reliably;
use crate::types::snapshot::{Advert, DatabaseState, Need, OnStepDown, ReplayAdvert, SnapshotId};

use super::Policy;

/// A snapshot is due once a replay would take this many times as long as a save and a load.
const DUE_RATIO: u64 = 3;
/// A shortcut must skip this many times as much as it costs.
const SHORTCUT_RATIO: u64 = 2;
/// Exit status 0 promises that a follower can take over within three seconds.
const BLOCKING_SAVE_MS_MAX: u64 = 2_000;
/// The rate that is assumed for a save that has not been measured.
const SAVED_BYTES_PER_MS: u64 = 250_000;

impl Policy<'_> {
    /// See [`crate::replica::Limits::long_replay_ms`]. `None` while these rules do not apply.
    fn long_replay_ms(&self, view: &View) -> Option<u64> {
        self.replay.long_replay_ms.filter(|_| {
            !view.is_retired
                && !view.check.has_difference
                && !self.is_adopting()
                && self.pending_adoption().is_none()
                && !self.holds_candidate()
        })
    }

    pub(super) fn replay_advert(&self, view: &View) -> ReplayAdvert {
        ReplayAdvert {
            mark: self.mark.index(),
            shortcut: self.shortcut_index(view),
            is_about_to_load: self.shortcut.is_about_to_load(),
        }
    }

    // Costs. A fetch is assumed to take as long as a save.

    fn measured_saves_ms(&self) -> impl Iterator<Item = u64> + '_ {
        let peers = self.sources.all().map(|(_, its)| its.last_save_ms);
        peers.chain([self.saver.last_duration_ms()]).filter(|&ms| ms > 0)
    }

    fn save_ms(&self) -> u64 {
        let assumed_ms = self.catalog.size().bytes() / SAVED_BYTES_PER_MS;
        self.measured_saves_ms().min().unwrap_or(0).max(assumed_ms)
    }

    fn load_ms(&self) -> u64 {
        self.loader.last_duration_ms().max(self.save_ms())
    }

    /// The length of a replay at which a snapshot is due.
    pub fn replay_limit_ms(&self) -> u64 {
        let cost_ms = self.save_ms().saturating_add(self.load_ms());
        cost_ms.saturating_mul(DUE_RATIO).max(self.replay.long_replay_ms.unwrap_or(0))
    }

    // Saving and fetching.

    /// Whether that replica can save without the shard's clients or its status noticing.
    pub fn saves_unnoticed(&self, process: ProcessId, advert: &Advert, view: &View) -> bool {
        let save_ms = if advert.last_save_ms > 0 { advert.last_save_ms } else { self.save_ms() };
        let may_block = view.leader != Some(process) && save_ms <= BLOCKING_SAVE_MS_MAX;
        advert.database == DatabaseState::Clean
            && can_save_reliably(advert)
            && !advert.is_in_doubt
            && advert.replay.shortcut.is_none()
            && !self.replay.lagging.contains(&process)
            && (may_block || !self.replay.saves_block)
    }

    /// The same for this replica or any connected one.
    pub fn any_saves_unnoticed(&self, view: &View) -> bool {
        self.has_peer_that_saves_unnoticed(view)
            || self.saves_unnoticed(view.me, &self.advert(view), view)
    }

    fn has_peer_that_saves_unnoticed(&self, view: &View) -> bool {
        self.sources.all().any(|(process, its)| self.saves_unnoticed(process, its, view))
    }

    fn highest_mark_of_peers(&self, view: &View) -> LogIndex {
        let marks = self.sources.all().map(|(_, its)| its.replay.mark);
        marks.filter(|&mark| mark <= view.applied).max().unwrap_or_default()
    }

    /// The entry to which the replay mark should rise. A replica without a data directory has none,
    /// because it loses its snapshot in a restart. It asks for one when it needs a shortcut.
    pub fn next_mark(&self, view: &View) -> Option<LogIndex> {
        self.long_replay_ms(view).filter(|_| view.compacts_by_snapshot)?;
        let is_due = self.mark.replay_ms() >= self.replay_limit_ms()
            && !self.is_anyone_saving()
            && self.any_saves_unnoticed(view);
        Some(if is_due { view.applied } else { self.highest_mark_of_peers(view) })
    }

    fn is_anyone_saving(&self) -> bool {
        !self.saver.is_idle() || self.sources.saves().next().is_some()
    }

    /// While a due snapshot is saved or fetched: how long the mark must stay if that ends now. A
    /// slow save would otherwise be outdated before it is fetched, and a slow link never be free.
    pub fn replay_rest_ms(&self, view: &View) -> Option<u64> {
        let (due_ms, limit_ms) = (self.mark.due_ms(view)?, self.replay_limit_ms());
        let is_late = self.mark.busy_ms(limit_ms, view) > limit_ms / 5 * 2;
        let rest_ms = if self.receiver.is_active() {
            self.receiver.progress(view).filter(|_| is_late).map_or(0, |fetch| fetch.elapsed_ms)
        } else {
            self.is_anyone_saving().then_some(due_ms.min(limit_ms))?
        };
        Some(rest_ms + answer_ms(view))
    }

    /// The time that pacing may take for a due snapshot: until the host, at its present load, has
    /// worked off a third of the next interval. A restart meanwhile replays that much more.
    pub(super) fn replay_leeway_ms(&self, view: &View) -> Option<u64> {
        let (due_ms, limit_ms) = (self.mark.due_ms(view)?, self.replay_limit_ms());
        let busy_ms = self.mark.busy_ms(limit_ms, view);
        // This steadies the first estimates, and keeps slightly late work from ending in a burst.
        let grace_ms = limit_ms / 32 + 1;
        let left_ms = (limit_ms / 3).saturating_sub(busy_ms);
        Some((left_ms.saturating_mul(due_ms + grace_ms) / (busy_ms + grace_ms)).max(grace_ms))
    }

    /// The save that this replica should schedule, given the adverts of all replicas.
    pub fn replay_need(&self, adverts: &[(ProcessId, Advert)], view: &View) -> Option<Need> {
        self.long_replay_ms(view).filter(|_| self.replay.schedules)?;
        let adverts = || adverts.iter().map(|(_, advert)| advert);
        let newest = adverts().filter_map(|its| Some(its.snapshot?.index)).max();
        let is_unmet =
            |&index: &LogIndex| index > newest.unwrap_or_default() && index <= view.applied;
        let shortcut = adverts().filter_map(|its| its.replay.shortcut).find(is_unmet);
        let index = shortcut.or_else(|| adverts().map(|its| its.replay.mark).find(is_unmet))?;
        Some(Need { index, is_urgent: shortcut.is_some() })
    }

    /// The snapshots of peers that are clean and not in doubt. A replay would inherit no error.
    fn sound_offers(&self) -> impl Iterator<Item = (ProcessId, SnapshotId)> + '_ {
        let clean = self.sources.all().filter(|(_, its)| !its.is_snapshot_speculative);
        clean.filter_map(|(process, its)| Some((process, self.doubt().confirmed_offer(its)?)))
    }

    fn sound_stored(&self) -> Option<&Stored> {
        let is_sound = !self.catalog.is_speculative() && !self.doubt().has_snapshot_in_doubt();
        self.catalog.current().filter(|_| is_sound)
    }

    /// The transfer to start now, for a shortcut or for the replay mark.
    pub fn replay_fetch(&self, view: &View) -> Option<(ProcessId, SnapshotId)> {
        let (shortcut, stored) = (self.shortcut_index(view), self.catalog.index());
        let lowest = shortcut.unwrap_or(self.mark.index());
        let is_wanted = lowest > stored.unwrap_or_default()
            && self.long_replay_ms(view).is_some()
            && self.receiver.is_ready(view)
            && self.saver.is_idle()
            && !view.is_stuck
            && !self.is_store_unknown(view)
            && (shortcut.is_some()
                || self.restart.is_none()
                    && !self.expects_load(view)
                    && self.shortage(view).is_none());
        if !is_wanted {
            return None;
        }
        let useful = lowest.max(view.entries_after)..=view.applied;
        let rank = |&(from, id): &(ProcessId, SnapshotId)| {
            (self.receiver.last_failure(from), Reverse(id), Some(from) == view.leader)
        };
        let offers = self.sound_offers().filter(|(_, id)| useful.contains(&id.index));
        offers.min_by_key(rank)
    }

    // Shortcuts.

    fn allows_shortcut(&self, view: &View) -> bool {
        // In memory, the entries that arrive during the load may not fit. A new save is then needed.
        let could_retry = view.is_durable || self.sources.any(can_save_reliably);
        // The host's own files may be far larger than anything that this process has seen.
        let knows_cost =
            !view.has_host_files || self.is_log_whole(view) || self.catalog.size().bytes() > 0;
        self.long_replay_ms(view).is_some()
            && self.replay.can_load
            && knows_cost
            && !view.is_host_ahead
            && could_retry
            && view.has_leader_with_database
            && view.has_all_partitions
            && !(view.has_gap || view.is_stuck || view.check.occupies_host)
            && !view.workers_have_own_logs
            && self.database.may_load()
            && self.database.is_at_rest(view.has_undecided_logs)
            && self.database.state(false) == DatabaseState::Clean
            && self.restart.is_none()
            && self.saver.is_idle()
            && (self.loader.is_replaying() || self.loader.is_ready(view))
    }

    /// This replica must have the entries after the snapshot, and only a host that has declared
    /// `reload` may see a slot twice.
    fn oldest_for_shortcut(&self, view: &View) -> LogIndex {
        let may_rewind = self.database.policy() == OnStepDown::Reload;
        view.entries_after.max(if may_rewind { view.processed } else { view.reached })
    }

    /// The lowest index of a snapshot that the running shortcut can use.
    pub fn shortcut_index(&self, view: &View) -> Option<LogIndex> {
        Some(self.shortcut.target()?.max(self.oldest_for_shortcut(view)))
    }

    /// If a shortcut should begin: the lowest index of a snapshot that is worth loading.
    pub fn shortcut_target(&self, view: &View) -> Option<LogIndex> {
        // A database that counts towards the failure tolerance is never given up.
        let backlog = self.replay.backlog.filter(|_| self.replay.lags)?;
        if !self.shortcut.is_ready(view) || !self.allows_shortcut(view) {
            return None;
        }
        // Further logs arrive during the replay, so it ends much later than its length says.
        let least_ms = self.long_replay_ms(view)? / 2;
        let worthwhile_ms = |saves_and_fetches: u64| {
            let cost_ms = self.save_ms().saturating_mul(saves_and_fetches);
            cost_ms.saturating_add(self.load_ms()).saturating_mul(SHORTCUT_RATIO).max(least_ms)
        };
        let (total_ms, with_save_ms) = (backlog.remaining_ms, worthwhile_ms(2));
        if total_ms >= with_save_ms && self.has_peer_that_saves_unnoticed(view) {
            // An existing snapshot will do, unless it leaves enough for a second shortcut.
            return Some(backlog.index_after(with_save_ms.max(total_ms - with_save_ms)));
        }
        let offered = self.sound_offers().map(|(_, id)| (id.index, worthwhile_ms(1)));
        let existing = offered.chain(self.sound_stored().map(|it| (it.id.index, worthwhile_ms(0))));
        let useful = existing.filter(|&(index, ms)| {
            total_ms >= ms && index >= backlog.index_after(ms).max(self.oldest_for_shortcut(view))
        });
        useful.map(|(index, _)| index).max()
    }

    /// The running shortcut is still possible, and the replay has not overtaken it.
    pub fn is_shortcut_useful(&self, view: &View) -> bool {
        self.shortcut.target() > Some(view.processed)
            && self.replay.lags
            && self.replay.backlog.is_some_and(|it| it.remaining_ms > self.load_ms())
            && self.allows_shortcut(view)
    }

    /// A snapshot for the running shortcut exists, or may result from a peer's save.
    pub fn has_source_for_shortcut(&self, view: &View) -> bool {
        let offered = self.sound_offers().map(|(_, id)| id.index).max();
        offered.max(self.sound_stored().map(|it| it.id.index)) >= self.shortcut_index(view)
            || self.sources.any(|its| its.saving.is_some() && !its.has_failed_save)
    }

    /// The stored snapshot suits the running shortcut, and no other replica's load comes first.
    pub fn may_load_for_shortcut(&self, view: &View) -> bool {
        let is_suitable = |(stored, lowest): (&Stored, LogIndex)| {
            stored.id.index >= lowest && stored.manifest.start.last_needed() <= view.applied
        };
        let comes_first = |(process, its): (ProcessId, &Advert)| {
            its.database == DatabaseState::Loading
                || its.replay.is_about_to_load && process < view.me
        };
        self.sound_stored().zip(self.shortcut_index(view)).is_some_and(is_suitable)
            && !self.receiver.is_active()
            && !self.catalog.is_verifying()
            && self.replay.hears_all_voters
            && !self.sources.all().any(comes_first)
    }
}
