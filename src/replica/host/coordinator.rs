//! Routes events to the host's components, and makes the decisions that depend on several of them.

use super::clean_stop::CleanStop;
use super::context::{AdoptionClaim, View};
use super::database::Database;
use super::gate::{Conditions, RaftView, SubmissionGate};
use super::held_logs::{self, Overflow};
use super::impediments::{Impediment, Impediments};
use super::notifier::{Changes, Directive, HostReport};
use super::pause::Pause;
use super::tenure::Tenures;
use super::trust::Trust;
use super::undo::Undo;
use crate::ids::{Level, LogIndex, PartitionId, ProcessId, Term, Time};
use crate::replica::config::ReplicaConfig;
use crate::replica::control::Control;
use crate::replica::log_start::{LogStart, Timestamps};
use crate::replica::logs::dispatcher::{Dispatcher, Release};
use crate::replica::logs::outbox::Outbox;
use crate::replica::milestone::Milestone;
use crate::replica::output::{Event, Leadership, Severity};
use crate::replica::payload::Chunk;
use crate::types::snapshot::{HostProfile, RefusalKind, SaveMode, SnapshotId};

const STALE_LOGS: &str = "committing logs that were submitted before this host was announced as \
    leader, although it has since received logs of others; if it had executed them, they may \
    overwrite newer data. Submit only after the election callback, or set raft.on_step_down so \
    that such logs are refused";

/// What the replica knows about its host.
#[derive(Debug)]
pub struct Host {
    me: ProcessId,
    database: Database,
    gate: SubmissionGate,
    pause: Pause,
    tenures: Tenures,
    clean_stop: CleanStop,
    /// The takeover that precedes the next announcement in this term.
    takeover: Option<LogIndex>,
    /// When a host with an undo callback last stepped down, or its cluster last opened an epoch. It
    /// may be announced again in that term.
    stepped_down_at: Option<Time>,
    /// The cluster epoch of this leadership, unless the other shards do not execute it yet.
    epoch: Option<u64>,
    /// The planned seal that ends this leadership.
    seal: Option<LogIndex>,
    changes: Changes,
    is_first_leader: bool,
    /// What the notifier has been told.
    directive: Directive,
}

/// The input of [`Host::update_gate`].
pub struct GateInput {
    now: Time,
    conditions: Conditions,
    /// An undeclared host may have executed its queued logs before its database changed.
    has_stale_logs: bool,
    holds_pause: bool,
}

/// What an update of the gate means for the other components.
pub struct GateOutcome {
    /// The logs that are accepted and not yet proposed are lost.
    pub loses_queued: bool,
    pub has_stepped_down: bool,
    pub is_newly_announced: bool,
}

impl Host {
    pub fn new(config: &ReplicaConfig) -> Self {
        Self {
            me: config.me,
            database: Database::new(config.run),
            gate: SubmissionGate::new(config.designated == Some(config.me)),
            pause: Pause::new(config.timing.pause_timeout_ms),
            tenures: Tenures::default(),
            clean_stop: CleanStop::default(),
            takeover: None,
            stepped_down_at: None,
            epoch: Some(0),
            seal: None,
            changes: Changes::default(),
            is_first_leader: false,
            directive: Directive::default(),
        }
    }

    /// An empty process has taken another id.
    pub fn set_me(&mut self, me: ProcessId) {
        self.me = me;
    }

    pub fn database(&self) -> &Database {
        &self.database
    }

    pub fn gate(&self) -> &SubmissionGate {
        &self.gate
    }

    pub fn pause(&self) -> &Pause {
        &self.pause
    }

    /// Its saves scan the database while logs are being delivered.
    pub fn saves_by_scan(&self) -> bool {
        self.database.has_snapshots() && self.database.save_mode() == SaveMode::LiveScan
    }

    pub fn set_profile(&mut self, profile: HostProfile) {
        self.database.set_host(profile);
    }

