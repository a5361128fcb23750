//! Routes events to the snapshot components. `poll.rs` starts their operations.

mod poll;
mod replay;

use raft::eraftpb::Entry;

use crate::ids::{Level, LogIndex, ProcessId, Time};
use crate::replica::config::{Limits, Timing};
use crate::replica::host::{DatabaseChange, Host};
use crate::replica::lineage::Lineage;
use crate::replica::log_start::LogStart;
use crate::replica::message::StateMessage;
use crate::replica::milestone::Milestone;
use crate::replica::output::{KeptState, Severity};
use crate::replica::timing::backoff::Cost;
use crate::types::payload;
use crate::types::snapshot::{
    DatabaseState, Draft, Epoch, Job, Manifest, RefusalKind, RequestState, SnapshotEvent,
    SnapshotId, SnapshotMessage,
};

use super::adoption::Adoption;
use super::backfill::Backfill;
use super::candidate::CandidateHold;
use super::catalog::Catalog;
use super::context::{Action, Actions, ReplayView, View};
use super::expected_size::Fit;
use super::loader::Loader;
use super::pacing::Pacer;
use super::policy::Policy;
use super::recovery::Recovery;
use super::relay::Relay;
use super::replay_mark::ReplayMark;
use super::request::Request;
use super::restart::Restart;
use super::saver::Saver;
use super::scheduler::Scheduler;
use super::shortcut::Shortcut;
use super::sources::Sources;
use super::transfer::entry_fetcher::EntryFetcher;
use super::transfer::receiver::Receiver;
use super::transfer::sender::Sender;

/// All snapshot state of one replica.
#[derive(Debug)]
pub struct Snapshots {
    timing: Timing,
    catalog: Catalog,
    sources: Sources,
    scheduler: Scheduler,
    saver: Saver,
    pacer: Pacer,
    sender: Sender,
    receiver: Receiver,
    relay: Relay,
    recovery: Recovery,
    restart: Option<Restart>,
    replay: ReplayView,
    mark: ReplayMark,
    shortcut: Shortcut,
    loader: Loader,
    /// The entries before the Raft log pass through memory, or with a data directory through the backfill.
    entry_fetcher: Option<EntryFetcher>,
    backfill: Backfill,
    adoption: Option<Adoption>,
    hold: CandidateHold,
    request: Request,
    /// The target of a leadership transfer that is being prepared.
    successor: Option<ProcessId>,
    advice_since: Option<Time>,
    /// See [`Policy::must_save_first`].
    is_last_database: bool,
    out: Actions,
}

impl Snapshots {
    /// `is_alone`: the shard has no other process.
    pub fn new(timing: &Timing, limits: &Limits, is_alone: bool) -> Self {
        Self {
            timing: timing.clone(),
            catalog: Catalog::default(),
            sources: Sources::default(),
            scheduler: Scheduler::new(timing, is_alone),
            saver: Saver::new(timing.pause_timeout_ms),
            pacer: Pacer::new(limits),
            sender: Sender::new(limits.state_bytes_per_s),
            receiver: Receiver::default(),
            relay: Relay::default(),
            recovery: Recovery::default(),
            restart: None,
            replay: ReplayView::default(),
            mark: ReplayMark::default(),
            shortcut: Shortcut::default(),
            loader: Loader::default(),
            entry_fetcher: None,
            backfill: Backfill::default(),
            adoption: None,
            hold: CandidateHold::default(),
            request: Request::default(),
            successor: None,
            advice_since: None,
            is_last_database: false,
            out: Actions::default(),
        }
    }

    /// Read-only access to the components, and to the decisions that depend on several of them.
    #[inline]
    pub fn policy<'a>(&'a self, host: &'a Host) -> Policy<'a> {
        Policy {
            database: host.database(),
            catalog: &self.catalog,
            sources: &self.sources,
            pause: host.pause(),
            saver: &self.saver,
            scheduler: &self.scheduler,
            pacer: &self.pacer,
            sender: &self.sender,
            receiver: &self.receiver,
            relay: &self.relay,
            recovery: &self.recovery,
            restart: self.restart.as_ref(),
            replay: &self.replay,
            mark: &self.mark,
            shortcut: &self.shortcut,
            loader: &self.loader,
            backfill: &self.backfill,
            adoption: self.adoption.as_ref(),
            hold: &self.hold,
            request: &self.request,
            is_last_database: self.is_last_database,
            has_successor: self.successor.is_some(),
        }
    }

    pub fn sources(&self) -> &Sources {
        &self.sources
    }

    pub fn next_action(&mut self) -> Option<Action> {
        self.out.pop()
    }

