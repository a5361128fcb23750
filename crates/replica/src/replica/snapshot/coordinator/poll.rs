//! Starts and ends the operations of the snapshot components, in each turn.

use crate::ids::LogIndex;
use crate::replica::host::{DatabaseChange, Host};
use crate::replica::milestone::Milestone;
use crate::replica::output::Severity;
use crate::replica::snapshot::adoption::{Adoption, Step};
use crate::replica::snapshot::backfill::Demand;
use crate::replica::snapshot::context::{Action, View};
use crate::replica::snapshot::restart::Choice;
use crate::replica::snapshot::saver::Basis;
use crate::replica::snapshot::scheduler::Shard;
use crate::replica::snapshot::sources::{can_save, can_save_reliably};
use crate::replica::snapshot::status;
use crate::replica::snapshot::transfer::entry_fetcher::EntryFetcher;
use crate::replica::timing::backoff::Cost;
use crate::types::snapshot::{Need, Pace, SaveAbility, SnapshotMessage};

use super::Snapshots;

/// A database is given up for a snapshot only if that was verified this recently.
pub(super) const RELOAD_VERIFIED_MS: u64 = 1_000;
/// A snapshot that compaction does not depend on is kept this long after its last use.
const UNUSED_MS: u64 = 30_000;
const ADVICE_MS: u64 = 5_000;

impl Snapshots {
    /// Starts and times out operations. Called after every input and on every tick.
    pub fn poll(&mut self, host: &mut Host, view: &View) {
        self.update_last_database(host, view);
        self.poll_restart(host, view);
        self.pacer.poll(self.policy(host).leeway(view), &self.sources, view);
        if view.is_retired {
            self.retire();
        } else if host.has_snapshots() {
            self.poll_candidate(host, view);
            self.poll_adoption(host, view);
            self.poll_load(host, view);
            self.poll_replay_mark(host, view);
            self.poll_fetch(host, view);
            self.poll_catalog(host, view);
            self.poll_scheduler(host, view);
            self.poll_saver(host, view);
            self.request.poll(&self.catalog, self.policy(host).has_saver(view), view);
            self.poll_advice(host, view);
        }
        self.poll_shortcut(host, view);
        self.successor.take_if(|_| !view.is_leader() || view.is_retired);
        self.set_paces(view);
        self.sender.poll(view, &mut self.out);
    }

    fn set_paces(&mut self, view: &View) {
        let rate =
            |writer, index, progress| self.pacer.rate(writer, index, progress, &self.sources);
        // A peer without an advert may be waiting for its database.
        self.sender.set_paces(|to, index, sent| self.sources.get(to).and(rate(to, index, sent)));
        let (job, rate) = if let Some((job, index, saved)) = self.saver.estimate() {
            (job, rate(view.me, index, saved).filter(|_| self.saver.may_be_paced()))
        } else if let Some(((job, index), fetched)) =
            self.receiver.draft().zip(self.receiver.advert())
        {
            (job, rate(view.me, index, fetched))
        } else {
            return;
        };
        let pace = rate.map(|bytes_per_s| Pace { bytes_per_s, is_scan: self.saver.is_scanning() });
        self.pacer.pace_draft(job, pace, &mut self.out);
    }

    /// Tells the peers what has changed. The view must reflect the actions of the last poll.
    pub fn advertise(&mut self, host: &Host, view: &View) {
        if host.uses_backlog() {
            self.sources.advertise(self.policy(host).advert(view), view, &mut self.out);
        }
    }

    fn update_last_database(&mut self, host: &Host, view: &View) {
        if self.is_last_database && view.is_leader() && self.saver.is_stalled(view.now) {
            self.saver.fail(
                "it makes no progress, and the shard waits for it",
                view,
                &mut self.out,
            );
        }
        self.is_last_database = self.policy(host).must_save_first(view);
    }

    /// Logs advice that outlasts the transient states around elections and restarts.
    fn poll_advice(&mut self, host: &Host, view: &View) {
        let since = self.advice_since.take().unwrap_or(view.now);
        if let Some(advice) = status::advice(self.policy(host), view) {
            self.advice_since = Some(since);
            if view.ms_since(since) >= ADVICE_MS {
                self.out.warn("advice", advice.to_owned());
            }
        }
    }

