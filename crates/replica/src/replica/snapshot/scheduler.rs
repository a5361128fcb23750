//! Chooses the replica that saves the next snapshot.
//!
//! The choice follows from the adverts, so a new leader continues where the last one stopped, and
//! a lost request is simply repeated.

use std::collections::BTreeMap;

use crate::ids::{LogIndex, ProcessId, Time};
use crate::replica::config::Timing;
use crate::types::snapshot::{Advert, DatabaseState, Need, SaveAbility, SaveProgress};

use super::context::View;

/// A save without progress for this long, or twice as long as the last one took, gets a substitute.
/// It is not cancelled: a C++ host shows no progress until its callback returns.
pub const STALLED_SAVE_MS: u64 = 25_000;
/// A stalled follower is given this many times longer before the leader is paused instead.
pub const STALLS_BEFORE_FALLBACK: u64 = 10;
/// Nor does the leader stop serving while a follower's save has been silent for less than this.
const SILENT_SAVE_MS: u64 = 600_000;
/// The time for a request to show in the chosen replica's advert, besides two round trips.
const ANSWER_MS: u64 = 200;
/// The time for the adverts of all connected replicas to arrive.
pub const SETTLE_MS: u64 = 1_000;
/// The longest rest between two saves for compaction, in which a leadership transfer can start.
const REST_MS_MAX: u64 = 2_000;

pub fn answer_ms(view: &View) -> u64 {
    ANSWER_MS + 2 * view.round_trip_ms
}

/// What the scheduler knows about the shard.
#[derive(Default)]
pub struct Shard<'a> {
    /// The adverts of the connected replicas, including this one.
    pub adverts: &'a [(ProcessId, Advert)],
    /// The host gets no logs during a save.
    pub saves_block: bool,
    /// The operator has asked this replica for a snapshot.
    pub is_requested: bool,
}

/// How far a replica has got with a save, and with the replay after a save or a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Work {
    save: Option<SaveProgress>,
    backlog_after: Option<LogIndex>,
    is_rebuild: bool,
    /// Its last save has failed.
    is_retry: bool,
}

/// Starts one save at a time.
#[derive(Debug)]
pub struct Scheduler {
    /// How long an urgent need, and a need for compaction, wait for a better source to return.
    urgent_wait_ms: u64,
    relaxed_wait_ms: u64,
    is_alone: bool,
    requested: BTreeMap<ProcessId, Time>,
    /// The replica whose advert does not show the requested save yet, and since when.
    unanswered: Option<(ProcessId, Time)>,
    /// The last progress of each busy replica, and when it was first seen.
    busy: BTreeMap<ProcessId, (Work, Time)>,
    /// The longest of the replicas' last saves.
    longest_save_ms: u64,
    /// The last time that a replica was saving or replaying.
    last_work: Time,
    /// Since when a replica has been loading, or replaying after a load, without any save.
    rebuilding_since: Option<Time>,
    /// Since when a snapshot has been needed and no clean replica could save it.
    starved_since: Option<Time>,
}

impl Scheduler {
    /// `is_alone`: the shard has no other process.
    pub fn new(timing: &Timing, is_alone: bool) -> Self {
        Self {
            urgent_wait_ms: timing.slow_member_ms.max(SETTLE_MS),
            relaxed_wait_ms: timing.absent_ms.max(SETTLE_MS),
            is_alone,
            requested: BTreeMap::new(),
            unanswered: None,
            busy: BTreeMap::new(),
            longest_save_ms: 0,
            last_work: Time(0),
            rebuilding_since: None,
            starved_since: None,
        }
    }

    pub fn set_alone(&mut self, is_alone: bool) {
        self.is_alone = is_alone;
    }

    /// Whether `process` has been asked to save so recently that its advert cannot show that yet.
    pub fn awaits_answer(&self, process: ProcessId, view: &View) -> bool {
        self.unanswered.is_some_and(|(it, at)| it == process && view.ms_since(at) < answer_ms(view))
    }