    // The host.

    pub fn lost_leadership(&mut self) {
        self.successor = None;
    }

    pub fn log_refused(&mut self, host: &mut Host, kind: RefusalKind, view: &View) {
        let was_diverged = host.database().state(false) == DatabaseState::Diverged;
        if host.log_refused(kind) {
            self.invalidate(host, view);
        }
        let is_news = !was_diverged && host.database().state(false) == DatabaseState::Diverged;
        if is_news && host.has_snapshots() && !view.is_retired {
            let remedy = host.database().remedy();
            let text = format!("the database has diverged because a log was refused; {remedy}");
            self.out.push(Action::Log(Severity::Warning, text));
        }
    }

    /// The size that the host expects its next snapshot to have.
    pub fn set_expected_bytes(&mut self, bytes: u64) {
        self.catalog.size_mut().declare(bytes);
    }

    pub fn set_fit(&mut self, fit: Fit) {
        self.saver.set_fit(fit);
    }

    /// Submitters are held, and the intake queues are empty.
    pub fn intakes_drained(&mut self) {
        self.adoption.iter_mut().for_each(Adoption::intakes_drained);
    }

    /// The host has executed a transaction, which spoils whatever relies on it standing idle.
    pub fn invalidate(&mut self, host: &mut Host, view: &View) {
        let (out, reason) = (&mut self.out, "the host submitted a log in the meantime");
        if let Some(text) = host.disturb_pause() {
            out.warn("pause violated", text);
        }
        self.adoption.iter_mut().for_each(|adoption| adoption.log_submitted(view));
        if self.saver.reads_database() {
            self.saver.fail(reason, view, out);
        }
        if self.loader.installing().is_some() {
            self.loader.fail(reason, Cost::None, view, out);
        }
    }

    // The store and the host's callbacks.

    pub fn found_on_disk(&mut self, state: &KeptState, lineage: &Lineage) {
        self.catalog.found(state, lineage);
        self.backfill.resume(lineage);
    }

    /// Delivery waits in the backlog until `restart` has chosen.
    pub fn begin_restart(&mut self, restart: Restart) {
        self.restart = Some(restart);
    }

    pub fn entry_applied(&mut self, entry: &Entry) {
        self.catalog.size_mut().entry_applied(payload::original_len(&entry.data));
        if let Some(restart) = &mut self.restart {
            restart.entry_applied(entry);
        }
    }

    pub fn handle_event(&mut self, host: &mut Host, event: SnapshotEvent, view: &View) {
        use SnapshotEvent::*;
        let out = &mut self.out;
        match event {
            Verified(job, manifest) if self.catalog.owns(job) => {
                self.catalog.verified(*manifest, view);
            }
            Stored(job, manifest) => self.stored(host, job, *manifest, view),
            Written(job, part, bytes) if self.receiver.owns(job) => {
                self.receiver.written(part, bytes, view, out);
            }
            Data(job, part, offset, bytes) => self.sender.data(job, part, offset, bytes, out),
            Progress(job, bytes) if self.saver.owns(job) => self.saver.set_progress(bytes, view),
            Progress(job, bytes) if self.loader.owns(job) => self.loader.set_progress(bytes),
            Delayed(job, ms) if self.saver.owns(job) => self.saver.set_delay(ms),
            GapStored(job, span) => self.backfill.stored(job, span, view),
            GapEntries(job, entries) => self.backfill.entries_read(job, entries, out),
            Returned(job) => {
                self.saver.returned(job, view, out);
                self.loader.returned(job, view, out);
            }
            Suspended(job) => self.workers_suspended(host, job, view),
            Finished(job) => self.saver.finished(job, view, out),
            Damaged(job, reason) if self.catalog.owns(job) => self.catalog.damaged(&reason, out),
            Damaged(job, reason) => {
                // The job may have read a snapshot that has been replaced since.
                self.catalog.verify();
                self.job_failed(job, &reason, view);
            }
            Failed(job, reason) => self.job_failed(job, &reason, view),
            Verified(..) | Written(..) | Progress(..) | Delayed(..) => {}
        }
    }

    /// A commit can overtake the cancellation of its job, so the catalog follows it in any case.
    fn stored(&mut self, host: &mut Host, job: Job, manifest: Manifest, view: &View) {
        let (id, is_saved) = (manifest.id(), self.saver.owns(job));
        let source = self.receiver.owns(job).then(|| self.receiver.stored(view, &mut self.out));
        self.catalog.replace(manifest, source.flatten().unwrap_or(view.me), view);
        if self.receiver.index().is_some_and(|index| index < id.index) {
            self.receiver.cancel("a newer snapshot has been stored", &mut self.out);
        }
        if is_saved {
            self.saver.stored(id.index, self.catalog.bytes(), view, &mut self.out);
        }
        match self.adoption.as_mut().filter(|it| is_saved && it.is_saving()) {
            Some(adoption) if adoption.is_logged() => adoption.saved(id, view),
            Some(_) => self.complete_adoption(host, id),
            None => {}
        }
    }