    pub(super) fn retire(&mut self) {
        let reason = "this process is leaving the shard";
        self.saver.cancel(reason, &mut self.out);
        self.receiver.cancel(reason, &mut self.out);
        self.loader.cancel(reason, &mut self.out);
        self.request.fail(reason);
        self.adoption = None;
    }

    fn poll_candidate(&mut self, host: &Host, view: &View) {
        let nominee = self.policy(host).nominee();
        if !self.policy(host).holds_candidate() {
            self.catalog.set_nominee(nominee);
        }
        if !self.saver.is_idle() || self.receiver.is_active() {
            self.hold.note_replacement();
        }
        let offered = self.policy(host).pending_adoption();
        self.hold.poll(self.catalog.candidate(), offered, view, &mut self.out);
        if nominee.is_some() && self.adoption.is_none() {
            self.saver.cancel("another database is being adopted", &mut self.out);
        }
    }

    fn poll_adoption(&mut self, host: &Host, view: &View) {
        let save_failure = self.saver.take_failure();
        let is_free = self.policy(host).is_free(view);
        if is_free && self.request.resume() {
            match self.policy(host).check_request(true, view) {
                Ok(()) => self.request_snapshot(host, true, view),
                Err(reason) => self.request.fail(reason),
            }
        }
        // A peer offers the candidate as its snapshot once it has applied the adoption, which this
        // replica may not have done yet.
        let is_committed = |id| self.sources.any(|advert| advert.snapshot == Some(id));
        let is_obsolete = self
            .adoption
            .as_ref()
            .and_then(Adoption::candidate)
            .is_some_and(|id| !is_committed(id))
            && self.policy(host).has_clean_peer(view);
        let Some(adoption) = &mut self.adoption else { return };
        // Neither of two adopters would store the other's snapshot, so one must give way.
        let gives_way = self.sources.adopter().is_some_and(|(rival, _)| {
            adoption.is_logged() && (adoption.candidate().is_none() || rival < view.me)
        });
        if !self.sender.is_idle() {
            adoption.note_transfer(view);
        }
        let failure =
            match adoption.poll(host.database(), &self.catalog, host.pause(), is_free, view) {
                _ if gives_way => Some("another database is being adopted".to_owned()),
                Step::Wait if is_obsolete && !adoption.resolves_difference() => {
                    Some("a clean database or a usable snapshot has returned".to_owned())
                }
                Step::Wait => save_failure.filter(|_| adoption.is_saving()),
                Step::Save => return self.saver.request(view.applied, Basis::Adoption, view),
                Step::Unnecessary => return self.adoption = None,
                Step::Fail(reason) => Some(reason.to_owned()),
            };
        if let Some(reason) = failure {
            self.adoption = None;
            self.request.fail(&reason);
            let text = format!(
                "cannot adopt this database: {reason}; see `mako-raft status`, and run \
                 `mako-raft snapshot --adopt`"
            );
            self.out.push(Action::Log(Severity::Warning, text));
        }
    }

    fn poll_restart(&mut self, host: &Host, view: &View) {
        let Some(choice) = self.policy(host).restart_choice(view) else { return };
        self.restart = None;
        if let Some(stored) = self.catalog.current()
            && choice == Choice::Load
        {
            self.out.push(Action::Milestone(Milestone::ReplaySkipped));
            self.loader.start(stored, host.database().partitions(), view, &mut self.out);
        }
    }