    /// Some replica is saving at `index` or later, and has not stalled.
    pub fn expects_snapshot(&self, index: LogIndex, now: Time) -> bool {
        self.running_saves(index, now).next().is_some()
    }

    /// Another replica is saving, and its save has neither stalled nor followed a failed one.
    pub fn can_rely_on_peer(&self, view: &View) -> bool {
        self.running_saves(LogIndex(0), view.now).any(|(it, work)| it != view.me && !work.is_retry)
    }

    fn running_saves(&self, index: LogIndex, now: Time) -> impl Iterator<Item = (ProcessId, Work)> {
        self.busy.iter().filter_map(move |(&process, &(work, since))| {
            let is_running = work.save.and_then(|it| it.index) >= Some(index)
                && now.millis_since(since) < self.patience_ms();
            is_running.then_some((process, work))
        })
    }

    fn patience_ms(&self) -> u64 {
        STALLED_SAVE_MS.max(self.longest_save_ms.saturating_mul(2))
    }

    /// Returns the replica that should save now, and the ability that it must still have.
    pub fn poll(
        &mut self,
        needs: impl Iterator<Item = Need>,
        shard: &Shard<'_>,
        view: &View,
    ) -> Option<(ProcessId, SaveAbility)> {
        self.watch_busy_replicas(shard, view);
        let adverts = || shard.adverts.iter().map(|(_, advert)| advert);
        let newest = adverts().filter_map(|advert| advert.snapshot).map(|id| id.index).max();
        let unmet = needs.filter(|need| Some(need.index) > newest && need.index <= view.applied);
        let was_starved_since = self.starved_since.take();
        let starved_since = was_starved_since.unwrap_or(view.now);
        let is_urgent = unmet.map(|need| need.is_urgent).max()?;
        // The retries of a replica whose saves fail must not postpone the fallback for ever.
        let is_promising = |it: &Advert| {
            !it.has_failed_save && matches!(it.ability, SaveAbility::Now | SaveAbility::Later)
        };
        if adverts().any(|it| it.has_failed_save) && !adverts().any(is_promising) {
            self.starved_since = Some(starved_since);
        }

        let patience_ms = self.patience_ms();
        let is_recent = |since: Time, limit_ms: u64| view.ms_since(since) < limit_ms;
        // Compaction also waits for the replay, so that one follower is always ready to lead.
        // Not for a long rebuild, or the next one would begin with an even older snapshot. Every
        // rebuild is too long while the writers wait for space.
        let is_rebuild_long = view.is_short_of_space
            || self.rebuilding_since.is_some_and(|at| !is_recent(at, patience_ms));
        // Nor do they wait for a replica whose last save has failed, because the next may hang.
        let skips_retries = view.is_short_of_space
            && adverts().any(|it| it.ability == SaveAbility::Now && !it.has_failed_save);
        let blocks = |&(work, since): &(Work, Time)| {
            let is_awaited = !(is_urgent || work.is_rebuild && is_rebuild_long);
            (work.save.is_some() || work.backlog_after.is_some() && is_awaited)
                && is_recent(since, patience_ms)
                && !(skips_retries && work.is_retry)
        };
        if self.busy.values().any(blocks) {
            self.last_work = view.now;
            return None;
        }
        // A request that starts no save does not restart the wait.
        if self.requested.values().any(|&at| is_recent(at, answer_ms(view))) {
            self.starved_since = self.starved_since.or(was_starved_since);
            return None;
        }
        let may_rest = !is_urgent && !view.is_short_of_space;
        if may_rest && is_recent(self.last_work, self.longest_save_ms.min(REST_MS_MAX))
            || view.is_transferring
        {
            return None;
        }
        let fallback_ms = patience_ms.saturating_mul(STALLS_BEFORE_FALLBACK);
        let is_running = |&(work, since): &(Work, Time)| {
            work.save.is_some_and(|it| it.index.is_some())
                && is_recent(since, fallback_ms.max(SILENT_SAVE_MS))
        };
        let is_pressed = shard.is_requested || view.is_short_of_space || view.is_nearly_full;
        let spares_leader = !is_pressed && self.busy.values().any(is_running);
        let is_passed_over = |(process, advert): &(ProcessId, Advert)| {
            spares_leader && shard.saves_block && view.leader == Some(*process)
                || skips_retries && advert.has_failed_save
        };
        let savers: Vec<_> =
            shard.adverts.iter().copied().filter(|it| !is_passed_over(it)).collect();
        if let Some(choice) = self.choose(SaveAbility::Now, &savers, view) {
            return Some(choice);
        }
        if spares_leader || self.busy.values().any(|&(_, since)| is_recent(since, fallback_ms)) {
            return None;
        }

        self.starved_since = Some(starved_since);
        let pause_after_ms = match () {
            _ if self.is_alone => 0,
            _ if is_urgent => SETTLE_MS,
            _ => self.urgent_wait_ms,
        };
        let last_resort_after_ms =
            if is_urgent { self.urgent_wait_ms } else { self.relaxed_wait_ms };
        [(SaveAbility::WithPause, pause_after_ms), (SaveAbility::LastResort, last_resort_after_ms)]
            .into_iter()
            .filter(|&(_, after_ms)| !is_recent(starved_since, after_ms))
            .find_map(|(ability, _)| self.choose(ability, shard.adverts, view))
    }

