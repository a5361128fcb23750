//! Routes events to the host's components, and makes the decisions that depend on several of them.

use std::sync::Arc;

use super::context::{Action, AdoptionClaim, View};
use super::database::{Database, DatabaseChange};
use super::gate::{Conditions, RaftView, SubmissionGate};
use super::held_logs::{self, Overflow};
use super::impediments::Impediments;
use super::notifier::{Changes, Directive, HostReport};
use super::pause::{Demand, Pause};
use super::stop::{self, Retirement, Stop, Stops};
use super::tenure::Tenures;
use super::undo::{self, Undo};
use crate::ids::{Level, LogIndex, PartitionId, ProcessId, Term, Time};
use crate::replica::cluster;
use crate::replica::config::ReplicaConfig;
use crate::replica::log_start::Timestamps;
use crate::replica::logs::dispatcher::{Dispatcher, Release};
use crate::replica::logs::outbox::Outbox;
use crate::replica::node::Node;
use crate::replica::output::{Event, Leadership, Severity};
use crate::replica::payload::Chunk;
use crate::types::cluster::ClusterEpoch;
use crate::types::snapshot::{HostProfile, OnStepDown, RefusalKind, TimestampLimits};

/// What the replica knows about its host. An input with a [`View`], or with the finding of a check,
/// may add actions, which the caller must get from [`Host::take_actions`] at once.
#[derive(Debug, Default)]
pub struct Host {
    database: Database,
    gate: SubmissionGate,
    pause: Pause,
    tenures: Tenures,
    stops: Stops,
    /// When a host with an undo callback last stepped down, or its cluster last opened an epoch. It
    /// may be announced again in that term.
    stepped_down_at: Option<Time>,
    /// The cluster epoch of this leadership, unless the other shards do not execute it yet.
    epoch: Option<u64>,
    /// The last cluster epoch for whose seal the host was to pause.
    sealing: Option<u64>,
    changes: Changes,
    is_first_leader: bool,
    /// What the notifier has been told.
    directive: Directive,
    out: Vec<Action>,
}

impl Host {
    pub fn new(config: &ReplicaConfig) -> Self {
        Self {
            database: Database::new(config.run),
            gate: SubmissionGate::new(config.designated == Some(config.me)),
            pause: Pause::new(config.timing.pause_timeout_ms),
            epoch: Some(0),
            ..Self::default()
        }
    }