    /// Panics if the state of the host contradicts that of its database, at the end of a turn.
    pub fn validate(&self, view: View) {
        let (database, is_announced) = (&self.database, self.gate.is_announced());
        assert_eq!((database.is_leading(), self.changes.leads()), (is_announced, is_announced));
        assert!(!self.has_new_directive());
        assert!(
            database.uses_watermark()
                || !self.tenures.is_current() && !self.pause.awaits_clean_stop()
        );
        self.tenures.validate(self.changes, view.dispatcher.head().timestamps());
        if is_announced && !self.gate.is_deposed() {
            assert!(view.shard.has_database, "a host leads without a database");
            assert!(!database.must_not_execute(), "a host with a watermark leads after a loss");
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

    // Leadership.

    /// The host has asked for leadership, so its logs are kept for a while.
    pub fn seek_leadership(&mut self, now: Time) {
        self.gate.seek(now);
    }

    /// This member has become the Raft leader of a new term.
    pub fn elected(&mut self) {
        self.takeover = None;
    }

    /// The host of a leader may have to step down, also while that leader is suspended.
    pub fn permitted_role<'a>(&self, role: RaftView, view: impl FnOnce() -> View<'a>) -> RaftView {
        let may_execute = match role {
            RaftView::Leading { .. } => true,
            RaftView::Leaderless => self.gate.is_announced(),
            RaftView::Following { .. } => false,
        };
        if may_execute && Impediments::new(self, view()).withdraws_announcement() {
            RaftView::Following { leader: None }
        } else {
            role
        }
    }

    /// See [`SubmissionGate::observe`].
    pub fn observe_role(&mut self, role: RaftView, now: Time) {
        self.gate.observe(role, now);
    }

    pub fn gate_input(&self, view: View) -> GateInput {
        let (database, is_stale) = (&self.database, view.dispatcher.streams().has_foreign_data());
        let is_ready = self.gate.awaits_announcement().is_some_and(|since| {
            view.dispatcher.delivered_index() >= since
                && !Impediments::new(self, view).delays_announcement()
        });
        let is_undeclared = !database.executes_first() && !database.applies_after_commit();
        GateInput {
            now: view.shard.now,
            conditions: Conditions {
                is_ready,
                holds_submitters: view.is_transferring
                    || view.claims.adoption == Some(AdoptionClaim::HeldSubmitters),
                // A host with a watermark has no early queue.
                may_be_stale: is_stale && database.executes_first() || database.uses_watermark(),
                follows_at_once: database.follows_at_once(),
            },
            has_stale_logs: is_ready
                && is_stale
                && is_undeclared
                && view.outbox.has_queued_transactions(),
            holds_pause: view.claims.holds_pause,
        }
    }

    /// Announces changes of leadership, and opens or closes the gate for the host's logs.
    pub fn update_gate(
        &mut self,
        input: GateInput,
        term: Term,
        committed: &Timestamps,
        events: &mut Vec<Event>,
    ) -> GateOutcome {
        let first_event = events.len();
        let loses_queued = self.gate.update(input.now, term, self.me, input.conditions, events);
        let has_stepped_down = events[first_event..].contains(&Event::Leadership(Leadership::Lost));
        let gain = events[first_event..].iter().find_map(|event| match event {
            Event::Leadership(Leadership::Gained { first }) => Some(*first),
            _ => None,
        });
        if has_stepped_down {
            self.changes.0 += 1;
            // A stop callback submits the last batches, whose refusal then shows what is missing.
            // A host that can undo is not relied on for that, and nor is one that others call.
            let shows_losses = self.database.uses_watermark()
                && !self.database.undo().is_promising()
                && committed.cluster().is_none()
                || self.seal.is_some();
            self.database.lost_leadership(self.pause.is_paused() || shows_losses);
            self.stepped_down_at = self.database.has_undo().then_some(input.now);
            if !input.holds_pause {
                self.pause.end();
            }
        }
        if let Some(is_first) = gain {
            self.changes.0 += 1;
            self.is_first_leader |= is_first;
            if input.has_stale_logs && !loses_queued {
                self.database.stale_log_kept();
                events.push(Event::Notice(Severity::Warning, STALE_LOGS.to_owned()));
                events.push(Event::Milestone(Milestone::StaleLogsKept));
            }
            self.begin_leadership(committed);
            self.database.set_executed_in(Some(term));
        }
        GateOutcome { loses_queued, has_stepped_down, is_newly_announced: gain.is_some() }
    }

    fn begin_leadership(&mut self, committed: &Timestamps) {
        self.database.became_leader();
        if self.database.uses_watermark() {
            self.tenures.begin(self.changes, committed);
            self.database.allow_undo(self.changes);
            self.clean_stop.invalidate();
        }
        (self.takeover, self.seal) = (None, None);
        self.epoch = committed.cluster().is_none().then_some(0);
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

    pub fn reported(&mut self, report: HostReport, committed: &Timestamps, now: Time) {
        match report {
            HostReport::Started(changes) => {
                self.tenures.started(changes);
                self.tenures.committed(committed.released());
            }
            HostReport::Paused(id) => self.pause.returned(id, self.database.uses_watermark()),
            HostReport::NotPaused(id) => self.pause.failed(id, now),
            HostReport::SteppedDown => self.database.step_down_returned(),
            HostReport::Undone => self.database.undo_returned(true),
            HostReport::NotUndone => self.database.undo_returned(false),
        }
    }

    // The host's logs.

    /// Returns the message for a host whose timestamps do not rise.
    pub fn chunk_accepted(&mut self, chunk: &Chunk) -> Option<String> {
        if !chunk.is_promise() && self.tenures.is_current() {
            self.clean_stop.invalidate();
        }
        self.tenures.accepted(chunk)
    }

    /// Returns whether the log invalidates a save or a load in progress.
    pub fn log_accepted(&mut self) -> bool {
        self.database.log_accepted()
    }

    /// Returns whether the log invalidates a save or a load in progress.
    pub fn log_refused(&mut self, kind: RefusalKind) -> bool {
        self.database.log_refused(kind)
    }

    /// Accepted logs have been lost. Returns whether the database has only now diverged by that.
    pub fn logs_lost(&mut self) -> bool {
        if self.database.applies_after_commit() {
            return false;
        }
        let is_first = !self.database.has_lost_logs();
        self.database.log_lost();
        is_first && self.database.has_lost_logs()
    }

    // The database.

    /// Delivery has stopped until the host has loaded a snapshot.
    pub fn database_dropped(&mut self) {
        self.gate.end_early_logs();
        self.tenures.end();
    }

    pub fn database_loaded(&mut self, snapshot: SnapshotId, start: &LogStart) {
        self.database.loaded(start.provenance);
        self.database.set_executed_in(None);
        self.trust_mut().loaded(snapshot, start.database_origin());
    }

    /// The database has been declared the truth, as it is in this snapshot.
    pub fn database_adopted(&mut self, snapshot: SnapshotId) {
        self.database.adopted();
        let origin = self.database.trust().origin();
        self.trust_mut().loaded(snapshot, origin);
    }

    /// The snapshot from which the database descends has been declared the truth.
    pub fn base_adopted(&mut self) {
        self.database.base_adopted();
    }

    pub fn trust_mut(&mut self) -> &mut Trust {
        self.database.trust_mut()
    }

    /// The leader's log contradicts the committed entry `conflict`, or no longer does.
    pub fn set_conflict(&mut self, conflict: Option<LogIndex>) {
        self.database.set_conflict(conflict);
    }

    // Pauses.

    /// Whether the host should be paused. `is_requested`: a transfer, an adoption or a check is ready
    /// to continue once it is.
    pub fn wants_pause(&self, view: &View, is_requested: bool) -> bool {
        let takes_part = !view.shard.is_leaving && view.shard.exclusion.is_none();
        // A transfer ends before the host is told that it has stepped down.
        let may_step_down =
            view.is_transferring || takes_part && view.node.is_some_and(|it| !it.is_leader());
        let is_useful = is_requested
            || view.dispatcher.needs_watermark()
            || may_step_down && self.pause.has_returned();
        view.claims.holds_pause
            || is_useful && self.database.can_pause() && self.database.is_leading()
    }

    /// Begins or ends a pause. Returns a warning if it has timed out.
    pub fn poll_pause(&mut self, is_wanted: bool, now: Time) -> Option<String> {
        self.pause.poll(is_wanted, now)
    }

    /// The host has executed a transaction. Returns a warning if it should have been paused.
    pub fn disturb_pause(&mut self) -> Option<String> {
        self.pause.log_submitted()
    }

    // The takeover and the watermark.

    pub(super) fn takeover(&self) -> Option<LogIndex> {
        self.takeover
    }

    /// The entries with which a leader decides what its predecessor has left. Every leader proposes
    /// them, even if its own host cannot execute.
    pub fn due_takeover<'a>(&self, view: impl FnOnce() -> View<'a>) -> Option<&'static [Control]> {
        const KEEPING_ALL: &[Control] = &[Control::CleanStop, Control::Takeover];
        let view = (self.takeover.is_none() && !self.gate.is_announced()).then(view)?;
        let leading = view.leading?;
        let (head, impediments) = (view.dispatcher.head(), Impediments::new(self, view));
        let has_earlier_terms = head.applied() >= leading.first_index;
        let is_needed = self.database.uses_watermark()
            || has_earlier_terms && head.timestamps().slowest().is_some();
        // If this host was the last to execute and has lost nothing, nothing has to be dropped.
        let keeps_all = self.tenures.is_current() && !self.database.must_not_execute();
        let is_known = has_earlier_terms
            && view.outbox.is_settled()
            && !impediments.has(Impediment::SteppingDown);
        let is_due = is_needed
            && !impediments.has(Impediment::Excluded)
            // It would raise the level, which prevents a rollback.
            && !impediments.has(Impediment::MixedHosts)
            && (is_known || !keeps_all)
            && view.shard.can_use(view.node?, Level::WATERMARK);
        is_due.then(|| &KEEPING_ALL[usize::from(!keeps_all)..])
    }