    /// This replica's database has become the shard's state.
    fn complete_adoption(&mut self, host: &mut Host, id: SnapshotId) {
        if self.adoption.take().is_some_and(|adoption| adoption.is_undisturbed()) {
            host.database_changed(DatabaseChange::Adopted(id));
        }
        self.recovery.set_base(id);
        self.request.complete(&self.catalog);
        let text = format!("adopted this database as the shard's state at entry {}", id.index);
        self.out.push(Action::Log(Severity::Warning, text));
        self.out.push(Action::Milestone(Milestone::Adopted));
    }

    fn job_failed(&mut self, job: Job, reason: &str, view: &View) {
        let out = &mut self.out;
        if self.catalog.owns(job) {
            self.catalog.verification_failed(reason, view, out);
        } else if self.saver.owns(job) {
            // If it ran out of space, the next attempt would only fill the disk again.
            let written = self.saver.advert().map_or(0, |it| it.bytes);
            if view.has_host_files && written > self.catalog.size().bytes() {
                self.catalog.size_mut().measured(written);
            }
            self.saver.fail(reason, view, out);
            self.request.fail(reason);
        } else if self.receiver.owns(job) {
            self.receiver.fail(reason, view, out);
            self.request.fail(reason);
        } else if self.loader.owns(job) {
            // The next attempt may ask for a new snapshot, which costs another replica a save.
            let save_ms = self.sources.all().map(|(_, its)| its.last_save_ms).max();
            self.loader.reject(reason, save_ms.unwrap_or(0), view, out);
        } else if self.backfill.owns(job) {
            self.backfill.failed(job, reason, view, out);
        } else if let Some(to) = self.sender.receiver_of(job) {
            self.sender.fail(to, reason, out);
        }
    }

    // Peers.

    /// Sets the connected members with which snapshots can be exchanged.
    pub fn set_peers(&mut self, peers: &[ProcessId], view: &View) {
        self.sources.set_peers(peers, view);
    }

    /// See [`Sources::set_outrun`]. Must be current while a leadership transfer is prepared.
    pub fn set_outrun_peers(&mut self, peers: Vec<ProcessId>) {
        self.sources.set_outrun(peers);
    }

    /// See [`Sources::set_stalled`]. `None` if this replica does not lead. A former leader keeps
    /// what it knew until it has chosen the snapshot for its reload.
    pub fn set_stalled_peers(&mut self, host: &Host, peers: Option<Vec<ProcessId>>) {
        if let Some(peers) = peers {
            self.sources.set_stalled(peers);
        } else if !host.database().is_leading() && !host.database().needs_reload() {
            self.sources.set_stalled(Vec::new());
            self.sources.set_outrun(Vec::new());
        }
    }

    pub fn peer_disconnected(&mut self, peer: ProcessId, view: &View) {
        self.sources.forget(peer);
        self.sender.stop(peer, &mut self.out);
        self.messages_lost(peer, "the connection was lost", view);
    }

    pub fn messages_lost(&mut self, peer: ProcessId, reason: &str, view: &View) {
        self.sender.fail(peer, reason, &mut self.out);
        if self.receiver.source() == Some(peer) {
            self.receiver.interrupt(reason, view, &mut self.out);
        }
    }

    pub fn handle_message(
        &mut self,
        host: &Host,
        from: ProcessId,
        message: SnapshotMessage,
        view: &View,
    ) {
        let out = &mut self.out;
        match message {
            SnapshotMessage::Advert(advert) => self.sources.record(from, advert, view),
            // Otherwise the request has crossed the advert of a snapshot that satisfies it.
            SnapshotMessage::Save(index, ability) if self.catalog.index() < Some(index) => {
                self.request_save(host, index, ability, view);
            }
            SnapshotMessage::Save(..) => {}
            SnapshotMessage::Fetch(number, id, offsets) => {
                let Some(stored) = self.catalog.held().filter(|it| it.id == id) else {
                    let reason = "it no longer has that snapshot".to_owned();
                    return out.send_step(from, number, StateMessage::Refused(reason));
                };
                out.send(view, from, SnapshotMessage::Manifest(number, stored.manifest.clone()));
                let offsets = offsets.into_iter().collect();
                self.sender.start((from, number), stored, &offsets, view, out);
            }
            SnapshotMessage::Manifest(number, manifest) => {
                self.receiver.manifest((from, number), manifest, view, out);
            }
            SnapshotMessage::Withdraw(number) => {
                self.sources.withdraw_candidate(from);
                if view.is_leader() {
                    out.send(
                        view,
                        from,
                        SnapshotMessage::Withdrawn(number, view.term, view.last_index),
                    );
                }
            }
            SnapshotMessage::Withdrawn(number, term, index) => {
                self.hold.confirmed(number, (term, index))
            }
            SnapshotMessage::FetchEntries(after) => {
                if after >= view.entries_after || !self.backfill.serve(from, after, out) {
                    out.push(Action::SendEntries(from, after));
                }
            }
        }
    }