    /// After [`Scheduler::poll`]: chooses one of `savers` for a snapshot that nothing depends on. Such
    /// a save has no fallback, and never runs beside another.
    pub fn choose_if_idle(
        &mut self,
        savers: &[(ProcessId, Advert)],
        view: &View,
    ) -> Option<ProcessId> {
        if view.is_transferring
            || self.busy.values().any(|(work, _)| work.save.is_some())
            || self.requested.values().any(|&at| view.ms_since(at) < answer_ms(view))
        {
            return None;
        }
        self.choose(SaveAbility::Now, savers, view).map(|(process, _)| process)
    }

    fn watch_busy_replicas(&mut self, shard: &Shard<'_>, view: &View) {
        let before = std::mem::take(&mut self.busy);
        self.longest_save_ms = shard.adverts.iter().map(|it| it.1.last_save_ms).max().unwrap_or(0);
        for (process, advert) in shard.adverts {
            if advert.saving.is_some() || advert.ability == SaveAbility::Later {
                let work = Work {
                    save: advert.saving,
                    backlog_after: advert.backlog_after,
                    is_rebuild: advert.database == DatabaseState::Loading,
                    is_retry: advert.has_failed_save,
                };
                let unchanged = before.get(process).filter(|(old, _)| *old == work);
                self.busy.insert(*process, unchanged.copied().unwrap_or((work, view.now)));
            }
        }
        self.unanswered.take_if(|(process, _)| self.busy.contains_key(process));
        let work = || self.busy.values().map(|(work, _)| work);
        let is_rebuilding = work().any(|it| it.is_rebuild) && work().all(|it| it.save.is_none());
        self.rebuilding_since = self.rebuilding_since.or(Some(view.now)).filter(|_| is_rebuilding);
    }

    /// Followers take turns, and the leader comes last.
    fn choose(
        &mut self,
        ability: SaveAbility,
        adverts: &[(ProcessId, Advert)],
        view: &View,
    ) -> Option<(ProcessId, SaveAbility)> {
        let able = adverts.iter().filter(|(_, advert)| advert.ability == ability);
        let process = able
            .map(|&(process, _)| process)
            .min_by_key(|process| (Some(*process) == view.leader, self.requested.get(process)))?;
        self.requested.insert(process, view.now);
        // Requests that it keeps ignoring must not hold up a leadership transfer for ever.
        self.unanswered =
            self.unanswered.filter(|it| it.0 == process).or(Some((process, view.now)));
        Some((process, ability))
    }
}