    pub fn takeover_proposed(&mut self, index: LogIndex) {
        self.takeover = Some(index);
    }

    /// A takeover has been committed, or a log start may have skipped one.
    pub fn end_tenure(&mut self) {
        self.tenures.end();
    }

    pub fn watermark_committed(&mut self, watermark: u64) {
        self.tenures.committed(watermark);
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
        let database = &self.database;
        database.is_leading() && !self.tenures.has_started()
            || database.is_stepping_down()
            || database.undo().holds_delivery()
    }

    // A cluster, in which a takeover only seals the epoch.

    pub fn has_proposed_takeover(&self) -> bool {
        self.takeover.is_some()
    }

    /// The epoch that this leader has opened must be sealed, although its host was never announced.
    pub fn forget_takeover(&mut self) {
        self.takeover = None;
    }

    /// The planned seal has been proposed, so no takeover is needed.
    pub fn sealed(&mut self, index: LogIndex) {
        (self.seal, self.takeover) = (Some(index), Some(index));
    }

    /// An opening has been committed. The host may acknowledge what that keeps.
    pub fn epoch_opened(&mut self, cut: u64, now: Time) {
        self.tenures.committed(cut);
        self.tenures.end();
        self.stepped_down_at = Some(now);
    }

    /// Every shard executes this epoch.
    pub fn start_epoch(&mut self, epoch: u64) {
        self.epoch = Some(epoch);
    }