    /// Takes the share of the flow controller's window that a transfer to this peer has.
    pub fn set_send_window(&mut self, to: ProcessId, bytes: usize) {
        self.sender.set_window(to, bytes as u64);
    }

    pub fn handle_step(&mut self, from: ProcessId, number: u64, step: StateMessage, view: &View) {
        let is_sending = self.sender.is_sending(from, number);
        match step {
            StateMessage::Taken(part, bytes) if is_sending => {
                self.sender.acknowledged(from, part, bytes, view);
            }
            StateMessage::Taken(..) => {}
            StateMessage::Over(_) if is_sending => self.sender.stop(from, &mut self.out),
            StateMessage::Over(_) => {}
            step => self.receiver.step((from, number), step, view, &mut self.out),
        }
    }

    pub fn handle_entries(&mut self, from: ProcessId, entries: Vec<Entry>, view: &View) {
        if let Some(fetcher) = &mut self.entry_fetcher {
            fetcher.receive(from, entries, view);
        } else {
            self.backfill.receive(from, entries, view);
        }
    }

    // The log.

    pub fn has_fetched_entries(&self) -> bool {
        self.entry_fetcher.as_ref().is_some_and(EntryFetcher::has_entries)
            || self.backfill.has_entries()
    }

    pub fn take_fetched_entries(&mut self, max_bytes: u64) -> Option<Vec<Entry>> {
        self.entry_fetcher
            .as_mut()
            .map_or_else(|| self.backfill.take(max_bytes), EntryFetcher::take)
    }

    /// Starts the pending save, which [`Policy::may_start_save`] has allowed.
    pub fn start_save(&mut self, host: &Host, mut start: LogStart, view: &View) {
        start.provenance = self.policy(host).provenance();
        start.origin = (start.level >= Level::ORIGINS).then(|| host.database().trust().origin());
        let partitions = host.database().partitions().to_vec();
        let (lineage, expected_bytes) = (view.lineage, self.catalog.bytes());
        let draft = Draft { lineage, start, partitions, expected_bytes, expected_id: None };
        self.receiver.cancel("this replica saves its own snapshot", &mut self.out);
        self.saver.start(draft, host.database().save_mode(), view, &mut self.out);
    }

    /// Delivery has stopped for good after the entry `seen_through`.
    pub fn database_dropped(&mut self, seen_through: LogIndex, reason: &str, view: &View) {
        self.recovery.database_dropped(seen_through);
        self.entry_fetcher = None;
        self.saver.cancel(reason, &mut self.out);
        if self.loader.is_replaying() {
            self.loader.fail(reason, Cost::None, view, &mut self.out);
        }
    }

    /// The entries that a save or a recovery needs fit neither in memory nor in the spill file.
    pub fn backlog_overflowed(&mut self, host: &Host, limit: &str, view: &View) {
        let reason = format!("the backlog of entries does not fit: {limit}");
        // Another attempt may stall the shard for this long, so attempts become rare.
        let cost = Cost::Overflow(self.timing.slow_member_ms, view.applied);
        let is_replay_stuck = view.cursor.is_some_and(|at| at < view.entries_after);
        if self.policy(host).recovery_target(view).is_some() || is_replay_stuck {
            self.receiver.abandon(&reason, view, &mut self.out);
            self.loader.fail(&reason, cost, view, &mut self.out);
        } else if self.saver.is_in_callbacks() {
            self.saver.fail_with_cost(&reason, cost, view, &mut self.out);
        } else {
            self.out.warn("backlog", reason);
        }
    }