    pub fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.out)
    }

    pub fn has_actions(&self) -> bool {
        !self.out.is_empty()
    }

    /// Read-only, for the contexts of the components that save, load or judge the database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    pub fn pause(&self) -> &Pause {
        &self.pause
    }

    /// Panics if the state of the host contradicts that of its database, at the end of a turn.
    pub fn validate(&self, view: View) {
        let (database, is_announced) = (&self.database, self.gate.is_announced());
        assert_eq!((database.is_leading(), self.changes.leads()), (is_announced, is_announced));
        assert!(!self.has_new_directive() && self.out.is_empty());
        assert!(
            database.uses_watermark()
                || !self.tenures.is_current() && !self.pause.awaits_clean_stop()
        );
        self.tenures.validate(self.changes, view.dispatcher.committed());
        if is_announced && !self.gate.is_deposed() {
            assert!(view.shard.has_database, "a host leads without a database");
            assert!(!database.must_not_execute(), "a host leads after a loss");
        }
        if database.undo().running().is_some() {
            assert!(
                !is_announced && !view.claims.is_saving,
                "the database is in use during an undo"
            );
        }
        if is_announced && view.claims.is_saving && database.uses_watermark() {
            assert!(self.pause.is_active(), "the host executes during a save");
        }
        assert!(self.overflow(&view, || false) != Some(Overflow::DropTransactions));
    }

    // What the host has declared.

    pub fn set_profile(&mut self, profile: HostProfile) {
        self.database.set_host(profile);
    }

    pub fn uses_watermark(&self) -> bool {
        self.database.uses_watermark()
    }

    pub fn has_snapshots(&self) -> bool {
        self.database.has_snapshots()
    }

    pub fn has_digest(&self) -> bool {
        self.database.has_digest()
    }

    pub fn uses_backlog(&self) -> bool {
        self.database.uses_backlog()
    }

    pub fn format(&self) -> u32 {
        self.database.format()
    }

    pub fn timestamp_limits(&self) -> Option<TimestampLimits> {
        self.database.timestamp_limits()
    }

    // Leadership.

    /// The host has been announced as leader, and has not stepped down since.
    pub fn is_announced(&self) -> bool {
        self.gate.is_announced()
    }

    /// The same, although Raft knows no leader.
    pub fn is_suspended(&self) -> bool {
        self.gate.is_suspended()
    }

    /// The host has asked for leadership, so its logs are kept for a while.
    pub fn seek_leadership(&mut self, now: Time) {
        self.gate.seek(now);
    }

    /// This member has become the Raft leader of a new term.
    pub fn elected(&mut self) {
        self.stops.forget_takeover();
        // Whether the last clean database must be saved first has to be known before the announcement.
        self.out.push(Action::PollSnapshots);
    }

    /// Follows the Raft role. The host of a leader may have to step down nevertheless, also while
    /// that leader is suspended.
    pub fn observe_role(&mut self, role: RaftView, view: &View) {
        let may_execute = match role {
            RaftView::Leading { .. } => true,
            RaftView::Leaderless => self.is_announced(),
            RaftView::Following { .. } => false,
        };
        let is_withdrawn = may_execute && Impediments::new(self, *view).withdraws_announcement();
        let role = if is_withdrawn { RaftView::Following { leader: None } } else { role };
        self.gate.observe(role, view.shard.now);
    }

    /// The same for a follower, which needs no view.
    pub fn follow(&mut self, leader: Option<ProcessId>, now: Time) {
        self.gate.observe(RaftView::Following { leader }, now);
    }

    /// Announces changes of leadership, and opens or closes the gate for the host's logs.
    pub fn update_gate(&mut self, view: &View) {
        let (database, is_stale) = (&self.database, view.dispatcher.streams().has_foreign_data());
        // The queued logs are about to be lost, which may rule out the announcement.
        let loses_logs = database.executes_first()
            && self.gate.ends_queue(is_stale)
            && view.outbox.has_queued_transactions();
        // After a reload, the host also replays logs of this term. A takeover follows those.
        let has_replayed = database.uses_watermark() || view.dispatcher.streams().is_idle();
        let is_ready = self.gate.awaits_announcement().is_some_and(|since| {
            view.dispatcher.delivered_index() >= since
                && view.node.is_some_and(|node| node.level() >= Level::CURRENT)
                && has_replayed
                && !loses_logs
                && !Impediments::new(self, *view).delays_announcement()
        });
        let conditions = Conditions {
            is_ready,
            holds_submitters: view.is_transferring
                || view.claims.adoption == Some(AdoptionClaim::HeldSubmitters),
            // A host with a watermark has no early queue.
            may_be_stale: is_stale && database.executes_first()
                || database.uses_watermark()
                || database.must_not_execute(),
            follows_at_once: database.follows_at_once(),
        };

        let (shard, term) = (&view.shard, view.node.map_or(Term(0), Node::term));
        let mut events = Vec::new();
        let is_lost = self.gate.update(shard.now, term, shard.config.me, conditions, &mut events);
        let has_stepped_down = events.contains(&Event::Leadership(Leadership::Lost));
        let gain = events.iter().find_map(|event| match event {
            Event::Leadership(Leadership::Gained { first }) => Some(*first),
            _ => None,
        });
        self.out.extend(events.into_iter().map(Action::Emit));
        if has_stepped_down {
            self.end_leadership(view);
        }
        if let Some(is_first) = gain {
            self.is_first_leader |= is_first;
            self.begin_leadership(term, view);
        }
        if is_lost && !view.outbox.is_queue_empty() && !self.keeps_queued(view.outbox) {
            self.out.push(Action::LoseQueued);
        }
    }

    fn begin_leadership(&mut self, term: Term, view: &View) {
        self.changes.0 += 1;
        self.database.announced(term, self.changes);
        if self.uses_watermark() {
            self.tenures.begin(self.changes, view.dispatcher.committed());
            self.stops.host_executed();
        }
        self.stops.host_announced();
        // In epoch 0 the host starts at once.
        self.epoch = view.epoch().is_none().then_some(0);
        if view.cluster.is_some() && self.epoch.is_some() {
            self.out.push(Action::Emit(Event::Epoch(Some(Arc::default()))));
        }
    }

    fn end_leadership(&mut self, view: &View) {
        self.changes.0 += 1;
        // A stop callback submits the last batches, whose refusal then shows what is missing.
        // A host that can undo is not relied on for that, and nor is one that others call.
        let shows_losses =
            self.uses_watermark() && !self.database.undo().is_promising() && view.epoch().is_none();
        let is_orderly = self.pause.is_paused() || self.stops.is_sealed();
        self.database.lost_leadership(is_orderly || shows_losses);
        self.stepped_down_at = self.database.has_undo().then_some(view.shard.now);
        if !view.claims.holds_pause {
            self.pause.end();
        }
        self.out.push(Action::SteppedDown);
        if view.cluster.is_some() {
            self.out.push(Action::Emit(Event::Epoch(None)));
        }
    }

    pub(super) fn stepped_down_at(&self) -> Option<Time> {
        self.stepped_down_at
    }

    // The notifier.

    pub fn has_new_directive(&self) -> bool {
        let Directive { changes, pause, undo, awaits_cluster, .. } = self.directive;
        (changes, pause, undo)
            != (self.changes, self.pause.current(), self.database.undo().running())
            || awaits_cluster != self.epoch.is_none()
    }

    /// What the host should be doing, if that has changed. Call it at the end of a turn.
    pub fn take_directive(&mut self, committed: &Timestamps) -> Option<Directive> {
        self.has_new_directive().then(|| {
            self.directive = Directive {
                changes: self.changes,
                is_first_leader: self.is_first_leader,
                pause: self.pause.current(),
                undo: self.database.undo().running(),
                epoch: self.epoch.unwrap_or(0),
                awaits_cluster: self.epoch.is_none(),
                after: self.tenures.highest(committed),
            };
            self.directive
        })
    }

    pub fn reported(&mut self, report: HostReport, view: &View) {
        match report {
            HostReport::Started(changes) => {
                self.tenures.started(changes);
                self.tenures.committed(view.dispatcher.committed().released());
            }
            HostReport::Paused(id) => self.pause.returned(id, self.database.uses_watermark()),
            HostReport::NotPaused(id) => self.pause.failed(id, view.moment),
            HostReport::SteppedDown => self.database.step_down_returned(),
            HostReport::Undone | HostReport::NotUndone => {
                if self.database.undo_returned(report == HostReport::Undone) {
                    let cause = "its undo callback has failed";
                    undo::report_end(&self.database, cause, view, &mut self.out);
                }
            }
        }
    }

    // The host's logs.

    pub fn refuses_logs(&self) -> bool {
        self.gate.is_closed()
    }

    pub fn refuses_transactions(&self) -> bool {
        self.gate.is_closed() || self.gate.keeps_no_ops()
    }

    /// The queued logs are all no-ops for a leadership that is still sought, so they are not lost.
    pub fn keeps_queued(&self, outbox: &Outbox) -> bool {
        self.gate.keeps_no_ops() && !outbox.has_queued_transactions()
    }

    /// Returns the message for a host whose timestamps do not rise.
    pub fn chunk_accepted(&mut self, chunk: &Chunk) -> Option<String> {
        if !chunk.is_promise() && self.tenures.is_current() {
            self.stops.host_executed();
        }
        self.tenures.accepted(chunk)
    }

    /// Returns whether the log invalidates a save or a load in progress.
    pub fn log_accepted(&mut self) -> bool {
        self.database.log_accepted()
    }

    /// Returns whether the log invalidates a save or a load in progress.
    pub fn log_refused(&mut self, kind: RefusalKind) -> bool {
        self.database.log_refused(kind, !self.refuses_transactions())
    }

    /// Accepted logs have been lost.
    pub fn logs_lost(&mut self, view: &View) {
        if self.database.applies_after_commit() {
            return;
        }
        let is_first = !self.database.has_lost_logs();
        self.database.log_lost();
        if is_first && self.database.has_lost_logs() && !view.shard.is_leaving {
            self.out.push(Action::DrawTimeout);
            self.out.push(Action::Log(Severity::Warning, self.database.loss_notice().to_owned()));
        }
    }

    // The database.

    pub fn can_save_as_leader(&self) -> bool {
        self.database.can_save_as_leader()
    }

    /// A restart may load a snapshot instead of replaying. One early log of an undeclared host would
    /// invalidate the load, and rule out another.
    pub fn may_skip_replay(&self) -> bool {
        self.database.may_load() && self.database.policy() != OnStepDown::Unknown
    }

    pub fn database_changed(&mut self, change: DatabaseChange) {
        let was_outvoted = self.database.is_outvoted();
        self.database.change(change);
        if self.database.is_outvoted() && !was_outvoted {
            let text = format!(
                "the database has diverged: its digest differs from that of the leader and a \
                 majority; {}",
                self.database.remedy()
            );
            self.out.push(Action::Log(Severity::Error, text));
        }
    }

    /// Delivery has stopped until the host has loaded a snapshot.
    pub fn database_dropped(&mut self) {
        self.gate.end_early_logs();
        self.tenures.end();
    }

    /// The Raft log continues after a log start, which may have skipped a takeover.
    pub fn log_restarted(&mut self) {
        self.tenures.end();
        self.database.set_conflict(None);
    }

    /// The leader's log contradicts the committed entry `index`. Returns whether that is news.
    pub fn record_conflict(&mut self, index: LogIndex) -> bool {
        let known = self.database.conflict();
        self.database.set_conflict(Some(known.map_or(index, |known| known.min(index))));
        known.is_none()
    }

    /// Ends the conflict if the leader's log has the entry now.
    pub fn resolve_conflict(&mut self, is_confirmed: impl FnOnce(LogIndex) -> bool) {
        self.database.set_conflict(self.database.conflict().filter(|&it| !is_confirmed(it)));
    }

    // Pauses.

    pub fn is_pausing(&self) -> bool {
        self.pause.is_active()
    }

    /// The host does not lead, cannot be paused, or has returned from its pause callback.
    pub fn is_ready_for_transfer(&self) -> bool {
        !self.database.can_pause() || !self.database.is_leading() || self.pause.has_returned()
    }

    pub fn completes_pause(&self, report: HostReport) -> bool {
        matches!(report, HostReport::Paused(id) if self.pause.awaits(id))
    }

    pub fn pause_awaits_queued_logs(&mut self) {
        self.pause.awaits_queued_logs();
    }

    pub fn extend_pause(&mut self, now: Time) {
        self.pause.log_taken(now);
    }

    pub fn extend_pause_for_member(&mut self, now: Time) {
        self.pause.held_up_by_member(now);
    }

    /// Begins or ends a pause, and returns a warning if it has timed out. `is_requested`: a transfer,
    /// an adoption, a check or a seal is ready to continue once the host is paused.
    pub fn poll_pause(&mut self, is_requested: bool, view: &View) -> Option<String> {
        let takes_part = !view.shard.is_leaving && view.shard.exclusion.is_none();
        // A transfer ends before the host is told that it has stepped down.
        let may_step_down =
            view.is_transferring || takes_part && view.node.is_some_and(|it| !it.is_leader());
        let is_overfull = view.dispatcher.needs_watermark();
        let is_useful = is_requested || is_overfull || may_step_down && self.pause.has_returned();
        let is_possible = self.database.can_pause() && self.database.is_leading();
        // The shards of a cluster are not throttled.
        let demand = if is_possible && is_overfull && view.epoch().is_none() {
            Demand::Required
        } else if view.claims.holds_pause || is_possible && is_useful {
            Demand::Wanted
        } else {
            Demand::None
        };
        self.pause.poll(demand, view.moment)
    }

    /// An operator's check does not wait out the delay after a failed pause.
    pub fn retry_pause(&mut self) {
        self.pause.skip_delay();
    }

    /// Completes a pause once its stop is committed. A host that has stepped down does not wait.
    pub fn complete_pause(&mut self, view: &View) {
        if self.pause.awaits_clean_stop()
            && (!self.is_announced() || self.stops.is_committed(self, view))
        {
            self.pause.complete();
            self.out.push(Action::PollSnapshots);
        }
    }

    /// The host has executed a transaction. Returns a warning if it should have been paused.
    pub fn disturb_pause(&mut self) -> Option<String> {
        self.pause.log_submitted()
    }

    // Stops.

    pub fn retire(&mut self, stage: Retirement) {
        self.stops.retire(stage);
    }

    /// The host is being stopped, so all its logs must be committed whatever memory they need.
    pub fn is_stopping(&self, is_shutting_down: bool) -> bool {
        let is_retiring = self.stops.retirement() != Retirement::None;
        self.uses_watermark() && (self.pause.is_active() || is_retiring || is_shutting_down)
    }

    /// The announced host has stopped in an orderly way, and all its logs have been proposed.
    pub fn has_stopped(&self, outbox: &Outbox) -> bool {
        let has_paused = self.pause.awaits_clean_stop() || self.pause.is_paused();
        (has_paused || self.stops.retirement() == Retirement::Complete)
            && self.is_announced()
            && !self.database.must_not_execute()
            && outbox.is_queue_empty()
    }

    /// Every transaction above the watermark was executed on this database.
    pub(super) fn was_last_to_execute(&self) -> bool {
        self.tenures.is_current()
    }

    /// Whether [`Self::due_stop`] is worth asking. It needs no view.
    pub fn may_need_stop(&self, is_in_cluster: bool) -> bool {
        self.stops.may_be_due(self, is_in_cluster)
    }

    /// Ask after the gate has been updated, so that an announced host has lost no log.
    pub fn due_stop(&self, view: &View, wants_seal: bool) -> Option<Stop> {
        self.stops.due(self, view, wants_seal)
    }

    pub fn stop_proposed(&mut self, stop: &Stop, index: LogIndex) {
        self.stops.proposed(stop, index);
    }

    /// The takeover or the seal that this leader has proposed for the next announcement.
    pub fn takeover(&self) -> Option<LogIndex> {
        self.stops.takeover()
    }

    /// The takeover or the opening at `index` has been committed, and keeps the transactions up to
    /// `cut`.
    pub fn cut_committed(&mut self, cut: u64, index: LogIndex, view: &View) {
        if view.epoch().is_some() {
            // The host may acknowledge what an opening keeps.
            self.tenures.committed(cut);
            self.stepped_down_at = Some(view.shard.now);
        }
        self.tenures.end();
        stop::report_cut(cut, index, view, &mut self.out);
    }

    // The watermark.

    pub fn watermark_committed(&mut self, watermark: u64) {
        self.tenures.committed(watermark);
    }

    /// The replica has promised this timestamp while the host was stopped.
    pub fn promised(&mut self, timestamp: u64) {
        self.tenures.promised(timestamp);
    }

    /// The timestamp up to which the host may acknowledge its transactions.
    pub fn acknowledged(&self) -> u64 {
        self.tenures.acknowledged()
    }

    /// The host must continue above this timestamp.
    pub fn highest_timestamp(&self, committed: &Timestamps) -> u64 {
        self.tenures.highest(committed)
    }

    /// The replay floor must not pass the `after` of a start callback that may be on its way, nor
    /// the cut of an undo, which the opening of a cluster epoch leaves below the released timestamp.
    pub fn holds_replay_floor(&self) -> bool {
        self.database.is_leading() && !self.tenures.has_started()
            || self.database.is_stepping_down()
            || self.is_undoing()
    }

    // The epochs of a cluster.

    /// Follows a decision of the cluster's components.
    pub fn follow_cluster(&mut self, action: cluster::Action, view: &View) {
        match action {
            cluster::Action::Start(epoch) => {
                let names: Vec<_> = epoch.leaders.iter().map(|it| it.name.as_str()).collect();
                let text =
                    format!("cluster epoch {} runs, led by {}", epoch.number, names.join(", "));
                self.out.push(Action::Log(Severity::Info, text));
                self.epoch = Some(epoch.number);
                self.out.push(Action::Emit(Event::Epoch(Some(Arc::new(epoch)))));
            }
            cluster::Action::Interrupt(reason) => self.interrupt_epoch(&reason, view),
            cluster::Action::Acknowledge(watermark) => self.tenures.committed(watermark),
        }
    }

    /// The epoch should end with a seal, for which the host must pause.
    pub fn prepare_seal(&mut self, view: &View) {
        // A late commit in an earlier pause is no reason to drop transactions now.
        let epoch = view.epoch().map(|it| it.opening.epoch);
        if std::mem::replace(&mut self.sealing, epoch) != epoch {
            self.pause.retry();
        }
        if epoch.is_some() && self.pause.has_failed(view.moment) {
            self.interrupt_epoch("the pause has exceeded raft.pause_timeout_ms", view);
        } else if !self.pause.is_active() {
            self.out.push(Action::PollSnapshots);
        }
    }

    /// A call of the host to another shard has failed in `epoch`.
    pub fn call_failed(&mut self, epoch: u64, view: &View) {
        let is_current = |it: &ClusterEpoch| it.opening.epoch == epoch && it.seal.is_none();
        if self.is_announced() && view.epoch().is_some_and(is_current) {
            self.database.distrust_stop();
            self.interrupt_epoch("a call to another shard has failed", view);
        }
    }

    /// Ends the epoch with a takeover, after the host has stepped down.
    fn interrupt_epoch(&mut self, reason: &str, view: &View) {
        if view.cluster.is_some_and(|it| !it.has_ended()) {
            let epoch = view.epoch().map_or(0, |it| it.opening.epoch);
            let text = format!("ending cluster epoch {epoch}, because {reason}");
            self.out.push(Action::Log(Severity::Info, text));
        }
        // The epoch that this leader has opened must be sealed even if its host never executed it.
        if !self.is_announced() {
            self.stops.forget_takeover();
        }
        self.out.push(Action::InterruptEpoch);
    }

    // Undo.

    /// An undo is due or running, so the host gets no logs.
    pub fn is_undoing(&self) -> bool {
        self.database.undo().holds_delivery()
    }

    /// A cut has decided the held logs. With a backlog, that is later than its commit.
    pub fn logs_cut(&mut self, cut: u64, view: &View) {
        let can_undo = matches!(self.database.undo(), Undo::Possible(_));
        if can_undo && cut < self.acknowledged() && view.cluster.is_some() {
            self.give_up_undo("the cluster has lost transactions that it had acknowledged", view);
        }
        self.database.take_over(cut);
    }

    pub fn poll_undo(&mut self, view: &View) {
        undo::poll(&mut self.database, view, &mut self.out);
    }

    pub fn give_up_undo(&mut self, cause: &str, view: &View) {
        if self.database.give_up_undo() {
            undo::report_end(&self.database, cause, view, &mut self.out);
        }
    }

    // Held logs.

    /// `is_occupied`: a save, a load, a digest or an undo has the database to itself.
    pub fn release_rule(&self, is_occupied: bool) -> Release {
        held_logs::release_rule(&self.database, is_occupied)
    }

    /// Tells which partitions may not propose. `None` for a host that is never throttled. In a
    /// cluster, the watermark needs the promises of all partitions, and other shards wait for logs.
    /// Its leader therefore waits only for a busy spill, which catches up by itself.
    pub fn throttle<'a>(
        &self,
        dispatcher: &'a Dispatcher,
        is_shutting_down: bool,
    ) -> Option<impl Fn(PartitionId) -> bool + 'a> {
        let is_exempt = self.is_stopping(is_shutting_down)
            || dispatcher.committed().cluster().is_some() && !dispatcher.held().awaits_spill();
        let is_throttled = move |it| !is_exempt && held_logs::is_throttled(dispatcher, it);
        self.uses_watermark().then_some(is_throttled)
    }

    /// `has_clean_peer`: another replica could supply a snapshot.
    pub fn overflow(&self, view: &View, has_clean_peer: impl FnOnce() -> bool) -> Option<Overflow> {
        let is_executing = self.is_announced() && !self.pause.awaits_clean_stop();
        held_logs::overflow(view, is_executing, || has_clean_peer() || !self.has_snapshots())
    }
}