    pub fn distrust_stop(&mut self) {
        self.database.distrust_stop();
    }

    pub fn promised_for_host(&mut self, timestamp: u64) {
        self.tenures.promised(timestamp);
    }

    /// The announced host has stopped in an orderly way, and all its logs have been proposed.
    pub fn has_stopped(&self, outbox: &Outbox) -> bool {
        let has_paused = self.pause.awaits_clean_stop() || self.pause.is_paused();
        (has_paused || self.has_retired())
            && self.gate.is_announced()
            && !self.database.must_not_execute()
            && outbox.is_queue_empty()
    }

    pub fn has_retired(&self) -> bool {
        self.clean_stop.has_retired()
    }

    // Undo.

    /// The host has led since the last takeover, and could remove what the next one drops.
    pub fn can_undo(&self) -> bool {
        matches!(self.database.undo(), Undo::Possible(_))
    }

    pub(super) fn stepped_down_at(&self) -> Option<Time> {
        self.stepped_down_at
    }

    /// A takeover has decided the held logs. With a backlog, that is later than its commit.
    pub fn logs_cut(&mut self, cut: u64) {
        self.database.take_over(cut);
    }

    /// An undo waits until no other callback uses the database. Returns the cut of one that begins.
    pub fn poll_undo(&mut self, is_unused: bool) -> Option<u64> {
        let before = self.database.undo().running();
        self.database.poll_undo(is_unused);
        Some(self.database.undo().running().filter(|_| before.is_none())?.cut)
    }