    fn poll_load(&mut self, host: &mut Host, view: &View) {
        if view.is_stuck && self.loader.is_draining() {
            self.loader.cancel("a log callback does not return", &mut self.out);
        }
        if self.policy(host).is_load_futile(view) {
            let reason = "no replica has the entries after it any more";
            self.loader.cancel(reason, &mut self.out);
            self.out.info(format!("the snapshot is not loaded, because {reason}"));
        }
        if self.policy(host).is_load_held_up_by_fetch(view) {
            self.receiver.cancel("the entries that it needs do not arrive", &mut self.out);
        }
        self.recovery.note_time(view);
        // A database in doubt is never given up while it leads.
        let has_replacement = self.policy(host).doubt().has_replacement() && !view.is_leader();
        host.database_changed(DatabaseChange::Replacement(has_replacement));
        if self.policy(host).may_start_load(view) {
            if !view.has_gap && self.catalog.ms_since_verified(view) > RELOAD_VERIFIED_MS {
                self.catalog.verify();
            } else if let Some(stored) = self.catalog.current() {
                self.loader.start(stored, host.database().partitions(), view, &mut self.out);
            }
        }
        if self
            .loader
            .installing()
            .and(self.loader.snapshot())
            .is_some_and(|id| !self.catalog.epoch().includes(id))
        {
            self.loader.cancel("an adopted snapshot supersedes it", &mut self.out);
        }
        if let Some((id, start)) = self.loader.poll(view, &mut self.out) {
            host.database_changed(DatabaseChange::Loaded(id, &start));
            self.recovery.set_base(id);
        }
        if self.recovery.base().is_some_and(|base| self.catalog.epoch().adopted == Some(base)) {
            host.database_changed(DatabaseChange::BaseAdopted);
        }
        let savers = self.sources.reliable().filter(|(_, advert)| can_save(advert)).count();
        if savers > 1 || !(host.database().is_leading() || host.database().needs_reload()) {
            self.recovery.cancel_reservation();
        }
        self.recovery.set_waiting(self.policy(host).awaits_save(view), view);

        if !self.poll_entries(view) && self.loader.is_active() {
            let reason = "the entries after the snapshot are not available";
            self.loader.fail(reason, Cost::None, view, &mut self.out);
            self.backfill.stop_fetching();
            self.recovery.entries_failed(view);
        }
    }

    /// Gets the entries between the snapshot and the Raft log. Returns false if they cannot be had.
    fn poll_entries(&mut self, view: &View) -> bool {
        if view.is_durable {
            let needed_after = view.cursor.or(self.loader.installing());
            let demand = Demand { stored: self.catalog.index(), needed_after };
            return self.backfill.poll(demand, &self.sources, view, &mut self.out);
        }
        let Some(cursor) = view.cursor.filter(|&cursor| cursor < view.entries_after) else {
            self.entry_fetcher = None;
            return true;
        };
        let fetcher = self.entry_fetcher.get_or_insert_with(|| EntryFetcher::new(cursor, view));
        fetcher.poll(&self.sources, view, &mut self.out)
    }

    fn poll_fetch(&mut self, host: &Host, view: &View) {
        self.receiver.poll(view, &mut self.out);
        if self.policy(host).has_better_source(view) {
            self.receiver.cancel("another replica has the same snapshot", &mut self.out);
        }
        self.relay.poll(&self.sources, self.catalog.index(), view);
        let policy = self.policy(host);
        let next = policy.next_fetch(view).or_else(|| policy.replay_fetch(view));
        // An interrupted draft would expire while it waits.
        let index = next.filter(|_| !self.receiver.has_data()).map(|(_, id)| id.index);
        let awaits_turn = self.pacer.awaits_turn(index, &self.sources, view);
        if let Some((from, wanted)) = next
            && !awaits_turn
        {
            self.receiver.fetch(from, wanted, view, &mut self.out);
        }
    }

    fn poll_catalog(&mut self, host: &Host, view: &View) {
        if !self.sender.is_idle()
            || self.loader.is_active()
            || self.policy(host).pending_adoption().is_some()
            || self.policy(host).holds_candidate()
        {
            self.catalog.mark_used(view);
        }
        let is_useful = view.compacts_by_snapshot
            || view.is_durable && self.policy(host).has_restart_point(view)
            || self.catalog.is_usable(view);
        let is_spare = view.is_snapshot_spare
            && !(view.has_gap || view.is_checking || view.check.has_difference);
        let is_obsolete = (is_spare || !is_useful) && self.catalog.ms_since_used(view) >= UNUSED_MS;

        // With a commit under way, the store would discard the new snapshot instead.
        let is_writing = !self.saver.is_idle() || self.receiver.is_active();
        if self.catalog.held().is_some() && is_obsolete && !is_writing {
            self.catalog.discard(&mut self.out);
            if view.has_host_files {
                self.backfill.remove(&mut self.out);
            }
        }
        self.catalog.poll(view, &mut self.out);
    }