    /// An entry or a log start says which snapshot was adopted last.
    pub fn enter_epoch(&mut self, host: &mut Host, epoch: Epoch, view: &View) {
        if epoch <= self.catalog.epoch() {
            return;
        }
        self.catalog.set_epoch(epoch);
        self.sources.set_epoch(epoch);
        if let Some(id) = epoch
            .adopted
            .filter(|&id| self.policy(host).adoption.and_then(Adoption::candidate) == Some(id))
        {
            self.complete_adoption(host, id);
        }
        if self.recovery.is_superseded(epoch) && !view.has_gap {
            let text = format!(
                "the database adopted at entry {} supersedes this one",
                epoch.first_index()
            );
            self.out.push(Action::Log(Severity::Warning, text));
            self.out.push(Action::DropDatabase);
        }
    }

    /// The stored snapshot belongs to another history.
    pub fn discard_foreign(&mut self) {
        let reason = "the stored snapshot contradicts the committed log";
        self.loader.cancel(reason, &mut self.out);
        self.catalog.discard(&mut self.out);
        self.out.push(Action::Log(Severity::Warning, format!("{reason}, and is discarded")));
    }

    /// A check has found a new difference, so the snapshot on its way here may be a wrong one.
    pub fn difference_found(&mut self, host: &Host, view: &View) {
        if !self.policy(host).expects_load(view) && self.policy(host).pending_adoption().is_none() {
            self.receiver.cancel("a check has found that the databases differ", &mut self.out);
        }
    }

    /// The host's own files reflect every adoption up to the entry `index`.
    pub fn trust_host_files(&mut self, index: LogIndex) {
        self.recovery.set_base(SnapshotId { index, ..SnapshotId::default() });
    }

    // Commands.

    /// Prepares a leadership transfer, or stops preparing one. Returns whether it may start.
    pub fn prepare_transfer(&mut self, host: &Host, to: Option<ProcessId>, view: &View) -> bool {
        self.successor = to;
        if to.is_some_and(|to| self.policy(host).is_last_source(to, view)) {
            self.recovery.reserve(view);
        }
        // A stuck host may never pause, and the shard serves nobody while it leads.
        let cannot_pause = view.is_stuck && host.pause().has_timed_out(view.now);
        to.is_some_and(|to| self.policy(host).is_successor_ready(to, view))
            && (host.is_ready_for_transfer() || cannot_pause)
    }

    /// Whether the shard has no other process.
    pub fn set_alone(&mut self, is_alone: bool) {
        self.scheduler.set_alone(is_alone);
    }

    /// A leadership transfer or an adoption can continue once the host is paused.
    pub fn requests_pause(&self, host: &Host, view: &View) -> bool {
        self.adoption.as_ref().is_some_and(Adoption::resolves_difference)
            || self.successor.is_some_and(|to| self.policy(host).is_successor_ready(to, view))
    }

    /// The target of a leadership transfer that is being prepared.
    pub fn successor(&self) -> Option<ProcessId> {
        self.successor
    }

    /// A backup has read the entries after `after`, and may need more to complete the snapshot.
    pub fn backup_continues(&mut self, after: LogIndex, view: &View) {
        if after < self.catalog.complete_at() {
            self.catalog.mark_used(view);
        }
    }

    /// Starts a command that [`Policy::check_request`] has allowed.
    pub fn request_snapshot(&mut self, host: &Host, adopt: bool, view: &View) {
        if adopt && view.check.has_difference && !self.policy(host).is_free(view) {
            // Replicas in doubt save for themselves, and under load may never be idle otherwise.
            self.request.start(None, view);
            return self.request.defer(view);
        } else if adopt && view.check.has_difference {
            self.adoption = Some(Adoption::after_difference(view));
        } else if adopt {
            self.adoption = Some(Adoption::by_operator(view));
        } else if *self.request.state() == RequestState::Running {
            return self.request.extend(view);
        } else if self.catalog.index() >= Some(view.applied) {
            self.catalog.verify();
        }
        self.request.start((!adopt).then_some(view.applied), view);
    }

    /// This replica is the only member of a new lineage, whose log ends at `inherited`.
    pub fn forced_new_cluster(&mut self, host: &Host, inherited: LogIndex, view: &View) {
        let reason = "the shard continues from this replica";
        self.receiver.cancel(reason, &mut self.out);
        // Its snapshot would name the old lineage, and depend on entries of the new one.
        self.saver.cancel_scan(reason, &mut self.out);
        if self.catalog.held().is_some_and(|held| held.manifest.start.last_needed() > inherited) {
            self.catalog.discard(&mut self.out);
        }
        let others_need_a_snapshot =
            view.entries_after > LogIndex(0) || self.catalog.epoch() != Epoch::default();
        if others_need_a_snapshot && host.has_snapshots() && !host.can_save_as_leader() {
            self.catalog.verify();
            self.adoption = Some(Adoption::after_force_new_cluster(view));
        }
    }
}