    /// A leader without a watermark commits no takeover, and its logs cannot wait for one for ever.
    pub fn is_undo_overtaken(&self, dispatcher: &Dispatcher) -> bool {
        self.database.awaits_undo()
            && !self.database.undo().holds_delivery()
            && dispatcher.can_release(Release::Everything)
            && !dispatcher.can_release(Release::OwnLogs)
    }

    /// Returns whether the database has only now diverged by that.
    pub fn give_up_undo(&mut self) -> bool {
        let was_awaited = self.database.awaits_undo();
        self.database.give_up_undo();
        was_awaited
    }

    // The clean stop.

    /// A shutdown waits for the stop callback.
    pub fn retires(&mut self) {
        self.clean_stop.host_retires();
    }

    pub fn retired(&mut self) {
        self.clean_stop.host_retired();
    }

    pub fn is_clean_stop_applied(&self, applied: LogIndex) -> bool {
        self.clean_stop.is_applied(applied)
    }

    /// Returns whether a pause has just become complete. `is_committed`: nothing that the host has
    /// executed can be dropped. A host that has stepped down does not wait for that.
    pub fn poll_clean_stop(&mut self, is_committed: bool) -> bool {
        let is_complete =
            self.pause.awaits_clean_stop() && (is_committed || !self.gate.is_announced());
        if is_complete {
            self.pause.complete();
        }
        is_complete
    }

    /// Ask after the gate has been updated, so that an announced host has lost no log.
    pub fn needs_clean_stop(&self, outbox: &Outbox) -> bool {
        self.gate.is_announced()
            && self.clean_stop.is_due(self.pause.awaits_clean_stop())
            && outbox.is_queue_empty()
    }

    pub fn clean_stop_proposed(&mut self, index: LogIndex) {
        self.clean_stop.was_proposed(index);
    }

    /// The host is being stopped, so all its logs must be committed whatever memory they need.
    pub fn is_stopping(&self, is_shutting_down: bool) -> bool {
        self.database.uses_watermark()
            && (self.pause.is_active() || self.clean_stop.is_retiring() || is_shutting_down)
    }

    // Held logs.

    /// `is_occupied`: a save, a load or a digest has the database to itself.
    pub fn release_rule(&self, is_occupied: bool) -> Release {
        held_logs::release_rule(&self.database, is_occupied)
    }

    /// Tells which partitions may not propose. `None` for a host that is never throttled. In a
    /// cluster, the watermark needs the promises of all partitions, and other shards wait for logs.
    pub fn throttle<'a>(
        &self,
        dispatcher: &'a Dispatcher,
        is_shutting_down: bool,
    ) -> Option<impl Fn(PartitionId) -> bool + 'a> {
        let is_exempt = self.is_stopping(is_shutting_down)
            || dispatcher.head().timestamps().cluster().is_some();
        let is_throttled = move |it| !is_exempt && held_logs::is_throttled(dispatcher, it);
        self.database.uses_watermark().then_some(is_throttled)
    }

    /// `has_clean_peer`: another replica could supply a snapshot.
    pub fn overflow(&self, view: &View, has_clean_peer: impl FnOnce() -> bool) -> Option<Overflow> {
        let is_executing = self.gate.is_announced() && !self.pause.awaits_clean_stop();
        held_logs::overflow(view, is_executing, || {
            has_clean_peer() || !self.database.has_snapshots()
        })
    }
}