    fn poll_scheduler(&mut self, host: &Host, view: &View) {
        let (adverts, mut needs) = self.policy(host).schedule_input(self.successor, view);
        let is_trial =
            needs.is_empty() && view.is_leader() && self.policy(host).needs_trial_save(view);
        needs.extend(is_trial.then_some(Need { index: view.applied, is_urgent: false }));
        let shard = Shard {
            adverts: &adverts,
            saves_block: self.replay.saves_block,
            is_requested: self.request.need().is_some(),
        };
        // A save would replace the candidate of an adoption.
        let adoption = self.policy(host).pending_adoption();
        let is_transferring = view.is_transferring || host.is_pausing() || adoption.is_some();
        let view = &View { is_transferring, ..*view };
        match self.scheduler.poll(needs.into_iter(), &shard, view) {
            // A trial save does not justify pausing the leader.
            Some((_, ability)) if is_trial && ability != SaveAbility::Now => {}
            Some((to, ability)) if to == view.me => {
                self.request_save(host, view.applied, ability, view)
            }
            Some((to, ability)) => {
                self.out.send(view, to, SnapshotMessage::Save(view.applied, ability));
            }
            None => self.schedule_replay_save(host, &adverts, view),
        }
        if let Some((index, ability)) = self.policy(host).own_save(view)
            && !is_transferring
        {
            self.request_save(host, index, ability, view);
        }
        for (_, advert) in adverts.iter().filter(|_| view.is_leader()) {
            if advert.saving.is_some_and(|save| save.index.is_none()) {
                self.out.push(Action::CloseOpenLogs);
            }
        }
        if let Some(id) = adoption
            && view.is_leader()
        {
            let holders =
                adverts.iter().filter(|(_, its)| its.candidate.is_some_and(|it| it.id == id));
            self.out
                .push(Action::ProposeAdoption(id, holders.map(|&(process, _)| process).collect()));
        }
    }

    pub(super) fn request_save(
        &mut self,
        host: &Host,
        index: LogIndex,
        at_least: SaveAbility,
        view: &View,
    ) {
        let basis = match self.policy(host).ability(view) {
            ability if ability < at_least => return,
            SaveAbility::Now => Basis::Clean,
            SaveAbility::WithPause => Basis::Paused,
            SaveAbility::LastResort => Basis::LastResort,
            SaveAbility::Later | SaveAbility::Unable => return,
        };
        self.saver.request(index, basis, view);
    }

    fn poll_saver(&mut self, host: &Host, view: &View) {
        let has_substitute = self.sources.any(|advert| advert.ability == SaveAbility::Now);
        if view.is_stuck && !view.workers_are_idle && has_substitute {
            self.saver.fail("a log callback does not return", view, &mut self.out);
        }
        if self.saver.pending().is_some() && !self.policy(host).is_save_justified(view) {
            self.saver.cancel("the state of the database has changed", &mut self.out);
        }
        if let Some(reason) = self.policy(host).objection_to_scan(view) {
            self.saver.cancel_scan(reason, &mut self.out);
        }
        if let Some(at) = host.pause().restarted_at() {
            self.saver.pause_restarted(at);
        }
        let newest_elsewhere = self.sources.newest();
        // If the only source lags for good, its snapshots still let the others compact.
        let is_newest = Some(view.applied) > newest_elsewhere.max(self.catalog.index());
        let is_only_source = is_newest && !self.sources.any(can_save_reliably);
        if is_only_source && self.saver.has_waited_in_vain(view)
            || self.policy(host).must_free_own_disk(view)
        {
            self.saver.lower_target(view);
        }
        self.saver.poll(newest_elsewhere, view, &mut self.out);
    }
}
